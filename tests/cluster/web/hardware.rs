//! Tests the forms for the settings, the devices and the copies of a VM.

use std::fs;

use anyhow::Result;
use trilith_tests::api::prepare;
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::quorums::start;

use super::run;

#[test]
fn an_admin_changes_and_copies_vms_in_the_browser() -> Result<()> {
    let (spec, file) = (Spec::sample()?, tempfile::NamedTempFile::new()?);
    let text = fs::read_to_string(&spec.cluster)?;
    // A second pool, to which a disk can move.
    fs::write(&file, text.replace("\nceph:\n", "\nceph:\n  erasure: {data: 2, parity: 2}\n"))?;
    let lab = Lab::tied(&Spec { cluster: file.path().into(), ..spec })?;
    start(&lab, &lab.names())?;
    prepare(&lab)?;
    run(&lab, "hardware")?;
    lab.down()
}
