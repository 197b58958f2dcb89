//! Tests the first minutes with the files of `ci/release`, on a web server in a network without other hosts.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tempfile::TempDir;
use trilith_tests::artifact;
use trilith_tests::command::{attempt, run};
use trilith_tests::download::{Computer, MEDIUM, TOOL, release, serve};
use trilith_tests::network::Network;
use trilith_tests::operator::version;
use trilith_tests::server::Server;

use crate::say;

const RELEASE: &str = "TRILITH_DOWNLOAD";
const KEY: &str = "test-key.pub";

#[test]
fn the_static_tool_alone_writes_a_medium_within_two_minutes() -> Result<()> {
    let server = serve(&Network::isolate()?, &release(RELEASE)?)?;
    let start = Instant::now();
    let computer = Computer::new(&server)?;
    computer.write_medium(&server)?;
    say("three commands, from the download of the tool to the medium", start);
    ensure!(start.elapsed() <= Duration::from_mins(2), "that is more than two minutes");
    let image = artifact::image()?;
    let name = format!("target/image/{}.raw", version(&image)?.label());
    run(Command::new("cmp").arg(&image).arg(computer.folder().join(name)))?;
    let medium = computer.folder().join(MEDIUM).metadata()?;
    ensure!(medium.len() > image.metadata()?.len(), "the medium is not larger than its image");
    Ok(())
}

#[test]
fn the_list_of_sources_covers_the_root_the_jre_and_the_vm_of_the_demo() -> Result<()> {
    let name = format!("{}.sources.txt", version(&artifact::image()?)?.label());
    let list = fs::read_to_string(release(RELEASE)?.join(name))?;
    let count = |source: &str| list.lines().filter(|line| line.starts_with(source)).count();
    ensure!(count("ceph ") >= 2 && count("openjdk-") >= 1 && count("dropbear ") == 1, "{list}");
    Ok(())
}

#[test]
fn the_demo_runs_from_a_download_within_three_minutes() -> Result<()> {
    let folder = release(RELEASE)?;
    let server = serve(&Network::isolate()?, &folder)?;
    let demo = Demo::new()?;
    let start = Instant::now();
    let shown = run(&mut demo.start(&server, &folder.join(KEY)))?;
    let took = start.elapsed();
    // The rest is the secret of the link.
    println!("{}", shown.split('#').next().unwrap_or_default());
    say("ci/demo --from", start);
    let answer = run(demo.script("ci/demo").args(["login", "uname", "-sn"]))?;
    ensure!(answer == "Linux web1\n", "{answer}");
    run(demo.script("ci/lab").arg("status"))?;
    ensure!(took <= Duration::from_mins(3), "that is more than three minutes");
    Ok(())
}

#[test]
fn the_demo_runs_no_program_of_a_changed_or_foreign_download() -> Result<()> {
    let (folder, demo) = (release(RELEASE)?, Demo::new()?);
    let changed = TempDir::new()?;
    for name in ["manifest.json", "manifest.json.sig"] {
        fs::copy(folder.join(name), changed.path().join(name))?;
    }
    let mark = changed.path().join("has-run");
    fs::write(changed.path().join(TOOL), format!("#!/bin/sh\ntouch {}\n", mark.display()))?;
    let other = changed.path().join("other");
    run(Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(&other))?;
    let server = serve(&Network::isolate()?, changed.path())?;
    for (key, reason) in [
        (folder.join(KEY), "does not match the signed manifest"),
        (other.with_extension("pub"), "signed by another key"),
    ] {
        let (has_succeeded, text) = attempt(&mut demo.start(&server, &key))?;
        ensure!(!has_succeeded && text.contains(reason) && !mark.exists(), "{text}");
    }
    Ok(())
}

/// The folder of a demo, on a host without a tools tree, whose programs for builds fail. Stops the demo on drop.
struct Demo(TempDir);

impl Demo {
    fn new() -> Result<Self> {
        let folder = TempDir::new_in(artifact::target())?;
        for program in ["cargo", "rustc", "node", "npm", "mmdebstrap"] {
            symlink("/bin/false", folder.path().join(program))?;
        }
        Ok(Self(folder))
    }

    fn script(&self, name: &str) -> Command {
        let folder = self.0.path();
        let mut command = Command::new(artifact::repository().join(name));
        command.env_clear().env("TRILITH_TARGET", folder).stdin(Stdio::null());
        command.env("PATH", format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", folder.display()));
        command
    }

    fn start(&self, server: &Server, key: &Path) -> Command {
        let mut command = self.script("ci/demo");
        command.args(["--from", &server.url(), "--trust"]).arg(key);
        command
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        let _stopped = run(self.script("ci/demo").arg("stop"));
    }
}
