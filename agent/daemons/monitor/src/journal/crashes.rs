//! Tells the crash of a daemon from its other ends, by systemd's messages.
//!
//! A signal is always a crash. An exit code is one only for a daemon that was at work, as after a panic or with a full Java heap.
//! The agent reports a daemon that cannot start, with a better reason, and some daemons end a requested stop with an exit code.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Line;

// The IDs of the messages, from `sd-messages.h`.
const STARTING: &str = "7d4958e842da4a758f6c1cdc7b36dcc5";
const STARTED: &str = "39f53479d3a045ac8e11786248231fbf";
const STOPPING: &str = "de5b426a63be47a7b6ac3eaac82e2f6f";
const FAILED: &str = "d9b373ed55a64feb8242e02dbe79a49c";

/// Until this time after its start, an exit of a daemon is a start that has failed.
const START: Duration = Duration::from_mins(1);

/// A start is over after this time. systemd's message about its end is lost if journald restarts at that moment.
const UNCONFIRMED: Duration = Duration::from_hours(1);

/// The arguments of journalctl that select these messages.
pub(super) fn filter() -> String {
    let messages = [STARTING, STARTED, STOPPING, FAILED].map(|id| format!("MESSAGE_ID={id}"));
    format!("--boot _PID=1 {}", messages.join(" "))
}

/// The time since the boot from which each unit is at work. The start of a missing unit is older than the journal.
#[derive(Default)]
pub(super) struct Units(BTreeMap<String, Duration>);

impl Units {
    /// Notes the next message about a unit, and returns whether it reports a crash.
    pub(super) fn has_crashed(&mut self, unit: &str, line: &Line) -> bool {
        let now = Duration::from_micros(line.micros_since_boot.parse().unwrap_or_default());
        let from = match line.message.as_str() {
            STARTED => now + START,
            STARTING => now + UNCONFIRMED,
            _ => Duration::MAX,
        };
        let was_at_work = self.0.insert(unit.to_owned(), from).is_none_or(|from| now >= from);
        match line.result.as_str() {
            "signal" | "core-dump" | "watchdog" | "oom-kill" => true,
            // Ceph's daemons crash by a signal. Without monitors, they wait for five minutes and then exit.
            "exit-code" => was_at_work && !unit.starts_with("ceph-"),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn crashes(messages: &[(u64, &str, &str)]) -> Vec<u64> {
        crashes_of("zookeeper", messages)
    }

    /// The seconds at which these messages report a crash.
    fn crashes_of(unit: &str, messages: &[(u64, &str, &str)]) -> Vec<u64> {
        let mut units = Units::default();
        let crashes = messages.iter().filter(|(second, id, result)| {
            let line = json!({
                "__CURSOR": "", "__REALTIME_TIMESTAMP": "0", "UNIT": unit,
                "__MONOTONIC_TIMESTAMP": format!("{second}000000"), "MESSAGE_ID": id, "UNIT_RESULT": result,
            });
            units.has_crashed(unit, &serde_json::from_value(line).unwrap())
        });
        crashes.map(|it| it.0).collect()
    }

    #[test]
    fn an_exit_code_is_a_crash_of_a_daemon_that_was_at_work() {
        assert_eq!(crashes(&[(5, STARTED, ""), (65, FAILED, "exit-code")]), [65]);
        assert_eq!(crashes(&[(9, FAILED, "exit-code")]), [9], "the journal has lost the start");
        assert_eq!(crashes(&[(5, STARTING, ""), (9000, FAILED, "exit-code")]), [9000]);
    }

    #[test]
    fn an_exit_code_during_a_start_or_a_stop_is_no_crash() {
        let exit = (200, FAILED, "exit-code");
        assert_eq!(crashes(&[(150, STARTED, ""), exit]), [0; 0]);
        assert_eq!(crashes(&[(5, STARTING, ""), exit]), [0; 0]);
        assert_eq!(crashes(&[(5, STARTED, ""), (190, STOPPING, ""), exit]), [0; 0]);
        assert_eq!(crashes(&[(5, STARTED, ""), (99, FAILED, "exit-code"), exit]), [99]);
    }

    #[test]
    fn an_osd_that_has_waited_for_monitors_has_not_crashed() {
        let messages = [(5, STARTED, ""), (305, FAILED, "exit-code"), (900, FAILED, "core-dump")];
        assert_eq!(crashes_of("ceph-osd@1", &messages), [900]);
    }

    #[test]
    fn a_signal_is_always_a_crash() {
        assert_eq!(crashes(&[(5, STARTED, ""), (6, FAILED, "signal")]), [6]);
        assert_eq!(crashes(&[(5, STOPPING, ""), (6, FAILED, "core-dump")]), [6]);
        assert_eq!(crashes(&[(5, STOPPING, ""), (99, FAILED, "timeout")]), [0; 0]);
    }
}
