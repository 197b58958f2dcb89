//! Compares the records with their [copy in Ceph](crate::records::copy). The API reads the volume itself, so the result
//! does not depend on what the controller knows of its own failures.

use trilith_types::names::sha256_hex;
use trilith_types::problem::Urgency;

use crate::problems::{Cause, Difference};
use crate::records::copy::{Flaw, VOLUME, flaw};
use crate::records::{Kind, Snapshot};

/// The seconds that a flaw may last beyond the wait. The volume is read once a minute.
const PATIENCE: u64 = 120;

/// The difference for the content of the volume in base64, or for the reason why it cannot be read.
pub fn compare(stored: Result<&str, &str>, records: &Snapshot) -> Option<Difference> {
    let stored = match stored {
        Ok(stored) => stored,
        // A cluster without data may have no pool.
        Err(_) if !has_data(records) => return None,
        Err(why) => return Some(risk(&format!("cannot be read: {why}"), "unreadable")),
    };
    let grow = "delete unused VMs, snapshots and templates, or add two coordinators";
    Some(match flaw(stored, records)? {
        Flaw::Damaged => {
            risk(&format!("(volume {VOLUME}) is damaged, or from a newer release"), "damaged")
        }
        Flaw::Full => risk(&format!("is outdated, because they exceed its 4 MiB: {grow}"), "full"),
        // Each write is progress, and restarts the timer.
        Flaw::Behind => {
            risk("is not updated", "behind").lasting(&sha256_hex(stored.as_bytes()), PATIENCE)
        }
        Flaw::NearlyFull => risk(&format!("has nearly reached its 4 MiB: {grow}"), "nearly-full")
            .so(Urgency::Later, "beyond that size, it is no longer updated"),
    })
}

fn has_data(records: &Snapshot) -> bool {
    [Kind::Vm, Kind::Volume, Kind::Image].into_iter().any(|it| !records.names_of(it).is_empty())
}

fn risk(text: &str, kind: &str) -> Difference {
    let text = format!("the copy of the records in Ceph {text}");
    Difference::new("records copy", Cause::Records, &text, "logs --unit trilith-controller")
        .so(Urgency::Risk, "VMs may not return after the loss of the coordinator's system disk")
        .about([kind])
        .lasting(kind, PATIENCE)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use base64::Engine as _;
    use base64::prelude::BASE64_STANDARD;

    use super::*;
    use crate::overview::differences::Timers;

    /// The number of problems after the volume had each of these contents for two minutes.
    fn problems(contents: [&str; 3]) -> usize {
        let (mut timers, mut count) = (Timers::default(), 0);
        for content in contents {
            let stored = BASE64_STANDARD.encode(content);
            let all = compare(Ok(&stored), &Snapshot::default()).into_iter().collect();
            count = timers.advance(all, (120_000, 60), &BTreeSet::new()).len();
        }
        count
    }

    #[test]
    fn a_copy_is_a_problem_if_it_stays_wrong_without_progress() {
        let with =
            |data| format!(r#"{{"format":1,"entries":{{"/trilith/vms/volumes/a":"{data}"}}}}"#);
        let [first, second, third] = [1, 2, 3].map(with);
        assert_eq!(problems([r#"{"format":1,"entries":{}}"#; 3]), 0);
        assert_eq!(problems([&first, &second, &third]), 0);
        assert_eq!(problems([&first, &first, &first]), 1);
        assert_eq!(problems(["damaged"; 3]), 1);
        assert_eq!(compare(Err("no pool"), &Snapshot::default()), None);
    }
}
