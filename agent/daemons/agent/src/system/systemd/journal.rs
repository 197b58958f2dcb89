//! Reads the last log lines of a unit with problems, through `journalctl`: the journal's library would make every agent
//! larger. Only for such units, because each call starts a process.

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use nix::time::{ClockId, clock_gettime};
use serde::Deserialize;
use tokio::time::timeout;
use trilith_node::services::{Unit, UnitName};

use crate::system::exec;

/// The number of lines.
const LINES: &str = "--lines=5";
/// Earlier boots explain nothing, and may have run another release.
const BOOT: &str = "--boot=0";
/// The maximum length of a line, in characters.
const LONGEST: usize = 200;

/// The time for the journal in one observation. It only explains problems, so a slow disk must not keep the agent from
/// seeing and starting services.
const LIMIT: Duration = Duration::from_secs(10);
/// The number of units whose journal is read at once.
const AT_ONCE: usize = 4;

/// The message of systemd that it will restart a unit (`SD_MESSAGE_UNIT_RESTART_SCHEDULED`, sd-messages(3)).
const RESTART_SCHEDULED: &str = "MESSAGE_ID=5eb03494b6584870a536b337290809b3";

/// Completes the services that have problems with `read`, as many as is possible within [`LIMIT`].
pub(super) async fn explain(
    units: &mut BTreeMap<UnitName, Unit>,
    read: impl AsyncFn(&UnitName, &mut Unit),
) {
    let troubled = units.iter_mut().filter(|(name, unit)| {
        let is_service = unit.load == "loaded" && name.kind() == "service";
        is_service && (unit.is_restarted_often() || unit.is_troubled())
    });
    let mut troubled: Vec<_> = troubled.collect();
    // Until the journal tells, the restarts count as far apart, so that the unit is not forgiven too early.
    for (_, unit) in &mut troubled {
        unit.apart = u64::MAX;
    }
    let reads =
        stream::iter(troubled).for_each_concurrent(AT_ONCE, |(name, unit)| read(name, unit));
    // The others are reported without what the journal knows.
    let _ = timeout(LIMIT, reads).await;
}

/// Adds the times of the unit's restarts, and its last lines.
pub(super) async fn read(name: &UnitName, unit: &mut Unit) {
    let entries = restarts(name, unit.restarts).await;
    note_restarts(unit, entries.as_deref());
    if unit.is_troubled() {
        unit.lines = last_lines(name).await;
    }
}

/// Adds the times of the unit's restarts from its `entries`. A journal that cannot be read changes nothing.
fn note_restarts(unit: &mut Unit, entries: Option<&str>) {
    if let Some(entries) = entries {
        unit.since = earliest(entries);
        unit.apart = apart(unit);
    }
}

/// The mean time between the restarts of a unit that runs, in seconds.
fn apart(unit: &Unit) -> u64 {
    let now = clock_gettime(ClockId::CLOCK_REALTIME).map_or(0, |now| now.tv_sec());
    let now = u64::try_from(now).unwrap_or(0);
    let since = unit.since.unwrap_or(now);
    now.saturating_sub(since).saturating_sub(unit.runs_for) / u64::from(unit.restarts.max(1))
}

/// The last lines that the unit wrote. If the journal cannot be read, the error takes their place.
async fn last_lines(unit: &UnitName) -> Vec<String> {
    let own = format!("_SYSTEMD_UNIT={unit}");
    let said = exec::run("journalctl", &[BOOT, "--quiet", "--output=cat", LINES, &own]).await;
    match said {
        Ok(text) => lines(&text),
        Err(error) => vec![error.to_string()],
    }
}

fn lines(text: &str) -> Vec<String> {
    let line = |line: &str| line.chars().filter(|c| !c.is_control()).take(LONGEST).collect();
    text.lines().filter(|line| !line.trim().is_empty()).map(line).collect()
}

/// The entries about the first restarts in systemd's restart counter; `None` if the journal cannot be read. systemd drops its
/// messages while the journal does not read them, as during a restart of journald. Then the second or third restart counts.
async fn restarts(unit: &UnitName, count: u32) -> Option<String> {
    if count == 0 {
        return Some(String::new());
    }
    let about = format!("UNIT={unit}");
    let options = ["--quiet", "--output=json", "--lines=3", "--reverse", RESTART_SCHEDULED, &about];
    let args = [&options[..], &[BOOT, "N_RESTARTS=1", "N_RESTARTS=2", "N_RESTARTS=3"]].concat();
    exec::answer("journalctl", &args).await.ok()
}

#[derive(Deserialize)]
struct Entry {
    /// Microseconds since 1970-01-01 UTC.
    #[serde(rename = "__REALTIME_TIMESTAMP")]
    time: String,
    /// The value of the restart counter.
    #[serde(rename = "N_RESTARTS")]
    restarts: String,
}

/// The time of the earliest restart since the last reset of the counter. `entries`: one in each line, the newest first.
fn earliest(entries: &str) -> Option<u64> {
    let entries = entries.lines().map_while(|line| {
        let entry: Entry = serde_json::from_str(line).ok()?;
        Some((entry.restarts.parse::<u32>().ok()?, entry.time.parse::<u64>().ok()?))
    });
    let mut later = u32::MAX;
    let series =
        entries.take_while(|(restarts, _)| *restarts < mem::replace(&mut later, *restarts));
    series.last().map(|(_, time)| time / 1_000_000)
}

#[cfg(test)]
mod tests {
    use trilith_types::yaml;

    use super::*;

    #[test]
    fn lines_are_short_and_without_control_characters() {
        let long = "x".repeat(999);
        let said = lines(&format!("one\n\n\u{1b}[31mred\u{1b}[0m\t\n{long}\n"));
        assert_eq!(said, ["one", "[31mred[0m", &long[..LONGEST]]);
    }

    #[test]
    fn a_journal_that_cannot_be_read_does_not_end_the_flapping_of_a_unit() {
        let flaps = |entries| {
            let unit =
                "{load: loaded, active: active, job: false, result: '', runs_for: 90, restarts: 5}";
            let mut unit = Unit { apart: u64::MAX, ..yaml::from_str(unit).unwrap() };
            note_restarts(&mut unit, entries);
            unit.is_troubled()
        };
        assert!(flaps(None));
        assert!(!flaps(Some("")));
    }

    #[test]
    fn the_first_restart_is_the_earliest_one_that_the_journal_has_since_a_reset() {
        let first = |entries: &[(u32, u64)]| {
            let line = |(restarts, second): &(u32, u64)| {
                let time = format!("{second}123456");
                serde_json::json!({"__REALTIME_TIMESTAMP": time, "N_RESTARTS": restarts.to_string()})
            };
            earliest(&entries.iter().map(|it| line(it).to_string()).collect::<Vec<_>>().join("\n"))
        };
        assert_eq!(first(&[(3, 30), (2, 20), (1, 10)]), Some(10));
        assert_eq!(first(&[(3, 30), (2, 20)]), Some(20), "the first message is lost");
        assert_eq!(first(&[(1, 30), (2, 20), (1, 10)]), Some(30), "the counter was reset");
        assert_eq!(first(&[]), None);
    }
}
