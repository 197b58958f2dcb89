//! A guest that writes keeps its power beyond the default time of a shutdown.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use trilith_cluster::vms::api::ViewState;
use trilith_tests::journal;
use trilith_types::vms::SHUTDOWN_TIMEOUT;

use super::{LIKE, add_image, cluster, process, trilith, vm};

/// All guests ignore the power button. `busy` and `pinned` write all the time, and `idle` never.
#[test]
fn only_a_guest_without_writes_loses_its_power_after_the_default_time() -> Result<()> {
    let lab = &cluster()?;
    add_image(lab, "journal", &journal::disk()?)?;
    let writer = LIKE.replace("counter", "journal");
    trilith(lab, &format!("vm create busy {writer} --disk 64MiB --on n1"))?;
    trilith(lab, &format!("vm create pinned {writer} --disk 64MiB --on n4"))?;
    trilith(lab, &format!("vm create idle {LIKE} --on n2"))?;
    let began = Instant::now();
    trilith(lab, "vm stop busy --detach")?;
    trilith(lab, "node n4 poweroff --force --detach")?;
    trilith(lab, "vm stop idle")?;
    let waited = began.elapsed().as_secs();
    ensure!(waited >= SHUTDOWN_TIMEOUT - 1, "idle was switched off after {waited} s");
    // The node begins to ask its VMs when it has given up moving them, which can take half a minute.
    sleep(Duration::from_secs(40));
    let busy = vm(lab, "busy")?;
    ensure!(busy.state == ViewState::Stopping, "{busy:?}");
    process(lab, &busy)?;
    let log = lab.node("n4")?.shell("journalctl --unit trilith-shutdown --output cat")?;
    ensure!(log.contains("asking pinned") && !log.contains("switching it off"), "{log}");
    lab.node("n4")?.shell("pgrep qemu-system")?;
    trilith(lab, "vm stop busy --timeout 1s").map(drop)
}
