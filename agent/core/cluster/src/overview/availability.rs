//! The problems of high availability that people should know before a node fails.

use std::collections::BTreeSet;

use trilith_types::names::NodeName;
use trilith_types::problem::Urgency;

use super::{Answers, Asked};
use crate::problems::{Attention, Cause};
use crate::shutdown::site::Phase;
use crate::shutdown::ups::Supply;

pub(super) fn problems(answers: &Answers) -> Vec<Attention> {
    let Some(state) = &answers.availability else { return Vec::new() };
    let problem = |id, urgency, nodes: &[NodeName], text: String, command: &str| {
        Attention::new(
            id,
            urgency,
            Cause::Availability,
            text,
            answers.command(&format!("cluster {command}")),
        )
        .on(nodes)
    };
    let mut all = Vec::new();
    all.extend(state.hold.iter().map(|hold| {
        let minutes = hold.until.saturating_sub(answers.now).div_ceil(60);
        let text = format!(
            "no node is fenced for {minutes} min more, because of a hold by {}",
            hold.creator
        );
        Attention { expected: true, ..problem("hold", Urgency::Risk, &[], text, "hold --end") }
    }));
    all.extend(state.shutdown.iter().map(|it| {
        let urgency = if it.phase == Phase::Return { Urgency::Risk } else { Urgency::Outage };
        let problem = problem("shutdown", urgency, &[], it.text(), "availability");
        // The wait for the battery follows the power-on, and can take hours.
        Attention { expected: it.creator.is_some() && it.phase != Phase::Charging, ..problem }
    }));
    all.extend(state.ups.iter().filter(|it| it.supply != Supply::Mains).map(|it| {
        let urgency = if it.supply.has_failed() { Urgency::Risk } else { Urgency::Later };
        problem("UPS", urgency, &[], format!("the UPS {}", it.text()), "availability")
    }));
    if let Some(text) = state.without_fencing() {
        let others = state.fencing_off.as_deref().unwrap_or_default();
        let urgency = if others.is_empty() { Urgency::Later } else { Urgency::Risk };
        let problem = problem("fencing", urgency, &[], text, "availability");
        all.push(Attention { expected: others.is_empty(), ..problem });
    } else if !state.unprotected.is_empty() && can_protect_all(answers) {
        let names: Vec<&str> = state.unprotected.iter().map(NodeName::as_str).collect();
        let text = format!(
            "{} could not be fenced: VMs there would not start elsewhere",
            names.join(", ")
        );
        all.push(problem("fencing", Urgency::Risk, &state.unprotected, text, "availability"));
    }
    all.extend(state.bmcs.iter().map(|(node, why)| {
        let text = format!("{node} has a problem with its power switch: {why}");
        problem("power switch", Urgency::Later, std::slice::from_ref(node), text, "availability")
    }));
    all
}

/// Marks the problems of VMs as expected while a shutdown of the cluster keeps them off. After a power failure, the shutdown itself
/// is the alert.
pub(super) fn expect_stopped_vms(answers: &Answers, all: &mut [Attention]) {
    for problem in all.iter_mut().filter(|it| it.cause == Cause::Vm) {
        problem.expected |= answers.is_closed();
    }
}

impl Answers {
    /// Whether a shutdown of the cluster keeps all VMs from starting.
    pub(super) fn is_closed(&self) -> bool {
        let shutdown = self.availability.as_ref().and_then(|it| it.shutdown.as_ref());
        shutdown.is_some_and(|it| it.phase != Phase::Return)
    }
}

impl Attention {
    /// Whether it only shows a lasting choice of the operator, which is no failure for a script: fencing is turned off.
    pub fn is_chosen(&self) -> bool {
        self.expected && self.urgency == Urgency::Later && self.id == "fencing"
    }
}

/// Whether there are several coordinators, and all nodes answer and run one release. Otherwise the reason is known.
fn can_protect_all(answers: &Answers) -> bool {
    let nodes = || answers.nodes.values();
    let releases: BTreeSet<_> = nodes().map(Asked::status).map(|it| Some(&it?.version)).collect();
    nodes().filter(|node| node.coordinator).count() > 1 && releases.len() == 1
}

#[cfg(test)]
mod tests {
    use super::super::tests::answers;
    use super::super::{Workload, overview};
    use super::*;
    use crate::fencing::Availability;
    use crate::shutdown::site::Progress;

    /// The IDs of the problems that raise alerts during a shutdown in which two VMs are off.
    fn alerts(creator: Option<&str>, phase: Phase) -> Vec<String> {
        let mut answers = answers("nodes: 3");
        let down = ["db", "web"].map(|name| (name.to_owned(), (None, "it waits".to_owned())));
        answers.observed.workload = Some(Workload { down: down.into(), ..Workload::default() });
        let (creator, stopping, missing) = (creator.map(str::to_owned), Vec::new(), Vec::new());
        let shutdown = Some(Progress { creator, phase, running: 1, stopping, missing });
        answers.availability = Some(Availability { shutdown, ..Availability::default() });
        overview(&answers).attention.into_iter().filter(|it| !it.expected).map(|it| it.id).collect()
    }

    #[test]
    fn vms_that_a_shutdown_of_the_cluster_keeps_off_raise_no_alerts() {
        assert_eq!(alerts(Some("alice"), Phase::Vms), [""; 0]);
        assert_eq!(alerts(None, Phase::Vms), ["shutdown"]);
        assert_eq!(alerts(Some("alice"), Phase::Charging), ["shutdown"]);
        assert_eq!(alerts(Some("alice"), Phase::Return), ["vm-db", "vm-web"]);
    }
}
