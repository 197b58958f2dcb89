//! Parses the sensors and the event log of a BMC, as `ipmitool` prints them.

use super::{Component, Condition};

/// Parts of ipmitool's names for the states and events that mean a failure, in lower case.
const FAILURES: [&str; 24] = [
    "ac lost",
    "ac out-of-range",
    "bus fatal",
    "critical overtemperature",
    "drive fault",
    "failure detected",
    "hardware failure",
    "ierr",
    "in critical array",
    "in failed array",
    "lower critical",
    "memory device disabled",
    "non-recoverable going",
    "non-redundant",
    "pci perr",
    "pci serr",
    "power control failure",
    "redundancy lost",
    "scrub failed",
    "thermal trip",
    "to critical",
    "to non-recoverable",
    "uncorrectable",
    "upper critical",
];

/// The same for those that announce a failure.
const WARNINGS: [&str; 9] = [
    "config error",
    "configuration error",
    "ecc logging limit reached",
    "memory error logging disabled",
    "non-critical going",
    "predictive failure",
    "redundancy degraded",
    "to degraded",
    "to non-critical",
];

/// The entity of the BIOS. Its sensors only name events, and Dell's have arbitrary states.
const BIOS: &str = "34";

/// A sensor that has a reading.
#[derive(Debug, Clone, PartialEq)]
pub struct Sensor {
    /// Its name and condition. The name ends with the sensor's number, because names repeat.
    pub component: Component,
    /// Its value with the unit, such as `degrees C`; `None`: it has only states.
    pub value: Option<(f64, String)>,
}

/// An entry of the event log that reports a fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// Its number and time. The numbers alone repeat after the log is cleared.
    pub id: String,
    /// Its sensor and fault.
    pub component: Component,
}

fn condition(state: &str) -> Condition {
    let state = state.trim().to_lowercase();
    let has = |parts: &[&str]| parts.iter().any(|part| state.contains(part));
    // `Failed` and `Low` are the states of batteries. A vendor's details can follow in brackets.
    let name = state.split(" (").next();
    if name == Some("failed") || has(&FAILURES) {
        Condition::Failed
    } else if name == Some("low") || (has(&WARNINGS) && !state.ends_with("deasserted")) {
        Condition::Warning
    } else {
        Condition::Healthy
    }
}

fn columns(line: &str) -> Vec<&str> {
    line.split('|').map(str::trim).collect()
}

/// Parses `ipmitool sdr elist`. Sensors without a reading, such as those of empty bays, are left out.
pub fn sensors(text: &str) -> Vec<Sensor> {
    text.lines().filter_map(sensor).collect()
}

fn sensor(line: &str) -> Option<Sensor> {
    let [name, number, status, entity, reading] = columns(line)[..] else { return None };
    let entity = entity.split('.').next()?;
    let state = match status {
        "ok" if entity == BIOS => return None,
        "ok" => reading.split(',').map(condition).min()?,
        "nc" | "lnc" | "unc" => Condition::Warning,
        "cr" | "lcr" | "ucr" | "nr" | "lnr" | "unr" => Condition::Failed,
        _ => return None,
    };
    let value = reading.split(',').next()?.split_once(' ');
    let value = value.and_then(|(value, unit)| Some((value.parse::<f64>().ok()?, unit.to_owned())));
    // The entities are those of IPMI 2.0, table 43-13.
    let kind = match (value.as_ref().map(|it| it.1.as_str()), entity) {
        (Some("degrees C"), _) => "temperature",
        (Some("RPM"), _) | (_, "29" | "30") => "fan",
        (Some("Watts" | "Volts" | "Amps"), _) | (_, "10" | "19" | "20" | "21") => "power",
        _ => "sensor",
    };
    let limit = if status == "ok" { "" } else { ", beyond its limit" };
    let (name, detail) = (format!("{name} ({number})"), format!("{reading}{limit}"));
    Some(Sensor { component: Component::new(kind, &name, state, &detail), value })
}

/// Parses `ipmitool sel elist`, and returns the faults, the oldest first.
pub fn events(text: &str) -> Vec<Event> {
    let event = |line: &str| {
        let [number, date, time, sensor, fault, "Asserted", ..] = columns(line)[..] else {
            return None;
        };
        let component = Component::new("event", sensor, condition(fault), fault);
        component
            .condition
            .is_bad()
            .then(|| Event { id: format!("{number} {date} {time}"), component })
    };
    text.lines().filter_map(event).collect()
}

/// Whether `ipmitool sel info` shows a log without room for another entry, which has 16 bytes. A BMC that has neither
/// entries nor room has no log.
pub fn is_full(info: &str) -> bool {
    let number = |key: &str| {
        let (_, value) = info.lines().find_map(|line| line.strip_prefix(key)?.split_once(':'))?;
        value.split_whitespace().next()?.parse::<u32>().ok()
    };
    number("Entries").zip(number("Free Space")).is_some_and(|(used, free)| used > 0 && free < 16)
}
