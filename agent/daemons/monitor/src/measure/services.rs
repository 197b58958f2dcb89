//! Measures the daemons by their control groups, and finds those that hang.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use trilith_node::services::owned::UNITS;

use super::guests::is_frozen;
use super::samples::{Samples, entries, field, read};

/// The daemons besides the single units of the agent.
const FURTHER: [&str; 6] =
    ["trilithd", "trilith-responder", "virtlogd", "ceph-mon", "ceph-mgr", "ceph-osd"];
/// The daemons of which only crashes count. They may wait for a busy disk for long, which would look like a hang.
const PATIENT: [&str; 3] = ["trilith-clock", "trilith-mirror", "trilith-update"];
/// Units, each with a daemon that it starts.
const WANTED: [(&str, &str); 1] = [("trilith-network", "trilith-responder")];

/// The name of a unit without its type; `None`: it is none of the node's daemons.
fn name(unit: &str) -> Option<&str> {
    let name = unit.strip_suffix(".service")?;
    (UNITS.iter().any(|it| it.as_str() == unit) || FURTHER.contains(&name.split('@').next()?))
        .then_some(name)
}

/// The name of a unit without its type; `None`: its crash is not reported.
pub(crate) fn name_for_crash(unit: &str) -> Option<&str> {
    name(unit).or_else(|| unit.strip_suffix(".service").filter(|it| PATIENT.contains(it)))
}

/// Returns the daemons whose main process is stopped, frozen, or blocked in the kernel without any progress since the last call.
/// `blocked`: the ID and the CPU time of each blocked process.
pub(super) fn measure(
    root: &Path,
    all: &mut Samples,
    blocked: &mut BTreeSet<String>,
) -> BTreeSet<String> {
    let (before, mut hung) = (std::mem::take(blocked), BTreeSet::new());
    for (unit, group) in groups(&root.join("sys/fs/cgroup")) {
        let (labels, time) =
            ([("unit", unit.as_str())], field(&read(group.join("cpu.stat")), "usage_usec"));
        all.add(
            ("service_cpu_seconds_total", "CPU time of a daemon."),
            &labels,
            time.map(|it| it / 1e6),
        );
        hung.extend(is_frozen(&group).then(|| unit.clone()));
        for id in read(group.join("cgroup.procs")).lines() {
            let memory = field(&read(root.join(format!("proc/{id}/status"))), "RssAnon")
                .map(|it| it * 1024.0);
            all.add(
                ("service_memory_bytes", "Memory of a daemon, without cached files."),
                &labels,
                memory,
            );
            // The fields after the name are the state and the parent (proc_pid_stat(5)).
            let (stat, mark) =
                (read(root.join(format!("proc/{id}/stat"))), format!("{id} {time:?}"));
            let is = |state: &str| {
                stat.rsplit_once(") ")
                    .is_some_and(|(_, rest)| rest.starts_with(&format!("{state} 1 ")))
            };
            hung.extend((is("T") || (is("D") && before.contains(&mark))).then(|| unit.clone()));
            blocked.extend(is("D").then_some(mark));
        }
    }
    hung
}

/// The daemons that do not run, although the unit that starts them does. The agent only watches its own units.
pub(super) fn stopped(root: &Path) -> BTreeSet<String> {
    let all = groups(&root.join("sys/fs/cgroup"));
    let runs = |unit: &str| all.iter().any(|(name, _)| name == unit);
    let lacking = WANTED.into_iter().filter(|(by, unit)| runs(by) && !runs(unit));
    lacking.map(|(_, unit)| unit.to_owned()).collect()
}

fn groups(folder: &Path) -> Vec<(String, PathBuf)> {
    let below = |(entry, path): (String, PathBuf)| match name(&entry) {
        Some(name) => vec![(name.to_owned(), path)],
        None if path.extension().is_some_and(|it| it == "slice") => groups(&path),
        None => Vec::new(),
    };
    entries(folder).into_iter().flat_map(below).collect()
}
