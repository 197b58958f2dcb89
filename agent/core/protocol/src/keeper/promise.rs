//! Decides the orders of a keeper for a time without a lease, and the report about them.
//!
//! A fence relies on the last report of a silent node. So a node promises more only after its
//! keeper does it, and its keeper does less only after the smaller promise is on record.

use trilith_config::cluster_file::availability::Policy;
use trilith_types::names::Period;

use super::guard::SHORTEST;
use super::{Lease, Millis, Status};

/// The facts from which the orders and the report of a node follow.
#[derive(Debug, Clone, Copy, Default)]
pub struct Promise<'a> {
    /// The settings in the node's cluster file.
    pub policy: Policy,
    /// Whether there is a hold.
    pub is_held: bool,
    /// Whether the node has a fence, which may rely on an earlier report.
    pub is_fenced: bool,
    /// The node's own report, as it is on record.
    pub recorded: Option<&'a Status>,
}

impl Promise<'_> {
    /// Whether the VMs need a lease. `fencing_off_by_node`: [`Status::fencing_off`] of each node
    /// that has ever reported.
    pub fn needs_lease(&self, fencing_off_by_node: impl IntoIterator<Item = bool>) -> bool {
        let is_off_on_record = self.recorded.is_some_and(|status| status.fencing_off);
        let has_withdrawn = !self.policy.fencing && is_off_on_record;
        self.is_fenced || !has_withdrawn || fencing_off_by_node.into_iter().any(|is_off| !is_off)
    }

    /// The value of [`super::Orders::guard`]: the shortest time on which a fence may rely.
    pub fn guard(&self) -> Option<Millis> {
        let promised = self.recorded.and_then(|status| status.guard);
        let while_fenced = self.is_fenced.then_some(SHORTEST);
        [self.configured_guard(), promised, while_fenced].into_iter().flatten().min()
    }

    /// The status for the next report, from the status of the keeper. It has the longer of the
    /// configured guard time and the one in force, so that it never promises too much.
    pub fn report(&self, keeper: Status, has_watchdog: bool) -> Status {
        let guard_times = self.configured_guard().zip(keeper.guard).filter(|_| has_watchdog);
        let guard = guard_times.map(|(configured, in_force)| configured.max(in_force));
        Status {
            protects: keeper.protects && self.policy.fencing,
            fencing_off: !self.policy.fencing,
            watchdog: guard == Some(SHORTEST),
            guard,
            ..keeper
        }
    }

    /// The guard time that follows from the cluster file; `None`: no fence can begin.
    fn configured_guard(&self) -> Option<Millis> {
        (self.policy.fencing && !self.is_held).then(|| SHORTEST + delay(self.policy.fence_after))
    }
}

/// The part of a configured period that is left when the coordinators report a node as silent. The
/// period counts from the last contact with the node.
pub fn delay(period: Period) -> Millis {
    (period.as_duration().as_secs() * 1000).saturating_sub(Lease::Node.binds())
}

#[cfg(test)]
mod tests {
    use super::*;
    use trilith_types::names::Period;

    /// The default, the shortest delay, a hold, and no fencing.
    fn modes() -> [Promise<'static>; 4] {
        let usual = Promise::default();
        [
            usual,
            Promise { policy: Policy { fence_after: Period::seconds(5), ..usual.policy }, ..usual },
            Promise { is_held: true, ..usual },
            Promise { policy: Policy { fencing: false, ..usual.policy }, ..usual },
        ]
    }

    /// Lets the keeper obey, or writes the report.
    fn step(mode: Promise<'_>, obeys: bool, (keeper, record): &mut (Status, Status)) {
        let promise = Promise { recorded: Some(record), ..mode };
        if obeys {
            (keeper.protects, keeper.guard) = (promise.needs_lease([true]), promise.guard());
        } else {
            *record = promise.report(keeper.clone(), true);
        }
    }

    #[test]
    fn record_never_promises_more_than_the_keeper_does() {
        for choices in 0..8_usize.pow(6) {
            let mut state = Default::default();
            for choice in (0..6).map(|at| (choices >> (3 * at)) % 8) {
                step(modes()[choice / 2], choice % 2 == 1, &mut state);
                let (keeper, record) = &state;
                assert!(keeper.protects || !record.protects, "{choices:o}");
                assert!(
                    keeper.guard.unwrap_or(Millis::MAX) <= record.guard.unwrap_or(Millis::MAX),
                    "{choices:o}"
                );
            }
        }
    }

    #[test]
    fn each_mode_comes_into_force() {
        let expected = [(true, Some(65_000)), (true, Some(10_000)), (true, None), (false, None)];
        let mut state = Default::default();
        for (mode, expected) in modes().into_iter().zip(expected).cycle().take(5) {
            for obeys in [true, false, true] {
                step(mode, obeys, &mut state);
            }
            assert_eq!([&state.0, &state.1].map(|it| (it.protects, it.guard)), [expected; 2]);
            assert_eq!(state.1.watchdog, expected.1 == Some(10_000));
        }
    }

    #[test]
    fn leases_stay_until_all_nodes_agree_and_on_a_fenced_node() {
        let record = Status { fencing_off: true, ..Status::default() };
        let off = Promise { recorded: Some(&record), ..modes()[3] };
        assert!(!off.needs_lease([true, true]) && off.needs_lease([true, false]));
        let fenced = Promise { is_fenced: true, ..off };
        assert!(fenced.needs_lease([true]) && fenced.guard() == Some(SHORTEST));
    }
}
