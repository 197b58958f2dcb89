//! Reads the error counters of the memory (the kernel's EDAC) and the files of `trilith-bmc.service`, and lists all
//! components of the server.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::UNIX_EPOCH;

use serde::{Deserialize, Serialize};
use trilith_cluster::overview::float;
use trilith_node::diagnosis::hardware::{Component, Condition, FILE, bmc, condensed};

use super::samples::{Metric, Samples, entries, read};
use crate::files::{self, FAULTS};
use crate::monitor::{Monitor, now};

#[cfg(test)]
mod tests;

const HOUR: u64 = 3600;
/// The time for which an event or a corrected error counts.
const DAY: u64 = 24 * HOUR;
/// The corrected errors of a memory controller in a day from which they are a problem. Single ones are normal.
const CORRECTED: u64 = 10;
/// The seconds without an answer from which a BMC or its log is a problem. An update of its firmware takes minutes.
const SILENT: u64 = 900;
/// The number of known events from which those that have left the log are forgotten.
const REMEMBERED: usize = 4096;
/// The metric for each unit of ipmitool.
const UNITS: [(&str, Metric); 5] = [
    ("degrees C", ("bmc_celsius", "Temperature, from the BMC.")),
    ("RPM", ("bmc_rpm", "Speed of a fan, from the BMC.")),
    ("Watts", ("bmc_watts", "Power, from the BMC.")),
    ("Volts", ("bmc_volts", "Voltage, from the BMC.")),
    ("Amps", ("bmc_amperes", "Current, from the BMC.")),
];

/// The faults that were seen before. Times are seconds since 1970-01-01 UTC.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Faults {
    /// When each event was first seen, by its ID, because the clocks of BMCs are often wrong. Those of the first reading
    /// have no time. `None`: the log was never read.
    events: Option<BTreeMap<String, Option<u64>>>,
    /// For each memory controller: its last count of corrected errors, and the new ones by the start of each hour.
    corrected: BTreeMap<String, (u64, BTreeMap<u64, u64>)>,
}

pub(super) async fn measure(monitor: &Monitor, faults: &mut Faults) -> Samples {
    let (root, before, mut all) = (Path::new("/"), faults.clone(), Samples::default());
    let mut found = memory(root, &mut all, faults, now());
    found.extend(sensors(root, &mut all, now()));
    found.extend(events(root, &mut all, faults, now()));
    {
        let state = &mut *monitor.state();
        found.extend(state.raid.iter().cloned());
        found.extend(state.vitals.disks.iter().map(|(name, disk)| disk.component(name)));
        state.vitals.hardware = condensed(&found);
    }
    for it in &found {
        let metric = ("hardware_faults", "Components that have failed, or may fail soon.");
        all.add(metric, &[("kind", it.kind.as_str())], f64::from(it.condition.is_bad()));
    }
    if *faults != before {
        files::store(FAULTS, &*faults).await;
    }
    files::store(FILE, &found).await;
    all
}

fn count(path: impl AsRef<Path>) -> Option<u64> {
    read(path).parse().ok()
}

/// The memory controllers. Their counters begin at 0 with each boot.
fn memory(root: &Path, all: &mut Samples, faults: &mut Faults, now: u64) -> Vec<Component> {
    let mut found = Vec::new();
    for (name, folder) in entries(root.join("sys/devices/system/edac/mc")) {
        let counts = count(folder.join("ce_count")).zip(count(folder.join("ue_count")));
        let Some((corrected, uncorrected)) = counts else { continue };
        for (kind, errors) in [("corrected", corrected), ("uncorrected", uncorrected)] {
            let labels = [("controller", name.as_str()), ("kind", kind)];
            all.add(("memory_errors_total", "ECC errors of the memory."), &labels, float(errors));
        }
        let (last, hours) = faults.corrected.entry(name.clone()).or_default();
        let new = corrected.checked_sub(*last).unwrap_or(corrected);
        *last = corrected;
        if new > 0 {
            *hours.entry(now - now % HOUR).or_default() += new;
        }
        hours.retain(|hour, _| now.abs_diff(*hour) < DAY);
        let recent: u64 = hours.values().sum();
        let (condition, detail) = if uncorrected > 0 {
            let module = worst_module(&folder, "dimm_ue_count");
            (Condition::Failed, format!("{uncorrected} uncorrected errors{module}"))
        } else {
            let condition =
                if recent < CORRECTED { Condition::Healthy } else { Condition::Warning };
            let module = worst_module(&folder, "dimm_ce_count");
            (condition, format!("{recent} corrected errors in a day{module}"))
        };
        found.push(Component::new("memory", &name, condition, &detail));
    }
    found
}

/// Names the module with the highest count in this file, as the end of a sentence; empty if none has errors.
fn worst_module(controller: &Path, file: &str) -> String {
    let modules = entries(controller).into_values();
    let counted =
        modules.filter_map(|it| Some((count(it.join(file))?, read(it.join("dimm_label")))));
    let worst = counted.filter(|(errors, _)| *errors > 0).max();
    worst.map_or_default(|(_, label)| format!(", most in {label}"))
}

/// Reads an output of ipmitool. The names of sensors need not be UTF-8.
fn output(path: &Path) -> Option<String> {
    Some(String::from_utf8_lossy_owned(std::fs::read(path).ok()?))
}

/// The sensors of the BMC; none on a server without one.
fn sensors(root: &Path, all: &mut Samples, now: u64) -> Vec<Component> {
    let folder = root.join("run/trilith-bmc");
    let changed = |name: &str| {
        let time = folder.join(name).metadata().ok()?.modified().ok()?;
        Some(time.duration_since(UNIX_EPOCH).ok()?.as_secs())
    };
    let Some(last) = changed("sensors").or_else(|| changed("started")) else { return Vec::new() };
    let is_silent = now > last + SILENT;
    all.add(("bmc_up", "1 if the BMC answers its own server."), &[], f64::from(!is_silent));
    if is_silent {
        let detail = "does not answer: reset it, which leaves the server running";
        return vec![Component::new("BMC", "ipmi0", Condition::Warning, detail)];
    }
    let mut found = Vec::new();
    if let Some(since) = changed("unread") {
        let condition = if now > since + SILENT { Condition::Warning } else { Condition::Unknown };
        let detail = "cannot be read: reset the BMC, or run `ipmitool sel clear`";
        found.push(Component::new("BMC", "event log", condition, detail));
    }
    let text = output(&folder.join("sensors")).unwrap_or_default();
    for bmc::Sensor { component, value } in bmc::sensors(&text) {
        let labels = [("sensor", component.name.as_str())];
        let metric = ("bmc_sensor_healthy", "1 if a sensor of the BMC reports no fault.");
        all.add(metric, &labels, f64::from(!component.condition.is_bad()));
        for (unit, metric) in UNITS {
            all.add(metric, &labels, value.as_ref().filter(|it| it.1 == unit).map(|it| it.0));
        }
        found.push(component);
    }
    found
}

/// The faults that the BMC has logged in the last day, the newest first, and each of them once.
fn events(root: &Path, all: &mut Samples, faults: &mut Faults, now: u64) -> Vec<Component> {
    let folder = root.join("run/trilith-bmc");
    let Some(text) = output(&folder.join("events")) else { return Vec::new() };
    let logged = bmc::events(&text);
    let time = faults.events.is_some().then_some(now);
    let known = faults.events.get_or_insert_default();
    // An event that one reading lacks must not be new in the next one.
    if known.len() > REMEMBERED + logged.len() {
        known.retain(|id, _| logged.iter().any(|it| it.id == *id));
    }
    let mut found = Vec::new();
    for bmc::Event { id, component } in logged.into_iter().rev() {
        let seen = *known.entry(id).or_insert(time);
        if seen.is_some_and(|at| now.abs_diff(at) < DAY) && !found.contains(&component) {
            found.push(component);
        }
    }
    let metric = ("bmc_new_events", "Faults that the BMC has logged in the last day.");
    all.add(metric, &[], float(found.len() as u64));
    if bmc::is_full(&read(folder.join("log"))) {
        let detail = "is full, and may lose new events: run `ipmitool sel clear`";
        found.push(Component::new("BMC", "event log", Condition::Warning, detail));
    }
    found
}
