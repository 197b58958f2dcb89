//! Tests automatic balancing with a broken rule: nodes that share their CPUs give no usable load.

use std::fs;

use anyhow::{Result, ensure};
use tempfile::NamedTempFile;
use trilith_tests::api::prepare;
use trilith_tests::artifact;
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::quorums::start;

use super::{LIKE, SOON, count, node, process, trilith, vm};

const REASON: &str = "n3 is not one of the requested nodes";

#[test]
fn a_vm_moves_by_itself_and_the_history_has_the_reason() -> Result<()> {
    let file = NamedTempFile::new()?;
    let sample = fs::read_to_string(artifact::cluster("lab.yaml"))?;
    fs::write(file.path(), sample + "\nvms: {balance: auto}\n")?;
    let lab = &Lab::tied(&Spec { cluster: file.path().to_owned(), ..Spec::sample()? })?;
    start(lab, &lab.names())?;
    prepare(lab)?;
    trilith(lab, &format!("vm create pinned {LIKE} --on n3 --label balance=off"))?;
    trilith(lab, &format!("vm create roamer {LIKE} --on n3"))?;
    let (first, suggestions) = (lab.node("n1")?, || trilith(lab, "vm balance --suggestions"));
    trilith(lab, "vm set pinned --on n2")?;
    trilith(lab, "vm set roamer --on n4")?;
    first.until("the move is suggested", SOON, || {
        let text = suggestions()?;
        ensure!(text.contains("roamer") && text.contains(REASON), "{text}");
        Ok(())
    })?;
    first.until("the history has the move", 4 * SOON, || {
        let history = trilith(lab, "history --kind task --object roamer --json")?;
        ensure!(history.contains(REASON), "{}\n{:?}", suggestions()?, waits(lab));
        Ok(())
    })?;
    let moved = vm(lab, "roamer")?;
    ensure!(node(lab, &moved)?.name() == "n4", "{moved:?}");
    process(lab, &moved)?;
    // Both have started at about the same time, more than a minute before the move.
    let (other, own) = (count(lab, "pinned")?, count(lab, "roamer")?);
    ensure!(2 * own > other, "it has started again: it counts {own}, and the other VM {other}");
    let metrics = lab.node("n3")?.shell("grep vm_cpu /run/trilith-monitor/metrics")?;
    first.until("n3 is measured, and its other VM stays", 2 * SOON, || {
        let text = suggestions()?;
        ensure!(!text.contains("n3"), "{text}\n{metrics}");
        Ok(())
    })?;
    ensure!(node(lab, &vm(lab, "pinned")?)?.name() == "n3", "the label has no effect");
    Ok(())
}

/// The last messages about balancing on each node.
fn waits(lab: &Lab) -> Vec<String> {
    let command = "journalctl --unit trilith-controller --grep balanc --lines 3";
    lab.nodes().filter_map(|it| it.shell(command).ok()).collect()
}
