//! Begins and ends the faults of a plan.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;
use std::slice::from_ref;
use std::time::Duration;

use tokio::time::sleep;
use trilith_config::cluster_file::NetworkName;
use trilith_types::names::NodeId;
use trilith_types::vms::volumes;

use crate::plan::{Fault, Service, Way, Who, line};
use crate::truth::{primaries, records};
use crate::world::network::Disturbance;
use crate::world::server::Power;
use crate::world::{State, world};
use crate::zookeeper::Role;
use crate::{backups, ceph, keeper, node, operator, power, zookeeper};

/// The time for which an event counts as present, so that checks see it which look once a second.
const MOMENT: Duration = Duration::from_secs(3);

/// Takes a fault back, for one of its nodes or for all.
type Undo = Box<dyn FnOnce()>;

/// The faults at one moment, as far as checks depend on them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Present {
    /// The last time at which a fault began or ended.
    pub(crate) changed: Duration,
    /// Whether any of them [delays reports](Fault::delays_reports).
    pub(crate) delays_reports: bool,
    /// Whether any of them is not [tolerable](Fault::is_tolerable).
    pub(crate) is_severe: bool,
    /// The names of the VMs whose disks are stalled.
    pub(crate) stalled: BTreeSet<String>,
    /// The time that ZooKeeper takes for a request.
    pub(crate) slowness: Duration,
    /// The nodes that have just lost their power, or are on their way to a reboot.
    pub(crate) going_down: BTreeSet<NodeId>,
}

#[derive(Default)]
struct Faults {
    /// The number of faults that have begun.
    count: u64,
    /// The faults that last, with their nodes, by their numbers.
    active: BTreeMap<u64, (Fault, Vec<NodeId>)>,
    changed: Duration,
    /// The time until which a fault that is over may delay reports.
    delays_until: Duration,
    /// The last boot of each node that a fault ends, and the time of that fault.
    ended: BTreeMap<NodeId, (String, Duration)>,
}

fn with<R>(work: impl FnOnce(&mut Faults) -> R) -> R {
    world().model::<State<Faults>>().with(work)
}

/// The number of faults that have begun. Those that were skipped do not count.
pub(crate) fn count() -> u64 {
    with(|faults| faults.count)
}

/// The nodes of the faults that last.
pub(crate) fn nodes_with_faults() -> BTreeSet<NodeId> {
    with(|faults| faults.active.values().flat_map(|(_, nodes)| nodes).copied().collect())
}

pub(crate) fn present() -> Present {
    let world = world();
    with(|faults| {
        let (changed, now) = (faults.changed, world.elapsed());
        let mut present =
            Present { changed, delays_reports: now < faults.delays_until, ..Present::default() };
        for (fault, _) in faults.active.values() {
            present.delays_reports |= fault.delays_reports();
            present.is_severe |= !fault.is_tolerable();
            match fault {
                Fault::Stall { vm } => _ = present.stalled.insert(format!("vm{vm}")),
                Fault::Slow { service: Service::Zookeeper, millis } => {
                    present.slowness = Duration::from_millis(*millis);
                }
                _ => {}
            }
        }
        for (id, (boot, time)) in &faults.ended {
            let goes_down = now < *time + MOMENT || *boot == world.server(*id).boot_id();
            present.going_down.extend(goes_down.then_some(*id));
        }
        present
    })
}

/// The node that is meant now; `None`: there is none.
pub(crate) fn find(who: Who) -> Option<NodeId> {
    let world = world();
    let mut nodes = world.servers.keys().copied();
    match who {
        Who::Node(number) => nodes.find(|id| u16::from(*id) == number),
        Who::Host(vm) => Some(records().vm(vm)?.place.node),
        Who::Source(vm) => operator::source(vm).or_else(|| find(Who::Host(vm))),
        Who::Primary => primaries().pop(),
        Who::Decider => records().decider,
        Who::Leader => nodes.find(|id| zookeeper::role(*id) == Some(Role::Leader)),
    }
}

/// Begins a fault, and ends it after `end`. It is skipped if its object does not exist, or has such a fault already.
pub(crate) async fn inject(fault: Fault, end: impl Future<Output = ()>) {
    let Some(nodes) = nodes(&fault) else { return };
    let is_same = |(other, its_nodes): &(Fault, Vec<NodeId>)| {
        discriminant(other) == discriminant(&fault)
            && *its_nodes == nodes
            && object(other) == object(&fault)
    };
    if with(|faults| faults.active.values().any(is_same)) {
        return;
    }
    let Some(undos) = begin(&fault, &nodes) else { return };
    let names: Vec<String> = nodes.iter().map(|id| format!(" n{id}")).collect();
    let text = format!("{}{}", line(&fault), names.concat());
    world().note(format_args!("FAULT {text}"));
    let number = with(|faults| {
        faults.count += 1;
        faults.active.insert(faults.count, (fault.clone(), nodes));
        faults.count
    });
    note_change(&fault);
    if !fault.is_instant() {
        end.await;
        let stagger = if let Fault::Cut { stagger, .. } = fault { stagger } else { 0 };
        for (index, undo) in undos.into_iter().enumerate() {
            let pause = if index == 0 { 0 } else { stagger };
            match names.get(index).filter(|_| stagger > 0) {
                Some(name) => {
                    sleep(Duration::from_millis(pause)).await;
                    world().note(format_args!("the port of{name} returns"));
                }
                None if index == 0 => world().note(format_args!("END of {text}")),
                None => {}
            }
            undo();
            note_change(&fault);
        }
    }
    with(|faults| faults.active.remove(&number));
}

fn note_change(fault: &Fault) {
    let now = world().elapsed();
    with(|faults| {
        faults.changed = now;
        if fault.delays_reports() {
            faults.delays_until = now + MOMENT;
        }
    });
}

/// The nodes of a fault; `None`: it needs one, and none of them exists.
fn nodes(fault: &Fault) -> Option<Vec<NodeId>> {
    let named: &[Who] = match fault {
        Fault::Cut { nodes, .. }
        | Fault::Partition { nodes, .. }
        | Fault::PowerCut { nodes, .. } => nodes,
        Fault::Delay { node, .. }
        | Fault::Stop { node, .. }
        | Fault::Kill { node, .. }
        | Fault::Reboot { node, .. }
        | Fault::Clock { node, .. }
        | Fault::Expire { node }
        | Fault::Lag { node, .. }
        | Fault::Refuse { node } => from_ref(node),
        Fault::KillQemu { .. }
        | Fault::Elect
        | Fault::Slow { .. }
        | Fault::LoseAnswers { .. }
        | Fault::Stall { .. }
        | Fault::Fill { .. }
        | Fault::BreakVm { .. }
        | Fault::Mains
        | Fault::LoseTarget => return Some(Vec::new()),
    };
    let mut seen = BTreeSet::new();
    let found: Vec<NodeId> =
        named.iter().copied().filter_map(find).filter(|id| seen.insert(*id)).collect();
    (!found.is_empty()).then_some(found)
}

/// The object of a fault besides its nodes.
fn object(fault: &Fault) -> String {
    match fault {
        Fault::Cut { network, way, .. } => line(&(network, way)),
        Fault::Partition { network, .. } | Fault::Delay { network, .. } => line(network),
        Fault::Stop { unit, .. } => unit.clone(),
        Fault::Slow { service, .. } | Fault::LoseAnswers { service, .. } => line(service),
        Fault::Stall { vm } => vm.to_string(),
        _ => String::new(),
    }
}

/// Returns `None` if the fault has no effect now.
fn begin(fault: &Fault, nodes: &[NodeId]) -> Option<Vec<Undo>> {
    let world = world();
    let undo = match *fault {
        Fault::Cut { network, way, .. } => {
            return Some(nodes.iter().map(|id| cut(*id, network, way)).collect());
        }
        Fault::PowerCut { boot, .. } => {
            let powered = nodes.iter().filter(|id| world.server(**id).power() != Power::Off);
            let undos: Vec<Undo> = powered.map(|id| cut_power(*id, boot)).collect();
            return (!undos.is_empty()).then_some(undos);
        }
        Fault::Partition { network, .. } => partition(nodes, network)?,
        Fault::KillQemu { vm } => {
            let id = records().vm(vm)?.id.clone();
            let own: Vec<_> = node::qemus().into_iter().filter(|qemu| qemu.vm == id).collect();
            node::kill_qemu(world.random(|rng| rng.choice(own))?.node, &id);
            return Some(Vec::new());
        }
        Fault::Elect => {
            zookeeper::has_quorum().then(zookeeper::elect)?;
            return Some(Vec::new());
        }
        Fault::Slow { service, millis } => {
            let set = if service == Service::Ceph { ceph::slow } else { zookeeper::slow };
            knob(set, Duration::from_millis(millis))
        }
        Fault::LoseAnswers { service, percent } => {
            let set =
                if service == Service::Ceph { ceph::lose_answers } else { zookeeper::lose_answers };
            knob(set, f64::from(percent) / 100.0)
        }
        Fault::Fill { percent } => knob(ceph::fill, percent),
        Fault::Stall { vm } => {
            let disk = volumes::disk(&records().vm(vm)?.id, 0);
            knob(move |is_stalled| ceph::stall(&disk, is_stalled), true)
        }
        Fault::BreakVm { vm } => {
            let vm = records().vm(vm)?.clone();
            knob(node::vms::set_broken, Some((vm.id, node::release(vm.place.node))))
        }
        Fault::Mains => knob(power::ups::fail, true),
        Fault::LoseTarget => knob(backups::cut, true),
        _ => begin_on_node(fault, *nodes.first()?)?,
    };
    Some(vec![undo])
}

fn begin_on_node(fault: &Fault, id: NodeId) -> Option<Undo> {
    let (world, server) = (world(), world().server(id));
    match fault {
        Fault::Delay { network, millis, .. } => {
            let delay = Some(Duration::from_millis(*millis));
            return Some(disturb(vec![Disturbance {
                from: Some(id),
                to: None,
                network: *network,
                delay,
            }]));
        }
        Fault::Stop { unit, .. } => {
            let process = server.process(unit).filter(|process| process.is_running())?;
            process.stop();
            return Some(Box::new(move || process.resume()));
        }
        Fault::Clock { millis, .. } => {
            return Some(knob(
                move |new: i64| server.clock_error.with(|error| *error = new),
                *millis,
            ));
        }
        Fault::Lag { millis, .. } if server.is_coordinator => {
            return Some(knob(
                move |time| zookeeper::lag(id, time),
                Duration::from_millis(*millis),
            ));
        }
        Fault::Refuse { .. } if world.config.node(id)?.bmc.is_some() => {
            return Some(knob(move |refuses| power::refuse(id, refuses), true));
        }
        Fault::Kill { unit, .. } => {
            server.process(unit).filter(|process| !process.has_ended())?.kill();
        }
        Fault::Reboot { boot, .. } if server.is_up() && !node::is_shutting_down(id) => {
            prepare_boot(id, *boot);
            node::reboot(id);
        }
        Fault::Expire { .. } if server.is_up() && zookeeper::has_quorum() => {
            zookeeper::expire_sessions(id);
        }
        _ => return None,
    }
    Some(Box::new(|| ()))
}

/// Sets a value, which the end of the fault sets back to its default.
fn knob<T: Default + 'static>(set: impl Fn(T) + 'static, value: T) -> Undo {
    set(value);
    Box::new(move || set(T::default()))
}

fn disturb(all: Vec<Disturbance>) -> Undo {
    for disturbance in &all {
        world().network.disturb(*disturbance);
    }
    Box::new(move || {
        for disturbance in all {
            world().network.heal(disturbance);
        }
    })
}

fn cut(id: NodeId, network: Option<NetworkName>, way: Way) -> Undo {
    let sent = Disturbance { from: Some(id), to: None, network, delay: None };
    let received = Disturbance { from: None, to: Some(id), ..sent };
    let pull = move |is_pulled: bool| {
        for name in NetworkName::ALL.into_iter().filter(|name| network.is_none_or(|it| it == *name))
        {
            keeper::set_cable(id, name, !is_pulled);
        }
    };
    match way {
        Way::Both => disturb(vec![sent, received]),
        Way::Out => disturb(vec![sent]),
        Way::In => disturb(vec![received]),
        Way::Cable => knob(pull, true),
    }
}

fn partition(inside: &[NodeId], network: Option<NetworkName>) -> Option<Undo> {
    let mut all = Vec::new();
    for other in world().servers.keys().filter(|id| !inside.contains(id)) {
        let pairs = inside.iter().flat_map(|id| [(*id, *other), (*other, *id)]);
        all.extend(pairs.map(|(from, to)| Disturbance {
            from: Some(from),
            to: Some(to),
            network,
            delay: None,
        }));
    }
    (!all.is_empty()).then(|| disturb(all))
}

fn prepare_boot(id: NodeId, seconds: u64) {
    let (server, now) = (world().server(id), world().elapsed());
    server.boot_time.with(|time| *time = Duration::from_secs(seconds));
    with(|faults| faults.ended.insert(id, (server.boot_id(), now)));
}

fn cut_power(id: NodeId, boot: u64) -> Undo {
    prepare_boot(id, boot);
    let server = world().server(id);
    server.power_off();
    Box::new(move || server.power_on())
}
