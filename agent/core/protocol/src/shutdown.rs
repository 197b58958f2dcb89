//! The messages between the controller and `trilith-drain` while a node shuts down.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trilith_types::names::NodeName;
use trilith_types::vms::SHUTDOWN_TIMEOUT;
use trilith_types::vms::hardware::WINDOWS_SHUTDOWN_TIMEOUT;

pub mod wait; // how long a node that shuts down waits for the cluster

/// The unit that ends the VMs of a node.
pub const UNIT: &str = "trilith-shutdown.service";
/// The file that exists once a node that shuts down has begun to move its VMs.
pub const MOVING: &str = "/run/trilith-drain/moving";
/// The file that exists once it moves no more VMs, and ends the others.
pub const ENDING: &str = "/run/trilith-drain/ending";
/// The path of the [`Answer`] on the controller's socket.
pub const ADVICE: &str = "/v1/shutdown/advice";

/// What the controller of a node knows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    /// Whether any VM of the cluster ran when it last read the records.
    pub has_vms: bool,
    /// `None`: it cannot reach ZooKeeper, or its report is not stored yet.
    pub advice: Option<Advice>,
}

/// What a node that shuts down should wait for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Advice {
    /// The number of its VMs that move away or are about to.
    pub moving: usize,
    /// Whether a record says that it may run a VM. If it fell silent now, it could be fenced.
    pub is_awaited: bool,
    /// The other nodes that are shutting down and still have VMs: with their number, and the
    /// progress of their moves in per cent.
    pub busy: BTreeMap<NodeName, (usize, u64)>,
    /// Whether one of these nodes is copying a VM. The per cents of a busy VM repeat, so they cannot show all progress.
    #[serde(default)]
    pub others_copy: bool,
    /// The longest time that a VM has for its shutdown, in seconds.
    pub longest: u64,
    /// Whether nodes with VMs may be about to shut down as well.
    pub more_may_follow: bool,
}

/// The seconds that a guest with the default time has while it writes. One that ignores the request may write for ever.
pub const WHILE_WRITING: u64 = 30 * 60;

/// The writes of a guest that was asked to shut down. Times are seconds since the first request,
/// which counts as a write.
#[derive(Debug, Clone, Copy, Default)]
pub struct Writes {
    count: Option<u64>,
    changed_at: u64,
}

impl Writes {
    /// Notes QEMU's number of write requests to all disks.
    pub fn follow(&mut self, count: u64, now: u64) {
        if self.count.replace(count) != Some(count) {
            self.changed_at = now;
        }
    }

    /// Whether the guest has written within the default time.
    pub fn are_recent(self, now: u64) -> bool {
        now.saturating_sub(self.changed_at) < SHUTDOWN_TIMEOUT
    }
}

/// The seconds after which a guest with this `limit` loses its power.
pub fn allowance(limit: u64, is_writing: bool) -> u64 {
    if is_writing && is_extensible(limit) { WHILE_WRITING } else { limit }
}

/// Whether a limit in seconds is one of the defaults, which writes extend.
pub fn is_extensible(limit: u64) -> bool {
    matches!(limit, SHUTDOWN_TIMEOUT | WINDOWS_SHUTDOWN_TIMEOUT)
}
