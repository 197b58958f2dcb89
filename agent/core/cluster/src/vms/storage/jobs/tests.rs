use trilith_types::vms::Power;

use super::*;
use crate::vms::Volumes;
use crate::vms::decision::tests::vm;
use crate::vms::snapshots::{Action, begun};

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Starts those jobs that are admitted, with a patience of 20 seconds, and returns their keys.
fn start(jobs: &mut Jobs<char>, keys: &str, now: u64) -> String {
    let mut started = String::new();
    for key in keys.chars() {
        if jobs.admits(&key.to_string(), at(now)) {
            jobs.start(key.into(), key, at(20), at(now));
            started.push(key);
        }
    }
    started
}

#[test]
fn other_jobs_start_and_end_beside_a_stuck_one() {
    let jobs = &mut Jobs::new(2);
    assert_eq!(start(jobs, "abc", 0), "ab");
    assert_eq!(jobs.note(Message::Done("b".into(), Ok(vec![])), at(1)), Some(('b', Ok(vec![]))));
    assert_eq!(start(jobs, "ac", 15), "c");
    assert_eq!((jobs.stalled(at(20)), jobs.stalled(at(21))), (vec!['a'], vec![]));
    assert!(!jobs.is_over(at(21)), "c would be interrupted");
    jobs.note(Message::Done("c".into(), Err("full".into())), at(22));
    assert!(jobs.is_over(at(22)));
}

#[test]
fn a_job_with_progress_has_no_time_limit() {
    let jobs = &mut Jobs::new(2);
    start(jobs, "a", 0);
    for now in (0..=100_000).step_by(10) {
        assert!(jobs.stalled(at(now)).is_empty() && !jobs.is_over(at(now)));
        jobs.note(Message::Progress("a".into(), Some(7)), at(now));
    }
    assert_eq!(jobs.running().next(), Some((&'a', Some(7))));
    assert_eq!(jobs.stalled(at(100_020)), ['a']);
    assert_eq!(jobs.running().next(), Some((&'a', None)));
}

#[test]
fn interrupted_jobs_pause_and_leave_slots_to_new_ones() {
    let jobs = &mut Jobs::new(4);
    start(jobs, "abcd", 0);
    assert_eq!(jobs.interrupt(at(20)).len(), 4);
    assert_eq!(start(jobs, "abcd", 20), "");
    assert_eq!(start(jobs, "abcdefg", 21), "abef");
    jobs.interrupt(at(50));
    assert_eq!(
        ["g", "c", "e", "a"].map(|key| jobs.turn(key)),
        [None, Some(at(21)), Some(at(51)), Some(at(52))]
    );
}

#[test]
fn a_rollback_is_not_repeated_after_an_unrelated_change() {
    let off = vm(Power::Off);
    let to = |name: &str| {
        begun(&off, Action::Rollback, off.new_snapshot(name.to_owned().try_into().unwrap(), 7))
    };
    let mut started = to("monday");
    started.place.starts += 1;
    assert!(still_holds(&to("monday"), &Vm { power: Power::On, ..to("monday") }));
    for other in [to("friday"), started, Vm { volumes: Volumes::Deleted, ..to("monday") }] {
        assert!(!still_holds(&to("monday"), &other));
    }
    assert!(still_holds(&off, &Vm { problem: Some(STALLED.into()), ..off.clone() }));
    assert!(!still_holds(&off, &vm(Power::On)));
}
