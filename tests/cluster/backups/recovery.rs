//! The owner loses the folder of the cluster, and has only the recovery code.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use trilith_tests::artifact;
use trilith_tests::command::{attempt, run};
use trilith_tests::quorums::{PATIENCE, all_formed, within};

use super::Setup;

#[test]
fn the_code_alone_rebuilds_the_folder_from_a_node_and_from_a_target() -> Result<()> {
    let it = &Setup::start()?;
    let lab = &it.lab;
    a_new_code_needs_its_confirmation(it)?;

    // n4 has no kit, and refers to a coordinator.
    let address = trilith_config::operators::addresses(lab.cluster().node(4)?);
    let address = address.first().context("n4 has no address")?;
    recover(it, &format!("--node {address}"))?;
    ensure!(apply(it)?.contains("all nodes have this configuration"));
    change(it, "first")?;

    lab.kill("n1")?;
    let address = trilith_config::operators::addresses(lab.cluster().node(2)?);
    recover(it, &format!("--node {}", address.first().context("n2 has no address")?))?;
    lab.start("n1")?;
    all_formed(lab)?;
    change(it, "second")?;

    within(PATIENCE, || {
        let newest = "cat recovery/$(ls recovery | sort -n | tail -1)";
        let kit = lab.node("n3")?.shell("cat /run/trilith/recovery/kit.json")?;
        ensure!(it.on_disk(newest)?.trim() == kit.trim(), "the target lacks the newest kit");
        fs::create_dir_all(it.at("target/recovery"))?;
        Ok(fs::write(it.at("target/recovery/1"), it.on_disk(newest)?)?)
    })?;
    ensure!(it.list("_files")?.is_empty(), "the target has a file that the passphrase opens");
    recover(it, "--target target")?;
    change(it, "third")
}

fn a_new_code_needs_its_confirmation(it: &Setup) -> Result<()> {
    let (lab, cluster) = (&it.lab, it.lab.cluster());
    let asks = |expected: bool| {
        within(PATIENCE, || {
            let status = it.status()?;
            ensure!(status.contains("recovery-code --confirm") == expected, "{status}");
            Ok(())
        })
    };
    fs::write(
        cluster.code(),
        lab.inside(|| run(cluster.recovery_code()?.args(["--replace", "--yes"])))?,
    )?;
    asks(true)?;
    lab.inside(|| {
        run(cluster.recovery_code()?.arg("--confirm").stdin(File::open(cluster.code())?))
    })?;
    asks(false)
}

/// Deletes the files of the operator, and rebuilds them for a new age key. `source`: the options that name the place of the kit.
pub(super) fn recover(it: &Setup, source: &str) -> Result<()> {
    let cluster = it.lab.cluster();
    let (file, before) = (cluster.file(), cluster.text()?);
    for lost in [&file, &file.with_file_name("secrets.age"), &cluster.operator()] {
        fs::remove_file(lost)?;
    }
    #[expect(deprecated, reason = "operators have X25519 keys")]
    let identity = age::x25519::Identity::generate();
    fs::write(
        cluster.identity(),
        age::secrecy::ExposeSecret::expose_secret(&identity.to_string()),
    )?;
    let mut recover = Command::new(artifact::program("trilith")?);
    recover.args(["cluster", "recover", "--recipient", &identity.to_public().to_string()]);
    recover.args(source.split(' ')).arg("--output").arg(file.parent().unwrap_or(Path::new(".")));
    recover.arg("--keep-lost-access");
    recover.current_dir(&it.folder).stdin(File::open(cluster.code())?);
    it.lab.inside(|| run(&mut recover))?;
    ensure!(cluster.text()? == before, "the kit has another cluster file");
    cluster.make_operator(&["--admin"])
}

fn apply(it: &Setup) -> Result<String> {
    let (is_applied, text) = it.lab.inside(|| attempt(&mut it.lab.cluster().apply(&[])?))?;
    ensure!(is_applied, "{text}");
    Ok(text)
}

/// Applies a new comment, which the nodes accept only from the true secrets.
pub(super) fn change(it: &Setup, comment: &str) -> Result<()> {
    let cluster = it.lab.cluster();
    fs::write(cluster.file(), format!("{}# {comment}\n", cluster.text()?))?;
    let text = apply(it)?;
    ensure!(text.contains("n1: keeps it") && !text.contains("passwords"), "{text}");
    Ok(())
}
