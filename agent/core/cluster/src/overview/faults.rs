//! The faults of nodes. One fault makes many parts of the cluster complain, so these symptoms are listed below their cause.

use std::collections::BTreeMap;

use trilith_node::ceph::Ceph;
use trilith_node::ceph::pools::Pools;
use trilith_node::frr::Frr;
use trilith_node::patroni::Patroni;
use trilith_node::var_space::Var;
use trilith_node::zookeeper::ZooKeeper;
use trilith_types::names::{NodeId, NodeName};
use trilith_types::problem::Urgency;
use trilith_types::subject::Subject as _;

use super::{Answers, Asked, Overview, Quorum, QuorumState, Vitals, counted};
use crate::problems::{Attention, Cause, list};

/// The daemons whose quorums need a majority of the coordinators.
const VOTERS: [&str; 2] = ["zookeeper", "ceph-mon"];

/// The fault of a node. Of several, the first one in this order counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fault<'a> {
    Down,
    Hung(&'a str),
    NoUpstream,
    NoLease,
    Unclean,
    Crashed(&'a str),
    NoAgent,
    /// Only the computer of the operator cannot reach the node.
    Hidden,
    /// It was switched off in order. `true`: it still has time to return.
    Off(bool),
    /// A rollout or a person restarts it. This is listed only if it has symptoms.
    Restarts,
}

/// One problem for each fault, with all nodes that have it.
pub(super) fn problems(answers: &Answers, overview: &Overview) -> Vec<Attention> {
    let mut groups: BTreeMap<Fault<'_>, Vec<&NodeName>> = BTreeMap::new();
    for (id, asked) in &answers.nodes {
        if let Some(fault) = fault(answers, *id, asked) {
            groups.entry(fault).or_default().push(&asked.name);
        }
    }
    let problem = |(fault, nodes): (Fault<'_>, Vec<&NodeName>)| {
        let mut problem = problem(answers, overview, fault, &nodes);
        let is_planned = matches!(fault, Fault::Off(true) | Fault::Restarts);
        problem.expected = is_planned && problem.urgency != Urgency::Outage;
        if matches!(fault, Fault::Hung(_) | Fault::Crashed(_)) {
            add_units(answers, fault, &mut problem);
        }
        problem
    };
    groups.into_iter().map(problem).collect()
}

/// Adds all units that hang or have crashed on the nodes of a problem. Its text names only one.
fn add_units(answers: &Answers, named: Fault<'_>, problem: &mut Attention) {
    for (id, Asked { name, .. }) in &answers.nodes {
        let vitals = answers.observed.vitals.get(id);
        let Some(vitals) = vitals.filter(|_| problem.nodes.contains(name)) else { continue };
        let hung = vitals.hung.iter().map(|unit| (unit, Fault::Hung(unit), "hangs"));
        let crashed = vitals.crashed.iter().map(|unit| (unit, Fault::Crashed(unit), "has crashed"));
        for (unit, fault, what) in hung.chain(crashed) {
            problem.findings.insert(unit.clone());
            if fault != named {
                problem.relate(format!("{unit} {what} on {name}"));
            }
        }
    }
}

fn fault<'a>(answers: &'a Answers, id: NodeId, asked: &Asked) -> Option<Fault<'a>> {
    if answers.observed.off.contains(&id) {
        return Some(Fault::Off(answers.observed.leaving.contains(&id)));
    }
    if answers.restarts(id) {
        return Some(Fault::Restarts);
    }
    // The monitor ends first, and the agent may answer for the rest of the shutdown.
    if answers.observed.fenced.contains(&id) {
        return Some(Fault::NoLease);
    }
    if answers.is_away(id) {
        return Some(Fault::Down);
    }
    let is_silent = asked.status().is_none();
    let Some(Vitals { hung, crashed, unreached, unclean, starting, .. }) =
        answers.observed.vitals.get(&id)
    else {
        return is_silent.then_some(Fault::Hidden);
    };
    let is_up = |other: &NodeId| answers.observed.vitals.get(other).is_some_and(|it| !it.starting);
    let is_missed = answers.availability.as_ref().is_some_and(|it| it.silent.contains(&asked.name))
        || answers.is_fenced(id);
    let all = [
        hung.first().map(|unit| Fault::Hung(unit)),
        (!starting && unreached.iter().any(is_up)).then_some(Fault::NoUpstream),
        (!starting && is_missed).then_some(Fault::NoLease),
        unclean.then_some(Fault::Unclean),
        crashed.first().map(|unit| Fault::Crashed(unit)),
        is_silent.then_some(if answers.is_inside { Fault::NoAgent } else { Fault::Hidden }),
    ];
    all.into_iter().flatten().next()
}

fn problem(
    answers: &Answers,
    overview: &Overview,
    fault: Fault<'_>,
    nodes: &[&NodeName],
) -> Attention {
    let (text, help) = describe(answers, overview, fault, nodes);
    let is_silent = matches!(fault, Fault::Down | Fault::Hidden | Fault::Off(_));
    let cause = if is_silent { Cause::Silent } else { Cause::Node };
    let (urgency, consequence) = consequence(answers, overview, fault, nodes);
    let first = nodes.first().map_or("", |name| name.as_str());
    Attention::new(&format!("node {first}"), urgency, cause, text, help)
        .on(nodes.iter().copied())
        .so(consequence)
}

/// The text and the help of a fault.
fn describe(
    answers: &Answers,
    overview: &Overview,
    fault: Fault<'_>,
    nodes: &[&NodeName],
) -> (String, String) {
    let names: Vec<&str> = nodes.iter().map(|name| name.as_str()).collect();
    let (all, first) = (list(&names), names.first().copied().unwrap_or_default());
    let [does, has, is] =
        if names.len() == 1 { ["does", "has", "is"] } else { ["do", "have", "are"] };
    let logs = |unit: &str| answers.command(&format!("logs --node {first} --unit {unit}"));
    let node = overview.nodes.iter().find(|node| node.name.as_str() == first);
    let why = node.and_then(|node| node.silent.as_deref()).unwrap_or_default();
    match fault {
        Fault::Off(_) => (format!("{all} {is} switched off"), format!("switch {all} on")),
        Fault::Restarts => (format!("{all} {is} restarting"), format!("wait for {all}")),
        Fault::Down if names.len() == answers.nodes.len() => (
            format!("{all} {does} not answer: {why}"),
            format!(
                "check the network here, or make a new certificate: {}",
                answers.command("cluster operator")
            ),
        ),
        Fault::Down => (format!("{all} {does} not answer"), advice(&names)),
        Fault::Hung(unit) => (format!("{unit} hangs on {all}"), logs(unit)),
        Fault::NoUpstream => (
            format!("{all} {has} lost the upstream network"),
            format!("check the upstream cable and switch port of {first}"),
        ),
        Fault::NoLease => (format!("{all} {has} lost the lease for VMs"), logs("trilith-keeper")),
        Fault::Unclean => (
            format!("{all} {has} restarted after a power cut, a crash or a fence"),
            answers.command(&format!("node {first} logs --boot=-1")),
        ),
        Fault::Crashed(unit) => (format!("{unit} has crashed on {all}"), logs(unit)),
        Fault::NoAgent => {
            (format!("the agent of {all} does not answer"), format!("read the console of {first}"))
        }
        Fault::Hidden => (
            format!("this computer cannot reach {all}, but the other nodes can: {why}"),
            format!("check the upstream network between this computer and {first}"),
        ),
    }
}

/// The advice for nodes that do not answer.
fn advice(nodes: &[&str]) -> String {
    match nodes {
        [one] => format!("check power and network of {one}, and read its console"),
        _ => "check the switches and the power that these nodes share".into(),
    }
}

/// Whether the majority is lost because other nodes than these are away or hang. Then no member serves, whatever its own fault is.
fn are_bystanders(answers: &Answers, is_one: impl Fn(&NodeName) -> bool) -> bool {
    let coordinators = || answers.nodes.iter().filter(|(_, it)| it.coordinator);
    let hung = |id: NodeId| answers.observed.vitals.get(&id).into_iter().flat_map(|it| &it.hung);
    let is_voter = |unit: &String| unit.split('@').next().is_some_and(|it| VOTERS.contains(&it));
    let out = || coordinators().filter(|(id, _)| answers.is_away(**id) || hung(**id).any(is_voter));
    2 * out().count() >= coordinators().count() && !out().any(|(_, it)| is_one(&it.name))
}

fn consequence(
    answers: &Answers,
    overview: &Overview,
    fault: Fault<'_>,
    nodes: &[&NodeName],
) -> (Urgency, String) {
    let is_bystander = are_bystanders(answers, |name| nodes.contains(&name));
    let affected = || {
        let quorums = overview.quorums.iter().filter(|_| !is_bystander);
        quorums.filter(|it| it.missing().any(|name| nodes.contains(&name)))
    };
    let lost: Vec<&str> = affected()
        .filter(|it| it.state == QuorumState::Lost)
        .map(|it| it.service.title())
        .collect();
    let own = || overview.nodes.iter().filter(|node| nodes.contains(&&node.name));
    let direct = match fault {
        Fault::Hidden => return (Urgency::Later, "the cluster is not affected".into()),
        Fault::Down if nodes.len() == answers.nodes.len() => "the state of the cluster is unknown",
        // The services that have stopped are problems of their own.
        Fault::Restarts => "services complain until the restart is complete",
        _ if !lost.is_empty() => return (Urgency::Outage, format!("{} stopped", list(&lost))),
        _ if own().all(|node| answers.is_fenced(node.id)) => {
            "after the fence, VMs with high availability start elsewhere"
        }
        Fault::Down | Fault::Off(_) => "VMs and OSDs there are unavailable",
        Fault::Hung(_) => "the service does no work",
        Fault::NoUpstream => "clients reach neither the API nor the VMs there",
        Fault::NoLease => "VMs there stand still",
        Fault::Unclean => "VMs there were interrupted",
        Fault::Crashed(_) => "the service was interrupted",
        Fault::NoAgent => "no VM starts or stops there",
    };
    let further = if affected().any(Quorum::is_last_majority) {
        "; if one more coordinator fails, the cluster stops"
    } else {
        ""
    };
    (Urgency::Risk, format!("{direct}{further}"))
}

/// Moves each symptom below the fault that explains it, and marks those that a planned restart explains.
pub(super) fn fold(
    answers: &Answers,
    mut faults: Vec<Attention>,
    others: Vec<Attention>,
) -> Vec<Attention> {
    let starts = |id: NodeId| answers.observed.vitals.get(&id).is_some_and(|it| it.starting);
    let is_expected = |problem: &Attention| {
        // A restart should cause no outage. The start of the whole cluster begins with one.
        let is_planned =
            |id: NodeId| starts(id) || (answers.restarts(id) && problem.urgency != Urgency::Outage);
        let planned: Vec<NodeName> = answers
            .nodes
            .iter()
            .filter(|(id, _)| is_planned(**id))
            .map(|(_, it)| it.name.clone())
            .collect();
        !planned.is_empty() && explains(answers, &planned, problem)
    };
    let mut symptoms: Vec<Vec<Attention>> = vec![Vec::new(); faults.len()];
    let mut rest = Vec::new();
    for mut problem in others {
        let cause = faults.iter().zip(&mut symptoms).find(|(it, _)| causes(answers, it, &problem));
        if let Some((_, own)) = cause {
            own.push(problem);
        } else {
            problem.expected |= is_expected(&problem);
            rest.push(problem);
        }
    }
    faults.iter_mut().zip(symptoms).for_each(|(fault, symptoms)| absorb(fault, symptoms));
    faults.retain(|it| !(is_restart(it) && it.related.is_empty()));
    faults.extend(rest);
    faults
}

fn is_restart(fault: &Attention) -> bool {
    fault.expected && fault.cause == Cause::Node
}

/// Whether a problem counts as a symptom of this fault.
fn causes(answers: &Answers, fault: &Attention, problem: &Attention) -> bool {
    let is_bystander = || are_bystanders(answers, |name| fault.nodes.contains(name));
    fault.is_fault()
        && !(is_restart(fault) && problem.urgency == Urgency::Outage)
        && explains(answers, &fault.nodes, problem)
        && !(matches!(problem.cause, Cause::Quorum | Cause::Data) && is_bystander())
}

fn absorb(fault: &mut Attention, symptoms: Vec<Attention>) {
    let vms =
        symptoms.iter().filter(|it| it.cause == Cause::Vm && it.urgency == Urgency::Outage).count();
    let is_known = fault.urgency == Urgency::Outage;
    let outages = symptoms
        .iter()
        .filter(|it| it.urgency == Urgency::Outage && it.cause != Cause::Vm && !is_known);
    let parts = outages
        .map(|it| it.text.clone())
        .chain((vms > 0).then(|| format!("{} cannot run", counted(vms, "VM"))));
    fault.consequence = parts.chain([fault.consequence.clone()]).collect::<Vec<_>>().join("; ");
    for symptom in symptoms {
        fault.urgency = fault.urgency.min(symptom.urgency);
        fault.expected &= symptom.expected || symptom.urgency != Urgency::Outage;
        fault.relate(symptom.text);
    }
}

/// Whether a problem may follow from the absence or a fault of these nodes.
fn explains(answers: &Answers, nodes: &[NodeName], problem: &Attention) -> bool {
    let coordinates = answers.nodes.values().any(|it| it.coordinator && nodes.contains(&it.name));
    let is_there = !problem.nodes.is_empty() && problem.nodes.iter().all(|it| nodes.contains(it));
    match (problem.cause, problem.subject.as_deref()) {
        (Cause::Data, _) => true,
        (Cause::Quorum, _)
        | (Cause::Subject, Some(ZooKeeper::NAME | Ceph::NAME | Patroni::NAME)) => coordinates,
        (Cause::Subject, Some(Frr::NAME)) => is_there || coordinates,
        // A full disk is a cause, and the health checks of Ceph are about the whole cluster.
        (Cause::Subject, Some(Var::NAME | Pools::NAME)) => false,
        (Cause::Subject | Cause::Vm | Cause::Networks | Cause::Availability, _) => is_there,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{answers, sample};
    use super::*;

    #[test]
    fn a_fault_of_the_last_coordinator_is_not_blamed_for_the_lost_majority() {
        for others in ["leaving: []", "leaving: [1]", "leaving: [1, 2]", "fenced: [1, 2]"] {
            for fault in ["hung: [prometheus]", "crashed: [ssh]", "unclean: true"] {
                let observed = format!("observed: {{{others}, vitals: {{3: {{{fault}}}}}}}");
                let case = format!("{{nodes: 3, silent: {{1: gone, 2: gone}}, {observed}}}");
                let all = sample(&case).attention;
                let own = all.iter().find(|it| it.is_fault() && it.text.contains("n3")).unwrap();
                assert_eq!(own.urgency, Urgency::Risk, "{case}: {own:?}");
                assert!(all.iter().any(|it| it.urgency == Urgency::Outage), "{case}: {all:?}");
            }
        }
    }

    #[test]
    fn an_orderly_shutdown_is_one_problem_that_names_its_node() {
        let refused = "[{object: a, reason: Connection refused}]";
        let own =
            format!("{{zookeeper: {refused}, ceph: {refused}, frr: {refused}, osds: {refused}}}");
        let stopping = format!("problems: {{3: {own}, 1: {{patroni: {refused}}}}}");
        for (state, off, headline) in [
            (stopping.as_str(), "[]", "1 problem: n3 is restarting"),
            (stopping.as_str(), "[3]", "1 problem: n3 is switched off"),
            ("silent: {3: gone}", "[3]", "1 problem: n3 is switched off"),
        ] {
            let it =
                sample(&format!("{{nodes: 3, {state}, observed: {{leaving: [3], off: {off}}}}}"));
            assert_eq!(it.headline, headline);
            assert!(it.attention[0].expected);
            assert_eq!(super::super::text(&it, 0).contains("restarting"), off == "[]");
        }
    }

    #[test]
    fn a_fault_of_the_last_coordinator_is_not_blamed_for_a_majority_that_hangs() {
        let vitals = "{1: {hung: [zookeeper]}, 2: {hung: [zookeeper]}, 3: {crashed: [ssh]}}";
        let answers = answers(&format!("{{nodes: 3, observed: {{vitals: {vitals}}}}}"));
        let mut overview = sample("{nodes: 3, silent: {1: gone, 2: gone}}");
        overview.quorums.truncate(1);
        let all = problems(&answers, &overview);
        let all: Vec<_> = all.iter().map(|it| (it.text.as_str(), it.urgency)).collect();
        let hung = ("zookeeper hangs on n1 and n2", Urgency::Outage);
        assert_eq!(all, [hung, ("ssh has crashed on n3", Urgency::Risk)]);
    }
}
