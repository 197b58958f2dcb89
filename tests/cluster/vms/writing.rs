//! A guest that writes keeps its power beyond the default time of a shutdown.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use trilith_core::cluster::vms::api::ViewState;
use trilith_core::types::vms::SHUTDOWN_TIMEOUT;

use super::{LIKE, SOON, cluster, count, process, trilith, vm};

/// The guests `busy` and `pinned` ignore the power button and write all the time. `idle` has no OS.
#[test]
fn only_a_guest_without_writes_loses_its_power_after_the_default_time() -> Result<()> {
    let lab = &cluster()?;
    trilith(lab, &format!("vm create busy {LIKE} --on n1"))?;
    trilith(lab, &format!("vm create pinned {LIKE} --on n4"))?;
    trilith(
        lab,
        "vm create idle --disk 1MiB --memory 16MiB --firmware bios --network none --on n2",
    )?;
    let (first, fourth) = (lab.node("n1")?, lab.node("n4")?);
    for name in ["busy", "pinned"] {
        first.until("it writes", SOON, || count(lab, name))?;
    }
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
    let journal = fourth.shell("journalctl --unit trilith-shutdown --output cat")?;
    ensure!(
        journal.contains("asking pinned") && !journal.contains("switching it off"),
        "{journal}"
    );
    count(lab, "pinned")?;
    trilith(lab, "vm stop busy --timeout 1s").map(drop)
}
