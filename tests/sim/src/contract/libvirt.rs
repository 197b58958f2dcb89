//! The life of a VM in libvirt: start, pause, shutdown, destroy, a crash, a restart of the daemon, and what is listed.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use tokio::time::sleep;

use super::all;

/// The UUID of the VM.
pub const UUID: &str = "00000000-0000-4000-8000-0000000000c0";

/// The definition of the VM `contract`. It has no OS, so it ignores requests to shut down, like one that is booting.
pub fn definition() -> String {
    format!(
        "<domain type='qemu'><name>contract</name><uuid>{UUID}</uuid><memory unit='KiB'>16384</memory>\
         <vcpu>1</vcpu><os><type arch='x86_64' machine='pc'>hvm</type></os><devices>\
         <controller type='usb' model='none'/><memballoon model='none'/></devices></domain>"
    )
}

/// An operation on the VM.
#[derive(Debug, Clone, Copy)]
pub enum Operation {
    /// Define and start it.
    Start,
    /// Stop its CPUs.
    Suspend,
    /// Continue them.
    Resume,
    /// Ask its OS to shut down.
    Shutdown,
    /// End its QEMU.
    Destroy,
    /// Remove its definition.
    Undefine,
    /// Send SIGKILL to its QEMU.
    Kill,
    /// Restart the daemon.
    Restart,
}

/// Each operation, whether it succeeds, and the beginning of the state after it.
const STEPS: [(Operation, bool, &str); 14] = [
    (Operation::Start, true, "running"),
    (Operation::Shutdown, true, "running"),
    (Operation::Start, false, "running"),
    (Operation::Suspend, true, "paused (user)"),
    (Operation::Shutdown, false, "paused (user)"),
    (Operation::Restart, true, "paused (user)"),
    (Operation::Resume, true, "running"),
    (Operation::Destroy, true, "shut off (destroyed)"),
    (Operation::Destroy, false, "shut off (destroyed)"),
    (Operation::Restart, true, "shut off (unknown)"),
    (Operation::Start, true, "running"),
    (Operation::Kill, true, "shut off (crashed)"),
    (Operation::Undefine, true, "missing"),
    (Operation::Shutdown, false, "missing"),
];

/// Runs the contract. `state` answers like `virsh domstate --reason`, or with `missing`.
pub async fn check(
    run: impl AsyncFn(Operation) -> Result<()>,
    state: impl AsyncFn() -> Result<String>,
) -> Result<()> {
    let mut results = Vec::new();
    for (number, (operation, succeeds, expected)) in STEPS.into_iter().enumerate() {
        let step = format!("step {number}, {operation:?}");
        match (run(operation).await, succeeds) {
            (Err(error), true) => results.push(Err(error.context(step.clone()))),
            (Ok(()), false) => results.push(Err(anyhow!("{step}: it is not refused"))),
            _ => {}
        }
        results.push(reaches(&state, expected).await.context(step));
    }
    all(results)
}

async fn reaches(state: &impl AsyncFn() -> Result<String>, expected: &str) -> Result<()> {
    for _ in 0..50 {
        if state().await.is_ok_and(|it| it.trim_start().starts_with(expected)) {
            return Ok(());
        }
        sleep(Duration::from_millis(200)).await;
    }
    bail!("the VM is {}, not {expected}", state().await?.trim())
}
