//! The CPU time that the VMs of a node get and wait for, from the metrics of its monitor. Amounts are in per cent of one CPU.
//!
//! The pressure of the VMs' slice would not tell which VM is worth moving.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::records::stored::vms::NOTABLE;
pub use crate::records::stored::vms::Usage;

/// The mean time between two samples.
const SPACING: Duration = Duration::from_mins(1);
/// The number of samples in an average, and for which VMs must have waited.
const SAMPLES: usize = 10;
/// The use of a node's CPUs, in per cent, below which waiting has other causes, such as the limit of a VM.
pub(super) const FULL: u64 = 80;

/// One counter of each VM: its value and the time of the measurement, in milliseconds.
type Counters = BTreeMap<String, (u64, u64)>;
/// The growth of one counter of each VM.
type Rates = BTreeMap<String, u64>;

/// The last samples of a node.
#[derive(Debug, Clone, Default)]
pub struct Meter {
    due: Duration,
    /// The time that VMs got, and the time that they waited.
    counters: (Counters, Counters),
    /// The same for each minute, the newest first.
    samples: VecDeque<(Rates, Rates)>,
    reported: Option<Usage>,
}

impl Meter {
    /// Returns the value for the node's report, which ignores small changes. `now`: a time of a monotonic clock. `cpus`: the
    /// number of CPUs for VMs. `read` returns the metrics, and is called once a minute.
    pub fn look(
        &mut self,
        now: Duration,
        cpus: usize,
        read: impl FnOnce() -> String,
    ) -> Option<Usage> {
        if now >= self.due {
            self.due = (self.due + SPACING).max(now + SPACING / 2);
            self.add(&read());
            let cpus = cpus as u64;
            let old = self.reported.take();
            self.reported = self
                .usage(cpus)
                .map(|new| old.filter(|it| it.resembles(&new, cpus)).unwrap_or(new));
        }
        self.reported.clone()
    }

    fn add(&mut self, metrics: &str) {
        let used = counters(metrics, "trilith_vm_cpu_seconds_total{");
        let waited = counters(metrics, "trilith_vm_cpu_waiting_seconds_total{");
        self.samples.push_front((rates(&self.counters.0, &used), rates(&self.counters.1, &waited)));
        self.samples.truncate(SAMPLES);
        self.counters = (used, waited);
    }

    fn usage(&self, cpus: u64) -> Option<Usage> {
        let (present, _) = self.samples.front().filter(|it| !it.0.is_empty())?;
        let is_short = |(used, waited): &(Rates, Rates)| {
            let used: u64 = used.values().sum();
            used >= FULL * cpus && waited.values().sum::<u64>() >= used / 10
        };
        let lasts = self.samples.len() == SAMPLES && self.samples.iter().all(is_short);
        let mut usage = Usage::default();
        for name in present.keys() {
            let used = mean(self.samples.iter().filter_map(|it| it.0.get(name)));
            let demand = used + mean(self.samples.iter().filter_map(|it| it.1.get(name)));
            usage.used += used;
            if lasts && demand >= NOTABLE {
                usage.waiting.insert(name.clone(), demand);
            }
        }
        Some(usage)
    }
}

/// Parses lines like `PREFIXnode="hv1",vm="web1"} 12.5 1700000000000`.
fn counters(metrics: &str, prefix: &str) -> Counters {
    let parse = |line: &str| {
        let (_, rest) = line.strip_prefix(prefix)?.split_once(",vm=\"")?;
        let (name, rest) = rest.rsplit_once("\"} ")?;
        let (seconds, time) = rest.split_once(' ')?;
        let value = Duration::try_from_secs_f64(seconds.parse().ok()?).ok()?;
        Some((name.to_owned(), (u64::try_from(value.as_millis()).ok()?, time.parse::<u64>().ok()?)))
    };
    metrics.lines().filter_map(parse).collect()
}

/// A VM has no rate if it is new, has restarted, or was not measured again.
fn rates(old: &Counters, new: &Counters) -> Rates {
    let known = new.iter().filter_map(|(name, (value, time))| {
        let (former, since) = old.get(name)?;
        let growth = value.checked_sub(*former)?.checked_mul(100)?;
        Some((name.clone(), growth.checked_div(time.checked_sub(*since)?)?))
    });
    known.collect()
}

fn mean<'a>(values: impl Iterator<Item = &'a u64>) -> u64 {
    let (sum, count) = values.fold((0_u64, 0_u64), |(sum, count), it| (sum + it, count + 1));
    sum.checked_div(count).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The reports of a node with one CPU, whose VM wants so many seconds in each minute.
    fn reports(meter: &mut Meter, demands: &[u64]) -> Vec<Option<Usage>> {
        let (mut used, mut waited, mut all) = (0, 0, Vec::new());
        for (minute, demand) in (0_u64..).zip(demands.iter().copied()) {
            used += demand.min(60);
            waited += demand.saturating_sub(60);
            let (labels, time) = ("{node=\"n1\",vm=\"db\"}", minute * 60_000);
            let text = format!(
                "trilith_vm_cpu_seconds_total{labels} {used}.5 {time}\n\
                 trilith_vm_cpu_waiting_seconds_total{labels} {waited} {time}\n"
            );
            all.push(meter.look(Duration::from_mins(minute), 1, || text));
        }
        all
    }

    #[test]
    fn waiting_counts_after_ten_minutes_and_not_without_measurements() {
        let mut meter = Meter::default();
        let all = reports(&mut meter, &[90; 11]);
        assert_eq!(all[9], Some(Usage { used: 100, ..Usage::default() }));
        assert_eq!(all[10], Some(Usage { used: 100, waiting: [("db".to_owned(), 150)].into() }));
        assert!(rates(&meter.counters.0, &meter.counters.0).is_empty(), "the monitor hangs");
        assert_eq!(meter.look(Duration::from_mins(11), 1, String::new), None);
    }

    #[test]
    fn late_looks_do_not_stretch_the_ten_minutes() {
        let mut meter = Meter::default();
        for second in (0..600).step_by(29) {
            meter.look(Duration::from_secs(second), 1, String::new);
        }
        assert_eq!(meter.samples.len(), SAMPLES);
    }

    proptest! {
        #[test]
        fn small_changes_leave_the_report_alone(demands in prop::collection::vec(28_u64..33, 20)) {
            let mut all = reports(&mut Meter::default(), &demands);
            all.dedup();
            prop_assert_eq!(all.len(), 2);
        }

        #[test]
        fn bursts_are_no_waiting(mut demands in prop::collection::vec(0_u64..600, 30)) {
            for demand in demands.iter_mut().step_by(SAMPLES) {
                *demand = 40;
            }
            let all = reports(&mut Meter::default(), &demands);
            prop_assert!(all.iter().flatten().all(|it| it.waiting.is_empty()));
        }
    }
}
