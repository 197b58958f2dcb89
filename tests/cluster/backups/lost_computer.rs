//! A recovery of the operator's folder ends the certificate on the lost computer.

use std::fs::{self, File};
use std::process::Command;

use age::secrecy::ExposeSecret as _;
use anyhow::{Context as _, Result, ensure};
use trilith_tests::api::{COUNTER, trilith};
use trilith_tests::artifact;
use trilith_tests::command::{attempt, run};
use trilith_tests::lab::Lab;
use trilith_tests::quorums::{PATIENCE, within};
use trilith_types::vms::volumes;

use super::Setup;
use crate::vms::vm;

#[test]
fn the_first_apply_after_a_recovery_ends_the_earlier_certificates() -> Result<()> {
    let it = &Setup::start()?;
    let (lab, cluster) = (&it.lab, it.lab.cluster());
    let code = lab.inside(|| run(cluster.recovery_code()?.args(["--replace", "--yes"])))?;
    fs::write(cluster.code(), code)?;
    let lost = fs::read(cluster.operator())?;
    let create = ["token", "create", "laptop", "--role", "owner"];
    within(PATIENCE, || lab.inside(|| run(&mut cluster.operate(&create)?)).map(drop))?;
    let key = give_a_vm_the_own_key(lab)?;
    recover(it)?;
    cluster.make_operator(&["--admin"])?;
    let new = fs::read(cluster.operator())?;

    let expect = |certificate: &[u8], works: bool| -> Result<()> {
        fs::write(cluster.operator(), certificate)?;
        within(PATIENCE, || {
            for mut command in [cluster.operate(&["vm", "list"])?, cluster.look("n4", &["disks"])?]
            {
                let (has_worked, text) = lab.inside(|| attempt(&mut command))?;
                ensure!(has_worked == works, "{text}");
            }
            Ok(())
        })
    };
    expect(&lost, true)?;
    let (is_applied, text) = apply_with_a_new_key(lab)?;
    ensure!(is_applied && text.contains("token:laptop"), "{text}");
    expect(&new, true)?;
    within(PATIENCE, || {
        let tokens = lab.inside(|| run(&mut cluster.operate(&["token", "list"])?))?;
        ensure!(!tokens.contains("laptop"), "{tokens}");
        Ok(())
    })?;
    let seed = volumes::seed(&vm(lab, "web")?.id);
    let files =
        lab.node("n1")?.shell(&format!("rbd export machines/{seed} - | tr -cd '[:print:]'"))?;
    ensure!(
        files.contains(&key) && !files.contains(&format!("ssh-ed25519 {key} laptop")),
        "the seed does not revoke the key"
    );
    ensure!(
        !trilith(lab, "template show small --json")?.contains(&key),
        "the template still has the key"
    );
    ensure!(cluster.file().with_file_name("lost-keys.pub").exists());
    expect(&lost, false)
}

/// Runs `trilith apply` with a home folder that has an SSH key. Returns whether it has worked, and its output.
fn apply_with_a_new_key(lab: &Lab) -> Result<(bool, String)> {
    const KEY: &str =
        "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f";
    let home = lab.scratch()?;
    fs::create_dir_all(home.path().join(".ssh"))?;
    fs::write(home.path().join(".ssh/id_ed25519.pub"), KEY)?;
    lab.inside(|| attempt(lab.cluster().apply(&[])?.env("HOME", home.path())))
}

/// Gives the nodes, a VM and a template a key as `trilith cluster init` takes it from `~/.ssh`. Returns its data.
fn give_a_vm_the_own_key(lab: &Lab) -> Result<String> {
    const DATA: &str = "AAAAC3NzaC1lZDI1NTE5AAAAILM+rvN+ot98qgEN796jTiQfZfG1KaT0PtFDJ/XFSqti";
    let (cluster, folder) = (lab.cluster(), lab.scratch()?);
    let item = format!("- ssh-ed25519 {DATA} # from ~/.ssh; a recovery replaces it");
    let text = cluster.text()?;
    let first = text.lines().find(|it| it.contains("- ssh-ed25519")).context("no SSH key")?;
    let indent = &first[..first.len() - first.trim_start().len()];
    fs::write(cluster.file(), text.replace(first, &format!("{first}\n{indent}{item}")))?;
    lab.inside(|| run(&mut cluster.apply(&[])?))?;
    let file = folder.path().join("key.pub");
    fs::write(&file, format!("ssh-ed25519 {DATA} laptop\n"))?;
    trilith(lab, &format!("vm create web {COUNTER} --stopped --ssh-key {}", file.display()))?;
    trilith(lab, &format!("template save small {COUNTER} --ssh-key {}", file.display()))?;
    Ok(DATA.to_owned())
}

/// Deletes the cluster file and the secrets file, and rebuilds them from a node.
fn recover(it: &Setup) -> Result<()> {
    let cluster = it.lab.cluster();
    let file = cluster.file();
    fs::remove_file(&file)?;
    fs::remove_file(file.with_file_name("secrets.age"))?;
    #[expect(deprecated, reason = "operators have X25519 keys")]
    let identity = age::x25519::Identity::generate();
    fs::write(cluster.identity(), identity.to_string().expose_secret())?;
    let addresses = trilith_config::operators::addresses(cluster.node(1)?);
    let mut recover = Command::new(artifact::program("trilith")?);
    recover.args(["cluster", "recover", "--recipient", &identity.to_public().to_string()]);
    recover.arg("--node").arg(addresses.first().context("n1 has no address")?.to_string());
    recover.arg("--output").arg(file.parent().context("the cluster file has no folder")?);
    recover.stdin(File::open(cluster.code())?);
    it.lab.inside(|| run(&mut recover)).map(drop)
}
