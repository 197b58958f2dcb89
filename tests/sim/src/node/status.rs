//! The agent's status. It shows the true state of the models at the moment of the request.

use std::collections::BTreeMap;
use std::path::Path;

use serde::de::DeserializeOwned;
use trilith_config::cluster_file::NetworkName;
use trilith_lifecycle::{health_check, update};
use trilith_types::names::NodeId;
use trilith_types::problem::Problem;
use trilith_types::status::trial::TrialReport;
use trilith_types::status::values::{Ceph, CephHealth, Osd, OsdState, Postgres, Share};
use trilith_types::status::{
    Details, Lag, MemberState, NodeIdentity, NodeStatus, PeerStatus, ServiceRole, State,
    SubjectStatus, Values,
};
use trilith_types::yaml;

use super::{Defect, disk, vms};
use crate::world::network::Route;
use crate::world::server::Server;
use crate::world::world;
use crate::{ceph, power, zookeeper};

/// The subjects, apart from those of [`vms::status`].
const SUBJECTS: [&str; 7] = ["network", "var", "zookeeper", "ceph", "patroni", "osds", "pools"];

/// The problems of a subject, and its details.
type Observation = (Vec<Problem>, Details);

/// The last text of a file, and its value; `None`: it is not valid.
type Parsed<T> = crate::world::State<Option<(Vec<u8>, Option<T>)>>;

/// The status that the agent of a node reports while it runs.
pub fn status(node: NodeId) -> NodeStatus {
    let world = world();
    let (server, mut status) = (world.server(node), outline(node));
    let own = |name: &str| Some((name.to_owned(), subject(&server, name)?));
    status.subjects = vms::status(node).borrow().clone();
    status.subjects.extend(SUBJECTS.into_iter().filter_map(own));
    let peer = |id: &NodeId| {
        let silent = (!answers(node, *id)).then(|| "no answer".to_owned());
        (name_of(*id), PeerStatus { silent, since: boot_time(&server) })
    };
    status.peers = world.config.coordinators.iter().filter(|id| **id != node).map(peer).collect();
    let trial: Option<TrialReport> =
        report(&server, &Path::new(health_check::RUN).join(health_check::STATE));
    status.trial = trial.filter(|it| !it.lines().is_empty());
    status.update = report(&server, Path::new(update::STATE));
    status
}

/// Reads the report of another program, and parses it only if it has changed.
fn report<T: DeserializeOwned + Clone + Send + 'static>(server: &Server, path: &Path) -> Option<T> {
    let text = server.read(path)?;
    server.model::<Parsed<T>>().with(|last| {
        last.take_if(|(known, _)| *known != text);
        last.get_or_insert_with(|| (text.clone(), yaml::from_slice(&text).ok())).1.clone()
    })
}

/// The status with only one subject, or with none if the node has no such subject.
pub(super) fn only(node: NodeId, name: &str) -> NodeStatus {
    let of_vms = vms::status(node).borrow().get(name).cloned();
    let found = of_vms.or_else(|| subject(&world().server(node), name));
    let subjects = found.map(|it| (name.to_owned(), it)).into_iter().collect();
    NodeStatus { subjects, ..outline(node) }
}

fn outline(node: NodeId) -> NodeStatus {
    let mut status = NodeStatus::new(super::release(node).into());
    let cluster = world().config.name.to_string();
    status.node = Some(NodeIdentity { cluster, id: node.into(), name: name_of(node) });
    status.bundle.source = Some("/var/lib/trilith".to_owned());
    status
}

fn name_of(node: NodeId) -> String {
    world().servers[&node].name.to_string()
}

fn boot_time(server: &Server) -> u64 {
    server.system_time().saturating_sub(server.uptime()).as_secs()
}

/// Whether the agent of a node answers that of another one.
fn answers(from: NodeId, to: NodeId) -> bool {
    let world = world();
    world.servers[&to].process("agent").is_some_and(|it| it.is_running())
        && world.network.connects(Route { from, to, network: NetworkName::Cluster })
}

fn problem(object: &str, reason: &str) -> Problem {
    Problem { object: object.to_owned(), reason: reason.to_owned() }
}

fn subject(server: &Server, name: &str) -> Option<SubjectStatus> {
    let node = server.id;
    let (problems, details) = match name {
        "network" => network(node),
        "var" => Observation::default(),
        "zookeeper" if server.is_coordinator => quorum(node, zookeeper_role),
        "ceph" if server.is_coordinator => quorum(node, monitor_role),
        "patroni" if server.is_coordinator => patroni(node),
        "osds" => osd(node)?,
        "pools" if monitor_role(node) == Some(ServiceRole::Leader) => pools(),
        _ => return None,
    };
    let state = if problems.is_empty() { State::Converged } else { State::Degraded { problems } };
    let waiting = SubjectStatus::waiting("", boot_time(server));
    Some(SubjectStatus { state, details, has_converged: true, has_settled: true, ..waiting })
}

fn network(node: NodeId) -> Observation {
    let is_broken = disk::with(node, |disk| disk.defect()) == Some(Defect::Unhealthy);
    let problems = is_broken.then(|| problem("eno4", "this release has no driver for it"));
    (problems.into_iter().collect(), Details::default())
}

fn zookeeper_role(node: NodeId) -> Option<ServiceRole> {
    zookeeper::role(node).map(|role| match role {
        zookeeper::Role::Leader => ServiceRole::Leader,
        zookeeper::Role::Follower => ServiceRole::Follower,
    })
}

fn monitor_role(node: NodeId) -> Option<ServiceRole> {
    let quorum = ceph::quorum();
    let role = if quorum.first() == Some(&node) { ServiceRole::Leader } else { ServiceRole::Peon };
    quorum.contains(&node).then_some(role)
}

/// A service of the coordinators. Each member that does not serve is a problem.
fn quorum(node: NodeId, role: fn(NodeId) -> Option<ServiceRole>) -> Observation {
    let (mut problems, mut members) = (Vec::new(), BTreeMap::new());
    for id in world().config.coordinators.iter().copied() {
        let state = if id == node || answers(node, id) {
            role(id).map_or(MemberState::NotServing, MemberState::Serves)
        } else {
            MemberState::NoAnswer
        };
        if !matches!(state, MemberState::Serves(_)) {
            let object = if id == node { "quorum".to_owned() } else { name_of(id) };
            problems.push(Problem { object, reason: state.to_string() });
        }
        members.insert(name_of(id), state);
    }
    let values = Values { members, ..Values::default() };
    let leader = values.leader();
    (problems, Details { role: role(node), leader, values: Some(values), ..Details::default() })
}

fn patroni(node: NodeId) -> Observation {
    let (problems, mut details) = quorum(node, power::patroni_role);
    let streams = details.role.is_some() && !details.leads();
    details.lag = streams.then(|| Lag { behind: 0, unit: "bytes".to_owned() });
    if let Some(values) = &mut details.values {
        values.postgres = Some(Postgres::default());
    }
    (problems, details)
}

fn osd(node: NodeId) -> Option<Observation> {
    let world = world();
    let mut hosts = world.config.nodes.values().filter(|it| !it.osds.is_empty());
    let number = hosts.position(|it| it.id == node)?.try_into().ok()?;
    let runs = world.servers[&node].process(ceph::OSD).is_some_and(|it| it.is_running());
    let is_up = runs && ceph::osd_is_up(node) == Some(true);
    let state = runs.then_some(if is_up { OsdState::Active } else { OsdState::Booting });
    let osds = vec![Osd { number, disk: "sdb".to_owned(), serial: None, state }];
    let values = Some(Values { osds, ..Values::default() });
    let problems = (!is_up).then(|| problem(&format!("osd.{number}"), "it is not up"));
    Some((problems.into_iter().collect(), Details { values, ..Details::default() }))
}

/// The whole Ceph cluster, which the node with the leading monitor reports.
fn pools() -> Observation {
    let world = world();
    let share = |of: usize, all: usize| Share { of: of as u64, all: all as u64 };
    let states: Vec<bool> = world.servers.keys().filter_map(|id| ceph::osd_is_up(*id)).collect();
    let osds = share(states.iter().filter(|is_up| **is_up).count(), states.len());
    let monitors = share(ceph::quorum().len(), world.config.coordinators.len());
    let is_well = ceph::is_clean() && osds.of == osds.all && monitors.of == monitors.all;
    let all = Ceph {
        health: if is_well { CephHealth::Ok } else { CephHealth::Warning },
        checks: BTreeMap::new(),
        findings: BTreeMap::new(),
        monitors,
        managers: share(1, 1),
        osds,
        osds_in: osds.all,
        down_osds: BTreeMap::new(),
        placement_groups: [(ceph::worst_state().to_owned(), 32)].into(),
        pools: Vec::new(),
        space: None,
        daemons_know_aes256k: false,
        knows_aes256k: false,
    };
    let values = Some(Values { ceph: Some(all), ..Values::default() });
    (Vec::new(), Details { values, ..Details::default() })
}
