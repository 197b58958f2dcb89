//! Waits for the steps of a replica, and prints their progress.

use anyhow::{Result, bail};
use trilith_cluster::replicas::api::ReplicaView;
use trilith_endpoints as endpoints;

use super::text;
use crate::progress::Progress;
use crate::remote::api::Api;
use crate::remote::poll::{Pace, poll_until};

/// Waits while a replica is busy.
///
/// # Errors
/// A step has failed.
pub(super) fn follow(
    api: &mut Api,
    replica: ReplicaView,
    is_busy: fn(&ReplicaView) -> bool,
) -> Result<ReplicaView> {
    let (progress, mut shown) = (Progress::start(), String::new());
    let call = endpoints::get_replica(&replica.id);
    poll_until(api, &call, Pace::Paused, replica, |replica| {
        if !is_busy(replica) {
            return Ok(true);
        }
        let name = &replica.name;
        if let Some(problem) = &replica.problem {
            bail!(
                "{name}: {problem}\nThe cluster keeps trying: `trilith replica show {name}` shows the progress"
            );
        }
        if std::mem::replace(&mut shown, text::detail(replica)) != shown {
            progress.step(&format!("{name}: {shown}"));
        }
        Ok(false)
    })
}
