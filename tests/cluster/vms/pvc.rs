//! Tests the ways in from PVC: its API, the VMs that it sends, and its backups. curl takes the part of PVC.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use tempfile::{NamedTempFile, TempDir};
use trilith_tests::api::prepare;
use trilith_tests::command::run;
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::quorums::start;

use super::trilith;

mod adapter; // the daily work of PVC's client
mod backups; // backup folders
mod mirrors; // VMs that a cluster sends
mod objects; // profiles, pools, snapshots of volumes, and the settings of networks

/// The definition of a VM with two disks and a card.
const XML: &str = include_str!("../../../agent/core/pvc/src/sample.xml");
/// The name that this VM gets.
const NAME: &str = "shop-1-example-net";
const SECTION: &str = "pvc: {clients: [10.30.0.254/32], pools: {machines-ec-2-2: [slow]}}\n";

/// A cluster, and the folder of a client with a token for each role.
struct Client {
    folder: TempDir,
    lab: Lab,
}

#[test]
fn clients_vms_and_backups_of_pvc_are_accepted() -> Result<()> {
    let (spec, file) = (Spec::sample()?, NamedTempFile::new()?);
    let text = fs::read_to_string(&spec.cluster)?;
    fs::write(
        &file,
        text.replace("\nceph:\n", "\nceph:\n  erasure: {data: 2, parity: 2}\n") + SECTION,
    )?;
    let lab = Lab::tied(&Spec { cluster: file.path().to_owned(), ..spec })?;
    start(&lab, &lab.names())?;
    prepare(&lab)?;
    let it = &Client { folder: lab.scratch()?, lab };
    for role in ["user", "admin"] {
        let file = it.at(role);
        trilith(&it.lab, &format!("token create {role} --role {role} --output {file}"))?;
        let text = fs::read_to_string(&file)?;
        let token = text.lines().find(|line| line.starts_with("trl_")).context("no token")?;
        fs::write(file + ".header", format!("X-Api-Key: {token}"))?;
    }
    it.ok("POST /network?vni=100&description=Office&nettype=managed&ip4_network=10.9.0.0/24")?;
    mirrors::a_vm_arrives_in_rounds_and_starts(it)?;
    backups::full_and_incremental_backups_are_restored(it)?;
    objects::a_profile_is_made_from_its_parts(it)?;
    objects::an_added_pool_has_volumes_with_snapshots(it)?;
    objects::both_clients_see_the_settings_of_a_network(it)?;
    adapter::vms_volumes_and_nodes_are_managed(it)?;
    let left = it.lab.node("n1")?.shell("rbd ls machines")?;
    ensure!(left.trim() == "image-counter", "{left}");
    Ok(())
}

impl Client {
    fn at(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    /// curl for `METHOD PATH` on n1, or for `METHOD URL`.
    fn curl(&self, role: &str, line: &str) -> Command {
        let base = if line.contains(" /") { "https://10.30.0.1:7370/api/v1" } else { "" };
        let (mut curl, (method, path)) =
            (self.lab.outside("curl"), line.split_once(' ').unwrap_or_default());
        curl.args([
            "--silent",
            "--show-error",
            "--noproxy",
            "*",
            "--max-time",
            "300",
            "--request",
            method,
        ]);
        curl.args(["--cacert", &self.at(role), "--header", &format!("@{}.header", self.at(role))]);
        curl.args(["--write-out", "\n%{http_code}", &format!("{base}{path}")]);
        curl
    }

    /// The answer to an admin, which must have this status. `more` are further arguments of curl.
    fn ask(&self, status: u16, line: &str, more: &[&str]) -> Result<Value> {
        answer(status, self.curl("admin", line).args(more)).with_context(|| line.to_owned())
    }

    fn ok(&self, line: &str) -> Result<Value> {
        self.ask(200, line, &[])
    }

    /// Checks one value in the answer to a GET request.
    fn shows(&self, path: &str, pointer: &str, expected: impl Into<Value>) -> Result<()> {
        let found = self.ok(&format!("GET {path}"))?;
        ensure!(found.pointer(pointer) == Some(&expected.into()), "{pointer} of {path}: {found}");
        Ok(())
    }

    /// The content of a volume or a snapshot, by Ceph's own program.
    fn content(&self, volume: &str) -> Result<Vec<u8>> {
        let output = self
            .lab
            .node("n1")?
            .command("rbd")?
            .args(["export", &format!("machines/{volume}"), "-"])
            .output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(output.stdout)
    }

    /// Compares the disks of a VM with the expected bytes.
    fn compare(&self, name: &str, disks: &[Vec<u8>; 2]) -> Result<()> {
        let vm = super::vm(&self.lab, name)?;
        for (number, expected) in disks.iter().enumerate() {
            ensure!(
                self.content(&format!("vm-{}-disk{number}", vm.id))? == *expected,
                "disk {number} of {name} differs"
            );
        }
        Ok(())
    }
}

fn answer(status: u16, curl: &mut Command) -> Result<Value> {
    let text = run(curl)?;
    let body = text
        .strip_suffix(&format!("\n{status}"))
        .with_context(|| format!("not {status}: {text}"))?;
    Ok(serde_json::from_str(body)?)
}
