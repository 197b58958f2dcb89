//! Tests an upgrade after the loss of the operator's whole folder and of all builds, with the recovery code alone.
//!
//! Keys, recovery, signatures, upload, rollout and health check are real, and the releases are small builds. The container has
//! no slots, and boots its old root under the new version. So the real updater runs beside it with a loop device: it gets the
//! node's request, verifies the signatures, and downloads the release from the node's agent.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use age::secrecy::ExposeSecret as _;
use anyhow::{Context as _, Result, anyhow, ensure};
use tempfile::TempDir;
use trilith_config::operators::addresses;
use trilith_lifecycle::release::description;
use trilith_tests::artifact;
use trilith_tests::build::{Build, UKI, divided};
use trilith_tests::command::run;
use trilith_tests::firmware::{Firmware, upgrade};
use trilith_tests::lab::{Lab, Wait};
use trilith_tests::loops::{Bench, Loop};
use trilith_tests::quorums::PATIENCE;
use trilith_tests::routine::ends;
use trilith_types::status::update::State;

use super::alone::{install, servers};
use super::rolling::{FIRST, SECOND, follow, version};

/// The release that the recovered keys sign.
const THIRD: &str = "2999.3.1-1";
/// While this file exists on the node, the stand-in for its updater does not finish staging.
const HOLD: &str = "/var/lib/trilith-lab/hold";
/// Paths on a node, from its root.
const REQUEST: &str = "run/trilith/update/request.yaml";
const AGENT: &str = "run/trilith/agent.sock";
const STATE: &str = "run/trilith-update/state.yaml";
/// The path of the updater in the image.
const UPDATER: &str = "/usr/lib/trilith/trilith-update";

#[test]
fn the_code_alone_is_enough_for_apply_and_an_upgrade() -> Result<()> {
    let lab = &first_day()?;
    let (node, builds) = (lab.node("n1")?, lab.scratch()?);
    let slots = Slots::new(lab, &publish(lab, builds.path(), FIRST)?)?;

    // The node and its updater see the metadata of the first folder, and refuse older ones from then on.
    node.shell(&format!("touch {HOLD}"))?;
    let second = publish(lab, builds.path(), SECOND)?;
    upgrade(lab, &[SECOND, "--detach"])?;
    slots.stage(lab, &second, SECOND)?;
    upgrade(lab, &["--abort", "--detach"])?;

    builds.close()?;
    lose_and_recover(lab)?;
    apply_a_change(lab)?;
    lab.cluster().make_operator(&["--admin"])?;

    let builds = lab.scratch()?;
    let third = publish(lab, builds.path(), THIRD)?;
    node.until("the rollout begins", PATIENCE, || upgrade(lab, &[THIRD, "--detach"]))?;
    slots.stage(lab, &third, THIRD)?;
    node.shell(&format!("rm {HOLD}"))?;
    let (mut firmware, over) = (Firmware::new(lab), format!("all nodes run {THIRD}"));
    let shown = follow(&mut firmware, "the rollout has ended", |_, shown| {
        shown.contains(&over) || shown.contains("halted: ")
    })?;
    let restarted = &firmware.restarted;
    ensure!(shown.contains(&over) && *restarted == ["n1"], "{restarted:?}: {shown}");
    Ok(())
}

/// A path in the operator's folder.
fn beside(lab: &Lab, name: &str) -> PathBuf {
    lab.cluster().file().with_file_name(name)
}

/// Starts one server that trusts new keys in the folder `signing`, and is its own source of releases.
fn first_day() -> Result<Lab> {
    let lab = servers(|nodes| nodes.truncate(1))?;
    let identity = fs::read_to_string(lab.cluster().identity())?.parse::<age::x25519::Identity>();
    let recipient = identity.map_err(|reason| anyhow!(reason))?.to_public().to_string();
    let mut init = Command::new(artifact::program("trilith")?);
    init.args(["keys", "init", "--recipient", &recipient, "--keys"]).arg(beside(&lab, "signing"));
    let text = ends(init, true, "trust: ")?;
    let trust = text.split_whitespace().next_back().context("no trust")?;
    lab.cluster().edit(|file| {
        file["update"]["source"] = "cluster".into();
        file["update"]["trust"] = trust.into();
    })?;
    install(&lab, "n1", FIRST)?;
    lab.node("n1")?.wait(Wait::Converged, PATIENCE)?;
    lab.cluster().make_operator(&["--admin"])?;
    lab.node("n1")?.until("the server may restart", PATIENCE, || {
        let plan = upgrade(&lab, &[SECOND, "--plan"])?;
        ensure!(!plan.contains("cannot restart now"), "{plan}");
        Ok(())
    })?;
    Ok(lab)
}

/// Makes a build below `builds`, and publishes it with the keys and in the folder beside the cluster file.
fn publish(lab: &Lab, builds: &Path, release: &str) -> Result<Build> {
    let folder = builds.join(release);
    let build = Build::make(&folder, release, release)?;
    let mut command = Command::new(artifact::program("trilith")?);
    command.arg("release").arg(folder).arg("--level=1").current_dir(builds);
    command.arg("--output").arg(beside(lab, "releases")).arg("--keys").arg(beside(lab, "signing"));
    command.arg("--identity").arg(lab.cluster().identity());
    run(&mut command).map(|_| build)
}

/// Deletes the operator's folder, and rebuilds it from the node for a new age key.
fn lose_and_recover(lab: &Lab) -> Result<()> {
    let (cluster, paper) = (lab.cluster(), lab.scratch()?);
    let (file, code) = (cluster.file(), paper.path().join("code"));
    let folder = file.parent().context("the cluster file has no folder")?;
    fs::copy(cluster.code(), &code)?;
    fs::remove_dir_all(folder)?;

    #[expect(deprecated, reason = "operators have X25519 keys")]
    let identity = age::x25519::Identity::generate();
    let address = *addresses(cluster.node(1)?).first().context("n1 has no address")?;
    lab.node("n1")?.until("it hands out the kit", PATIENCE, || {
        let mut recover = Command::new(artifact::program("trilith")?);
        recover.args(["cluster", "recover", "--recipient", &identity.to_public().to_string()]);
        recover.args(["--node", &address.to_string(), "--output"]).arg(folder);
        recover.current_dir(paper.path()).stdin(File::open(&code)?);
        lab.inside(|| run(&mut recover))
    })?;
    Ok(fs::write(cluster.identity(), identity.to_string().expose_secret())?)
}

/// Applies a new comment, which the node accepts only from the true secrets.
fn apply_a_change(lab: &Lab) -> Result<()> {
    let cluster = lab.cluster();
    let is_applied = || -> Result<bool> {
        let plan = lab.inside(|| run(&mut cluster.apply(&["--plan"])?))?;
        Ok(plan.contains("all nodes have this configuration"))
    };
    fs::write(cluster.file(), format!("{}# recovered\n", cluster.text()?))?;
    ensure!(!is_applied()?, "the plan lacks the change");
    println!("{}", lab.inside(|| run(&mut cluster.apply(&[])?))?);
    ensure!(is_applied()?, "the node lacks the change");
    Ok(())
}

/// The system disk that the container lacks, with the files that the updater finds on an installed node.
struct Slots {
    disk: Loop,
    folder: TempDir,
}

impl Slots {
    /// Installs [`FIRST`] in slot A.
    fn new(lab: &Lab, first: &Build) -> Result<Self> {
        let folder = lab.scratch()?;
        let slots = Self { disk: divided(&folder, first, FIRST)?, folder };
        let name = slots.disk.name();
        let boot = format!("disk: {name}\ndata: {name}p2\nhash: {name}p3\n");
        slots.put("run/trilith-boot/boot.yaml", boot)?;
        slots.put("cmdline", format!("ro roothash={}\n", first.hash))?;
        slots.put("packages.txt", fs::read(first.path("packages.txt"))?)?;
        slots.put(&format!("esp/{UKI}"), fs::read(first.path("efi"))?)?;
        for loader in ["systemd/systemd-bootx64.efi", "BOOT/BOOTX64.EFI"] {
            slots.put(&format!("esp/EFI/{loader}"), "an old boot loader")?;
        }
        for empty in ["var", "run/trilith"] {
            fs::create_dir_all(slots.at(empty))?;
        }
        symlink(lab.node("n1")?.root()?.join(AGENT), slots.at(AGENT))?;
        slots.disk.tell(&slots.at("run"), "DISK1")?;
        Ok(slots)
    }

    fn at(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn put(&self, name: &str, content: impl AsRef<[u8]>) -> Result<()> {
        let path = self.at(name);
        fs::create_dir_all(path.parent().context("a file in no folder")?)?;
        Ok(fs::write(path, content)?)
    }

    /// Waits until the node requests this release, and lets the updater write it into slot B.
    fn stage(&self, lab: &Lab, build: &Build, release: &str) -> Result<()> {
        let (node, wanted) = (lab.node("n1")?, Some(version(release)?));
        node.until("it requests the release", PATIENCE, || {
            let request = fs::read_to_string(node.root()?.join(REQUEST))?;
            ensure!(request.contains(release), "{request}");
            self.put(REQUEST, request)
        })?;
        let mut updater = self.updater()?.spawn().context("cannot start bwrap")?;
        let staged = node.until("the release is staged", PATIENCE, || {
            self.disk.look(6);
            let state = State::parse(&fs::read_to_string(self.at(STATE))?)?;
            ensure!(state.staged == wanted, "{:?}", state.lines());
            Ok(())
        });
        updater.wait()?;
        staged?;
        let root = fs::read(build.path("root"))?;
        let mut slot = vec![0; root.len()];
        File::open(self.disk.partition(4))?.read_exact_at(&mut slot, 0)?;
        ensure!(slot == root, "slot B lacks the root of {release}");
        Ok(())
    }

    /// The updater, which ends when its standard input is closed, as by `wait`.
    fn updater(&self) -> Result<Command> {
        let more = vec![
            (artifact::program("trilith-update")?, UPDATER),
            (self.at("packages.txt"), description::PACKAGES),
            (self.at("esp"), "/esp"),
            (self.at("var"), "/var/lib/trilith-update"),
        ];
        let (run, command_line) = (self.at("run"), self.at("cmdline"));
        let mut shell = Bench { disks: vec![&self.disk], run, command_line, more }.command("sh")?;
        let script = r#""$0" --esp /esp --trust-clock & read -r line; kill $!; wait"#;
        shell.args(["-c", script, UPDATER]).stdin(Stdio::piped());
        Ok(shell)
    }
}
