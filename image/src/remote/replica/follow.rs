//! Waits for the steps of a replica, and prints their progress.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use trilith_core::cluster::replicas::api::ReplicaView;

use super::{REPLICAS, text};
use crate::progress::Progress;
use crate::remote::api::{Api, Refusal};

/// The time between two questions for the progress.
const AGAIN: Duration = Duration::from_millis(300);
/// The time for which no node has to answer, as during an election.
const SILENCE: Duration = Duration::from_mins(2);

/// Waits while a replica is busy.
///
/// # Errors
/// A step has failed.
pub(super) fn follow(
    api: &mut Api,
    mut replica: ReplicaView,
    is_busy: fn(&ReplicaView) -> bool,
) -> Result<ReplicaView> {
    let (progress, mut shown, mut heard) = (Progress::start(), String::new(), Instant::now());
    while is_busy(&replica) {
        let name = &replica.name;
        if let Some(problem) = &replica.problem {
            bail!(
                "{name}: {problem}\nThe cluster keeps trying: `trilith replica show {name}` shows the progress"
            );
        }
        if std::mem::replace(&mut shown, text::detail(&replica)) != shown {
            progress.step(&format!("{name}: {shown}"));
        }
        // The API has no events for replicas.
        std::thread::sleep(AGAIN);
        match api.get(&format!("{REPLICAS}/{}", replica.id)) {
            Ok(new) => (replica, heard) = (new, Instant::now()),
            Err(error) if !error.is::<Refusal>() && heard.elapsed() < SILENCE => {}
            Err(error) => return Err(error),
        }
    }
    Ok(replica)
}
