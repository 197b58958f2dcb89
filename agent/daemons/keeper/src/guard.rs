//! The guard ([`trilith_protocol::keeper::guard`]). It reads the keeper's files, so it also works
//! if the keeper hangs. If the guard fails or stops reporting, systemd resets the node.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use anyhow::Result;
use nix::sys::mman::{MlockAllFlags, mlockall};
use sd_notify::NotifyState;
use trilith_node::render::keeper::GUARD;
use trilith_node::services::owned::keeper::SECRETS;
use trilith_protocol::keeper::guard::{Guard, MARK, SHORTEST, is_real};
use trilith_types::names::VmId;

use crate::log::{self, log};
use crate::node::now;
use crate::{freezer, wire};

/// The time of the last request for the node's lease that was granted.
pub(crate) const RENEWED: &str = "/run/trilith-keeper/renewed.json";
/// The VMs that end without a lease.
pub(crate) const GUARDED: &str = "/run/trilith-keeper/guarded.json";
/// The time without a lease after which they end; null: never.
pub(crate) const PATIENCE: &str = "/run/trilith-keeper/patience.json";
/// The watchdog that systemd uses.
const WATCHDOG: &str = "/sys/class/watchdog/watchdog0";
/// The time between two checks.
const PERIOD: Duration = Duration::from_secs(1);
/// The microseconds without a sign of life after which systemd resets the node. The unit's limit is
/// for a slow start.
const WATCHDOG_TIMEOUT_USEC: u32 = 10_000_000;

/// Guards as long as the node has PCI devices for VMs. Without a hardware watchdog, nobody could
/// rely on it, and it ends.
#[expect(clippy::disallowed_methods, reason = "the end of a lease is no event")]
pub fn run() -> Result<()> {
    let read = |name| fs::read_to_string(format!("{WATCHDOG}/{name}")).unwrap_or_default();
    if !is_real(&read("identity"), &read("state"), &read("timeout")) {
        eprintln!(
            "this node has no hardware watchdog: only a BMC, a PDU or a person can confirm that its VMs have ended"
        );
        return Ok(());
    }
    // A reset because of an error here would come again at each boot.
    if let Err(error) = start() {
        eprintln!("cannot guard the VMs with PCI devices: {error}");
        return Ok(());
    }
    let mut guard = Guard::default();
    while Path::new(SECRETS).join(GUARD).exists() {
        let vms: BTreeSet<VmId> = wire::load(GUARDED).unwrap_or_default();
        let patience = wire::load(PATIENCE).unwrap_or(Some(SHORTEST));
        let renewed_at = wire::load(RENEWED).unwrap_or_default();
        let must_end = guard.must_end(!vms.is_empty(), patience, renewed_at, now());
        if must_end && freezer::kill(&freezer::Real, &vms)? {
            log("most coordinators grant this node no lease: its VMs with PCI devices end");
        } else {
            sd_notify::notify(&[NotifyState::Watchdog])?;
        }
        std::thread::sleep(PERIOD);
    }
    Ok(())
}

/// Loads the whole program, which takes long on a slow disk, and only then promises to act in time.
fn start() -> io::Result<()> {
    mlockall(MlockAllFlags::MCL_CURRENT | MlockAllFlags::MCL_FUTURE)?;
    log::start()?;
    sd_notify::notify(&[NotifyState::WatchdogUsec(WATCHDOG_TIMEOUT_USEC), NotifyState::Watchdog])?;
    fs::write(MARK, "")
}
