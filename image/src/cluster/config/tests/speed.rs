//! Speed test: a release build checks a file of 1,000 nodes in under 200 ms; a debug build may take longer. The check
//! is one thread that never waits, so its processor time equals its duration on an idle machine.

use std::fmt::Write as _;
use std::fs;
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use trilith_config::cluster_file;

use super::folder;

const LIMIT: Duration = Duration::from_millis(if cfg!(debug_assertions) { 10_000 } else { 200 });

/// Returns the sample with bonds and VLANs, extended to 1,000 nodes.
fn thousand_nodes() -> String {
    let sample = fs::read_to_string(folder("valid").join("bonds.yaml")).unwrap();
    let (head, _) = sample.split_once("\nnodes:\n").unwrap();
    let head = head
        .replace(".0/24", ".0/20")
        .replace("10.20.1.", "10.20.16.")
        .replace("fd20::2", "fd20::f:2");
    let mut text = head.replace("10.20.2.", "10.20.32.") + "\nnodes:\n";
    for id in 1..=1000 {
        // .250 and .254 in the first 256 addresses are the floating address and the gateway.
        let number = if id % 256 > 249 { id + 2000 } else { id };
        let (high, low) = (number / 256, number % 256);
        write!(
            text,
            "  - id: {number}\n    name: node{number}\n    match: {{mac: [\"52:54:00:{high:02x}:{low:02x}:00\"]}}\n    \
             labels: {{rack: r{high}}}\n    links:\n      \
             port0: {{nic: {{mac: \"52:54:00:{high:02x}:{low:02x}:00\"}}}}\n      \
             port1: {{nic: {{mac: \"52:54:00:{high:02x}:{low:02x}:01\"}}}}\n"
        )
        .unwrap();
    }
    text
}

#[test]
fn a_thousand_nodes_are_checked_in_time() {
    let text = thousand_nodes();
    let best = (0..3).map(|_| time_of_one(&text)).min().unwrap();
    eprintln!("config: 1000 nodes, {} KiB, checked in {} ms", text.len() >> 10, best.as_millis());
    assert!(best < LIMIT, "{best:?} is over {LIMIT:?}");
}

/// Returns the processor time of this thread.
fn processor_time() -> Duration {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).unwrap().into()
}

fn time_of_one(text: &str) -> Duration {
    let start = processor_time();
    let checked = cluster_file::check(text);
    let took = processor_time().saturating_sub(start);
    assert_eq!(checked.problems, []);
    assert_eq!(checked.config.unwrap().nodes.len(), 1000);
    took
}

/// Each of 1,000 nodes has a problem, and all of them are reported within the same time limit.
#[test]
fn a_thousand_problems_are_reported_in_time() {
    let text =
        thousand_nodes().replace("rack: r", "rack: \"r ").replace("}\n    links", "\"}\n    links");
    let start = processor_time();
    let checked = cluster_file::check(&text);
    let took = processor_time().saturating_sub(start);
    assert_eq!(checked.problems.len(), 1000, "{:?}", checked.problems.first());
    eprintln!("config: 1000 problems told in {} ms", took.as_millis());
    assert!(took < LIMIT, "{took:?} is over {LIMIT:?}");
}
