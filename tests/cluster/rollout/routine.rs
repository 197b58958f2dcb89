//! Tests `trilith upgrade --build` on a cluster with the packages of Debian's last point release, while clients write to it.
//! Archive, build, signatures and upload are real. The nodes download nothing, and boot their old root under the new version.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread;

use anyhow::{Context as _, Result, anyhow, ensure};
use tempfile::TempDir;
use trilith_lifecycle::update::source::{PATH, TIMESTAMP};
use trilith_tests::artifact;
use trilith_tests::clients::writers::Writers;
use trilith_tests::command::{attempt, run};
use trilith_tests::firmware::{Firmware, upgrade};
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::quorums::{PATIENCE, all_formed};
use trilith_tests::routine::{Forward, ends};

use super::rolling::{follow, version};

/// The version of the image that `ci/test rollout-build` prepares.
const OLD: &str = "2025.1.1-0";

#[test]
fn one_command_installs_the_fixes_of_debian_and_continues_after_interruptions() -> Result<()> {
    let folder = TempDir::new_in(artifact::target())?;
    let releases = folder.path();
    let (forward, lab) = (Forward::open()?, &first_day()?);
    lab.inside(|| forward.start(lab.cluster()))?;
    let command = |words: &[&str]| -> Result<Command> {
        let mut command = forward.upgrade(lab.cluster(), words)?;
        command.arg("--releases").arg(releases);
        Ok(command)
    };

    // Without a tools tree for it, the rehearsal fails.
    let mut failing = command(&["--rehearse"])?;
    failing.env("TRILITH_TOOLS", "/nonexistent");
    let text = ends(failing, false, "so the cluster is not upgraded")?;
    ensure!(
        text.contains(&format!("updates since {OLD}")),
        "Debian has no updates since its point release"
    );
    ensure!(
        published(releases)? == 1 && upgrade(lab, &["--detach"])?.contains("there is no rollout")
    );

    status_has(lab, "Debian has security fixes for")?;

    expire(lab, releases)?;
    let writers = Writers::start(lab)?;
    let text = ends(command(&["--detach"])?, true, "is running (admin:upgrade)")?;
    ensure!(text.contains("[CVE-relevant: ") && text.contains("sending the release to n1"));
    ensure!(
        text.contains("image: unchanged") && published(releases)? == 2,
        "the build is repeated"
    );
    a_hypervisor_has_the_signatures(lab, releases)?;
    let following = command(&[])?;
    let following = thread::spawn(move || ends(following, true, "rollout: all nodes run"));
    let mut firmware = Firmware::new(lab);
    follow(&mut firmware, "the rollout is complete", |_, shown| shown.contains("all nodes run"))?;
    following.join().map_err(|_| anyhow!("a panic"))??;
    ensure!(
        writers.end()?.iter().all(|it| it.written > 0 && it.lost.is_empty()),
        "writes are lost"
    );

    ends(command(&["--keep", "2"])?, true, "to build all the same")?;
    fs::remove_dir_all(releases)?;
    ends(command(&["--recover"])?, true, "to build all the same")?;
    firmware.restarted.sort();
    ensure!(firmware.restarted == lab.names() && published(releases)? == 2);
    status_has(lab, "All well")?;

    // The new build is gone as well, so a node describes it. All nodes still boot the root with the old packages.
    fs::remove_dir_all(releases)?;
    let text = ends(command(&["--rehearse"])?, false, "leave out --rehearse")?;
    ensure!(text.contains("updates since") && published(releases).unwrap_or(0) == 0, "{text}");
    Ok(())
}

fn a_hypervisor_has_the_signatures(lab: &Lab, releases: &Path) -> Result<()> {
    let served = format!(
        "python3 -c 'import http.client as h, socket as s; c = h.HTTPConnection(\"agent\"); c.sock = s.socket(s.AF_UNIX); \
         c.sock.connect(\"/run/trilith/agent.sock\"); c.request(\"GET\", \"{PATH}/{TIMESTAMP}\"); print(c.getresponse().read().decode())'"
    );
    let served = lab.node("n4")?.shell(&served)?;
    ensure!(served.trim() == fs::read_to_string(releases.join(TIMESTAMP))?.trim(), "{served}");
    Ok(())
}

/// Waits until `trilith status` prints this text.
fn status_has(lab: &Lab, expected: &str) -> Result<()> {
    lab.node("n1")?.until(expected, PATIENCE, || {
        let (_, text) = lab.inside(|| attempt(&mut lab.cluster().operate(&["status"])?))?;
        ensure!(text.contains(expected), "{text}");
        Ok(())
    })
}

/// Starts a cluster that trusts new keys. Nothing is published, and its operator's certificate is read-only.
fn first_day() -> Result<Lab> {
    let lab = Lab::tied(&Spec { slots: true, ..Spec::sample()? })?;
    let identity = fs::read_to_string(lab.cluster().identity())?.parse::<age::x25519::Identity>();
    let recipient = identity.map_err(|reason| anyhow!(reason))?.to_public().to_string();
    let mut init = Command::new(artifact::program("trilith")?);
    init.args(["keys", "init", "--recipient", &recipient, "--keys"]);
    init.arg(lab.cluster().file().with_file_name("keys"));
    let text = ends(init, true, "trust: ")?;
    let trust = text.split_whitespace().next_back().context("no trust")?;
    lab.cluster().edit(|file| {
        file["update"]["source"] = "cluster".into();
        file["update"]["trust"] = trust.into();
    })?;
    lab.deliver()?;
    for name in lab.names() {
        lab.install(name, &version(OLD)?)?;
        lab.boot_newest(name)?;
    }
    all_formed(&lab)?;
    lab.cluster().make_operator(&[])?;
    lab.node("n1")?.until("all nodes may restart", PATIENCE, || {
        let plan = upgrade(&lab, &["2999", "--plan"])?;
        ensure!(!plan.contains("cannot restart now"), "{plan}");
        Ok(())
    })?;
    Ok(lab)
}

/// Lets the signatures expire, as after a year without attention.
fn expire(lab: &Lab, releases: &Path) -> Result<()> {
    let mut refresh = Command::new(artifact::program("trilith")?);
    refresh.args(["release", "refresh", "--timestamp-days=0", "--snapshot-days=0"]).arg(releases);
    refresh.arg("--keys").arg(lab.cluster().file().with_file_name("keys"));
    run(refresh.arg("--identity").arg(lab.cluster().identity())).map(drop)
}

/// The number of manifests in a folder of releases.
fn published(releases: &Path) -> Result<usize> {
    let paths = fs::read_dir(releases.join("targets"))?.flatten().map(|entry| entry.path());
    Ok(paths.filter(|path| path.extension().is_some_and(|end| end == "yaml")).count())
}
