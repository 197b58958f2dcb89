//! Makes the report of this node from its own state.

use trilith_lifecycle::{update, versions};
use trilith_protocol::drain::{self, Move};
use trilith_types::names::{BadValue, NodeName, RootHash};
use trilith_types::problem::Problem;
use trilith_types::status::NodeStatus;
use trilith_types::status::trial::TrialState;
use trilith_types::status::update::State;

use super::node_report::{AbandonedUpgrade, Failed, NodeReport, Work};
use super::parts::Parts;
use super::{NodeUpgrade, Request};

/// This node's own state, as the rollout program reads it from the other programs.
#[derive(Debug, Clone)]
pub struct Local {
    /// The status that the agent reports.
    pub status: NodeStatus,
    /// The kernel's ID of this boot.
    pub boot: String,
    /// The root hash of the running release.
    pub root_hash: Option<RootHash>,
    /// Whether the boot loader counted this boot (`LoaderBootCountPath`): the boot began on trial. The health check
    /// reports only later.
    pub counted: bool,
    /// The result of the health check for this boot; `None`: there is none.
    pub stand: Option<TrialState>,
    /// The present request to the updater; `None`: there is none.
    pub request: Option<update::Request>,
    /// The state of the updater; `None`: it has not run in this boot.
    pub updater: Option<State>,
    /// The present request to the drain program, read before its state; `None`: there is none.
    pub moves: Option<drain::Request>,
    /// The state of the drain program; `None`: it has not run in this boot.
    pub mover: Option<drain::State>,
    /// Whether VMs of this node will move because people have requested it.
    pub will_move: bool,
    /// Whether a person has drained this node, so that it gets no VMs.
    pub drained: bool,
    /// The step of its shutdown, such as `moves VMs`; `None`: it does not shut down.
    pub shutdown: Option<&'static str>,
    /// Releases that failed here, from the records of the health check.
    pub failed: Vec<Failed>,
    /// Why the last step of the rollout program failed; `None`: it did not fail.
    pub trouble: Option<String>,
    /// The major versions of Ceph and Postgres; `None`: they could not be selected.
    pub versions: Option<versions::State>,
}

impl Local {
    /// Makes this node's report. `before` comes from the last report, because an abandoned upgrade is recorded only
    /// there.
    ///
    /// # Errors
    /// The agent's version is not the version of a release.
    pub fn report(
        &self,
        request: Option<&Request>,
        before: Option<&AbandonedUpgrade>,
    ) -> Result<NodeReport, BadValue> {
        let (mut parts, leads) = Parts::of(&self.status);
        // So nodes of every release choose other targets for their VMs.
        if let Some(hosting) = parts.hosting.as_mut().filter(|_| self.drained) {
            hosting.room = 0;
        }
        // Its services still count in all quorums. Nodes of every release wait for an entry in this list.
        parts
            .restarts
            .extend(self.shutdown.map(|step| (super::outage::SHUTDOWN.into(), step.into())));
        let updater = self.updater.clone().unwrap_or_default();
        let activated = updater.trial.is_some();
        let node = self.status.node.as_ref();
        let blessed = self.stand == Some(TrialState::Proven);
        let trial = match &self.stand {
            Some(TrialState::Trial { verdict, .. }) => Some(verdict.to_string()),
            Some(TrialState::Old | TrialState::Proven) | None => None,
        };
        Ok(NodeReport {
            name: node.and_then(|node| NodeName::try_from(node.name.clone()).ok()),
            running: self.status.version.parse()?,
            root_hash: self.root_hash.clone(),
            proven: !activated && (blessed || !(self.counted || trial.is_some())),
            trial,
            boot: self.boot.clone(),
            work: request.map_or_default(|request| work(&updater, request)),
            activates: Some(activates(self.request.as_ref(), &updater)),
            told_for: self.request.as_ref().and_then(|told| told.rollout),
            staged: updater.staged,
            moving: self
                .mover
                .as_ref()
                .zip(request)
                .map_or_default(|(it, request)| moving(it, request)),
            moves: self.will_move || drain::serves_people(self.moves.as_ref(), self.mover.as_ref()),
            failed: self.failed.clone(),
            abandoned: before.cloned(),
            trouble: self.trouble.clone(),
            leads,
            parts,
            versions: self.versions.clone(),
        })
    }
}

/// The progress of the drain for this rollout.
fn moving(mover: &drain::State, request: &Request) -> Work {
    match mover {
        drain::State { rollout, .. } if *rollout != Some(request.number) => Work::Idle,
        drain::State { failed: Some(why), .. } => Work::Refused(why.clone()),
        drain::State { doing: Some(doing), .. } => Work::Busy(doing.clone()),
        drain::State { .. } => Work::Idle,
    }
}

/// Whether the updater may activate. After its request was withdrawn, the updater confirms this by a state without a
/// requested version.
fn activates(told: Option<&update::Request>, updater: &State) -> bool {
    told.map_or(updater.requested.is_some(), |told| told.activate)
}

/// The progress of the updater for the release of this rollout.
fn work(updater: &State, request: &Request) -> Work {
    let State { requested, doing, progress, refused, failed, .. } = updater;
    if requested.is_none() && updater.staged.as_ref() == Some(&request.version) {
        // The failure belongs to a request that was withdrawn.
        return Work::Idle;
    }
    if let (None, Some(failed)) = (requested, failed) {
        // The updater failed before it could read its request.
        return Work::Busy(failed.clone());
    }
    if requested.as_ref() != Some(&request.version) {
        return Work::Idle;
    }
    if !refused.is_empty() {
        let reasons: Vec<String> = refused.iter().map(Problem::to_string).collect();
        return Work::Refused(reasons.join("; "));
    }
    let percent = progress.map_or_default(|it| format!(": {} %", it.percent()));
    match (doing, failed) {
        (Some(doing), _) => Work::Busy(format!("{doing}{percent}")),
        (None, Some(failed)) => Work::Busy(failed.clone()),
        (None, None) => Work::Idle,
    }
}

/// The requested moves that may begin now. While a node prepares its restart in a rollout, there are none: its own VMs need
/// the free memory, and another VM could arrive there too late. Until its upgrade has ended, no VM moves to that node.
/// `upgrading`: the upgrade in progress, and the name of its node.
pub fn permitted(
    moves: &[Move],
    upgrading: Option<(&NodeUpgrade, Option<&NodeName>)>,
) -> Vec<Move> {
    match upgrading {
        None => moves.to_vec(),
        Some((upgrade, _)) if !upgrade.activated() => Vec::new(),
        Some((_, node)) => moves.iter().filter(|it| Some(&it.to) != node).cloned().collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rollout::Phase;
    use crate::rollout::{RequestState, View, outage, safety};
    use crate::vms::decision::tests::id;
    use trilith_types::status::hosting::Hosting;
    use trilith_types::status::trial::{Spent, Verdict};
    use trilith_types::status::{Details, SubjectStatus};
    use trilith_types::yaml;

    fn local(counted: bool, blessed: bool, updater: &str) -> Local {
        let status = NodeStatus::new("2026.11.21-1".into());
        let updater = (!updater.is_empty()).then(|| yaml::from_str(updater).unwrap());
        let stand = blessed.then_some(TrialState::Proven);
        let (root_hash, told, mover, failed, trouble) = (None, None, None, Vec::new(), None);
        let boot = "b1".into();
        Local {
            status,
            boot,
            root_hash,
            counted,
            stand,
            request: told,
            updater,
            moves: None,
            mover,
            will_move: false,
            drained: false,
            shutdown: None,
            failed,
            trouble,
            versions: None,
        }
    }

    fn request() -> Request {
        Request {
            number: 1,
            version: "2".parse().unwrap(),
            state: RequestState::Running,
            again: false,
            without: std::collections::BTreeSet::new(),
            who: "operator".into(),
            at: 0,
        }
    }

    #[test]
    fn release_is_proven_if_its_boot_was_not_counted_or_the_health_check_passed() {
        let trial = "trial: {version: '2', left: 3, done: 0}";
        for (counted, blessed, updater, expected) in [
            (false, false, "", true),
            (true, false, "", false),
            (true, true, "", true),
            (false, false, trial, false),
        ] {
            let report = local(counted, blessed, updater).report(None, None).unwrap();
            assert_eq!(report.proven, expected, "{counted} {blessed} {updater}");
        }
    }

    #[test]
    fn health_check_result_is_reported_while_a_release_is_on_trial() {
        let reason = "no other node answers; before, n2 did".to_owned();
        let verdict = Verdict::Inconclusive { reason: reason.clone() };
        let stand = TrialState::Trial { number: 1, limit: 900, spent: Spent::new(), verdict };
        let report = Local { stand: Some(stand), ..local(false, false, "") }.report(None, None);
        let report = report.unwrap();
        assert_eq!((report.proven, report.trial), (false, Some(reason)));
        assert_eq!(local(true, true, "").report(None, None).unwrap().trial, None);
    }

    #[test]
    fn updater_progress_is_reported_only_for_the_requested_release() {
        let work = |updater: &str| {
            local(false, false, updater).report(Some(&request()), None).unwrap().work
        };
        assert_eq!(work(""), Work::Idle);
        assert_eq!(work("{wished: '3', doing: fetching}"), Work::Idle);
        assert_eq!(work("{failed: no disk}"), Work::Busy("no disk".into()));
        let busy =
            "{wished: '2', doing: fetching the root, progress: {done: 3, of: 8}, fetched: 3}";
        assert_eq!(work(busy), Work::Busy("fetching the root: 37 %".into()));
        let refused = "{wished: '2', refused: [{object: '2', reason: it is older}]}";
        assert_eq!(work(refused), Work::Refused("2: it is older".into()));
        let failed = "{wished: '2', failed: 'no answer; again in 4 s'}";
        assert_eq!(work(failed), Work::Busy("no answer; again in 4 s".into()));
    }

    #[test]
    fn updater_may_activate_until_it_confirms_the_withdrawal() {
        let report = |told: Option<bool>, updater: &str| {
            let told = told.map(|activate| update::Request {
                version: "2".parse().unwrap(),
                source: trilith_types::names::Source::try_from("/srv".to_owned()).unwrap(),
                trust: "0".repeat(64).try_into().unwrap(),
                activate,
                again: false,
                back: false,
                trial: 900,
                rollout: Some(4),
            });
            Local { request: told, ..local(false, false, updater) }
                .report(Some(&request()), None)
                .unwrap()
        };
        assert_eq!(report(None, "").activates, Some(false));
        assert_eq!(report(Some(false), "{wished: '2'}").activates, Some(false));
        assert_eq!(report(Some(true), "").activates, Some(true));
        assert_eq!(report(None, "{wished: '2', doing: activate 2}").activates, Some(true));
        let heard = report(None, "{staged: '2', failed: 'no answer; again in 60 s'}");
        assert_eq!((heard.activates, heard.work), (Some(false), Work::Idle));
        assert_eq!((report(Some(false), "").told_for, heard.told_for), (Some(4), None));
    }

    #[test]
    fn drain_progress_is_reported_only_for_the_present_rollout() {
        let moving = |rollout: u64, doing: Option<&str>, failed: Option<&str>| {
            let (doing, failed) = (doing.map(Into::into), failed.map(Into::into));
            let rollout = Some(rollout);
            let mover = Some(drain::State { rollout, doing, failed, ..drain::State::default() });
            Local { mover, ..local(false, false, "") }
                .report(Some(&request()), None)
                .unwrap()
                .moving
        };
        assert_eq!(moving(1, None, None), Work::Idle);
        assert_eq!(moving(1, Some("db1: 3 %"), None), Work::Busy("db1: 3 %".into()));
        assert_eq!(moving(1, None, Some("no")), Work::Refused("no".into()));
        assert_eq!(moving(2, None, Some("no")), Work::Idle);
    }

    #[test]
    fn a_node_that_shuts_down_is_a_reason_against_the_restart_of_another() {
        let mut view: View =
            yaml::from_str("nodes: {1: {name: n1, coordinator: true}}\nhealth: {zookeeper: {}}")
                .unwrap();
        let node = Local { shutdown: Some("moves VMs"), ..local(false, false, "") };
        view.nodes.values_mut().next().unwrap().report = node.report(None, None).ok();
        let me = 2_u16.try_into().unwrap();
        for reasons in [safety::against(&view, me), outage::against(&view, me)] {
            assert!(reasons.iter().any(|it| it.to_string() == "n1: moves VMs for its shutdown"));
        }
        let node = Local { shutdown: Some(outage::INTENT), ..node };
        view.nodes.values_mut().next().unwrap().report = node.report(None, None).ok();
        let objects = |id| outage::against(&view, id).iter().any(|it| it.object == "n1");
        assert!(objects(me) && !objects(1_u16.try_into().unwrap()), "only others wait for it");
    }

    #[test]
    fn drained_node_reports_no_room_and_requested_moves_until_they_are_over() {
        let report = |local: Local| local.report(None, None).unwrap();
        let mut drained = Local { drained: true, ..local(false, false, "") };
        let hosting = Hosting { room: 1 << 30, ..Hosting::default() };
        let libvirt = Details { hosting: Some(hosting), ..Details::default() };
        let libvirt = SubjectStatus { details: libvirt, ..SubjectStatus::waiting("nothing", 0) };
        drained.status.subjects.insert("libvirt".into(), libvirt);
        assert_eq!(report(drained).parts.hosting.map(|hosting| hosting.room), Some(0));
        assert!(report(Local { will_move: true, ..local(false, false, "") }).moves);
        let mover = drain::State { doing: Some("moving db1".into()), ..drain::State::default() };
        assert!(report(Local { mover: Some(mover), ..local(false, false, "") }).moves);
        assert!(!report(local(false, false, "")).moves);
    }

    #[test]
    fn report_keeps_the_reason_of_an_abandoned_upgrade() {
        let abandoned = AbandonedUpgrade { request: 4, why: "it did not come back".into() };
        let report = local(false, false, "").report(None, Some(&abandoned)).unwrap();
        assert_eq!(report.abandoned, Some(abandoned));
        let mut odd = local(false, false, "");
        odd.status.version = "no version".into();
        assert!(odd.report(None, None).is_err());
    }

    #[test]
    fn rollout_has_priority_over_requested_moves() {
        let name = |name: &str| NodeName::try_from(name.to_owned()).unwrap();
        let to = |node| Move {
            vm: "u".into(),
            name: "web1".into(),
            to: name(node),
            number: Some(7),
            steady: false,
            optional: false,
        };
        let upgrade = |phase| NodeUpgrade {
            node: id(2),
            request: 1,
            version: "2".parse().unwrap(),
            again: false,
            noout: false,
            phase,
        };
        let (moves, node) = ([to("n2"), to("n3")], name("n2"));
        assert_eq!(permitted(&moves, None).len(), 2);
        assert!(permitted(&moves, Some((&upgrade(Phase::Prepares), Some(&node)))).is_empty());
        let restarts = upgrade(Phase::Activated { boot: "b".into() });
        assert_eq!(permitted(&moves, Some((&restarts, Some(&node)))), moves[1..]);
    }
}
