//! The `trilith` of the earlier release, and its control of the upgraded cluster.

use std::process::Command;

use anyhow::{Result, ensure};
use trilith_cluster::vms::api::ViewState;
use trilith_tests::api::{COUNTER, trilith};
use trilith_tests::command::run;
use trilith_tests::lab::Lab;
use trilith_tests::quorums::PATIENCE;
use trilith_tests::scenarios::Scenarios;

use super::old_image;
use crate::vms::{count, node, vm};

/// Commands that change nothing, each with a part of its output.
const VIEWS: [(&str, &str); 22] = [
    ("node n1 status", "n1"),
    ("cluster availability", ""),
    ("vm list", "modern"),
    ("vm show c3", "c3"),
    ("vm show modern", "modern"),
    ("vm snapshots modern", "fresh"),
    ("image list", "counter"),
    ("volume list", "spare"),
    ("pool list", "machines"),
    ("template list", "modern"),
    ("network list", "office"),
    ("network show office", "modern"),
    ("network port list", "modern"),
    ("network group list", "web"),
    ("token list", "robot"),
    ("backup list", "modern"),
    ("backup jobs", "usb"),
    ("peer list", "cellar"),
    ("replica list", "c4"),
    ("task list", ""),
    ("alert list", ""),
    ("history", ""),
];

/// A command line for the `trilith` that has built the earlier image.
pub(super) fn old_command(line: &str) -> Result<Command> {
    let mut command = Command::new(old_image()?.with_file_name("../debug/trilith"));
    command.args(line.split(' '));
    Ok(command)
}

/// Like [`trilith`], with the earlier program.
pub(super) fn old(lab: &Lab, line: &str) -> Result<String> {
    let mut command = old_command(line)?;
    command.arg("--cluster").arg(lab.cluster().file());
    lab.inside(|| run(&mut command))
}

/// Runs several commands like [`old`], until one fails.
pub(super) fn each(lab: &Lab, lines: &[&str]) -> Result<()> {
    lines.iter().try_for_each(|line| old(lab, line).map(drop))
}

pub(super) fn shows(lab: &Lab, line: &str, part: &str) -> Result<()> {
    let shown = old(lab, line)?;
    ensure!(shown.contains(part), "`{line}` lacks {part:?}: {shown}");
    Ok(())
}

pub(super) fn controls_the_cluster(all: &mut Scenarios, lab: &Lab) {
    all.check("the new tool uses new features", use_new_features(lab));
    for (line, part) in VIEWS {
        all.check(&format!("old tool: {line}"), shows(lab, line, part));
    }
    all.check("old tool: a change keeps new settings", a_change_keeps_new_settings(lab));
    all.check("old tool: it controls a VM of the new one", controls(lab, "modern"));
    let created = old(lab, &format!("vm create plain {COUNTER}"));
    all.check("old tool: it controls its own VM", created.and_then(|_| controls(lab, "plain")));
    let backups =
        ["backup create modern", "backup restore modern --as twin", "vm delete --yes --purge twin"];
    all.check("old tool: backups", each(lab, &backups));
    let networks = [
        "network group set mail --in tcp:25",
        "network port set guarded --security-group mail",
        "network group delete web",
        "network create back --subnet 10.20.0.0/24",
        "network delete back",
    ];
    all.check("old tool: networks", each(lab, &networks));
    all.check("old tool: replication", old(lab, "replica sync c4"));
}

fn use_new_features(lab: &Lab) -> Result<()> {
    let like = COUNTER.replace("none", "office");
    let like = format!("{like} --hardware 2 --bus virtio --protect");
    // The last node must have reported its new format.
    lab.node("n1")?.until("new settings are accepted", PATIENCE, || {
        trilith(lab, &format!("template save modern {like}"))
    })?;
    trilith(lab, &format!("vm create modern {like}"))?;
    ["vm snapshot modern fresh", "volume create spare --size 1MiB", "backup create"]
        .into_iter()
        .try_for_each(|line| trilith(lab, line).map(drop))
}

fn a_change_keeps_new_settings(lab: &Lab) -> Result<()> {
    let mut expected = vm(lab, "modern")?.spec;
    old(lab, "vm set modern --label kind=test")?;
    let found = vm(lab, "modern")?.spec;
    ensure!(found.labels != expected.labels, "it has no new label");
    expected.labels.clone_from(&found.labels);
    ensure!(found == expected, "{expected:?} has become {found:?}");
    Ok(())
}

fn controls(lab: &Lab, name: &str) -> Result<()> {
    let to = if node(lab, &vm(lab, name)?)?.name() == "n4" { "n1" } else { "n4" };
    old(lab, &format!("vm move {name} --to {to}"))?;
    ensure!(node(lab, &vm(lab, name)?)?.name() == to, "it is not on {to}");
    lab.node(to)?.until("it counts", PATIENCE, || count(lab, name))?;
    old(lab, &format!("vm stop --now {name}"))?;
    ensure!(vm(lab, name)?.state == ViewState::Off, "it is not off");
    Ok(())
}
