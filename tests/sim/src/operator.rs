//! The operator, who sends the actions of a plan to the real API of a random node.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use trilith_cluster::rollout::command::Command;
use trilith_cluster::vms::Volumes;
use trilith_types::names::NodeId;
use trilith_types::version::Version;
use trilith_types::vms::{UPSTREAM, volumes};

use crate::faults::find;
use crate::plan::{Action, line};
use crate::truth::{Records, records, should_run};
use crate::world::{State, world};
use crate::{api, ceph, node};

mod ledger; // the changes that the API has acknowledged

use ledger::{Fact, Ledger, Outcome};

/// The memory of each VM in bytes. All VMs of a plan fit on one node.
const MEMORY: u64 = 128 << 20;

#[derive(Default)]
struct Operator {
    ledger: Ledger,
    /// The node that each VM had at the last request about it.
    sources: BTreeMap<u16, NodeId>,
    /// The number of requests that may end a guest, by the name of its VM.
    stops: BTreeMap<String, usize>,
    snapshots: u32,
    has_shut_down: bool,
}

struct Request {
    method: &'static str,
    path: String,
    body: Option<Value>,
    /// The fact that it changes, with its new value.
    change: Option<(Fact, bool)>,
}

impl Operator {
    fn next_snapshot(&mut self) -> u32 {
        self.snapshots += 1;
        self.snapshots
    }
}

fn with<R>(work: impl FnOnce(&mut Operator) -> R) -> R {
    world().model::<State<Operator>>().with(work)
}

/// The node that a VM had at the last request about it.
pub(crate) fn source(vm: u16) -> Option<NodeId> {
    with(|it| it.sources.get(&vm).copied())
}

/// The number of requests so far that may end the guest of a VM.
pub(crate) fn stops(name: &str) -> usize {
    with(|it| it.stops.get(name).copied().unwrap_or_default())
}

/// Whether the operator has asked for a shutdown of the cluster, and so has to switch the servers on.
pub(crate) fn has_shut_down() -> bool {
    with(|it| it.has_shut_down)
}

/// The violation if the records or Ceph lack an acknowledged change.
pub(crate) fn lost() -> Option<String> {
    let records = records();
    with(|it| it.ledger.lost(|fact| value(fact, &records)))
}

/// A random node that the operator's computer reaches; if there is none, the first one.
pub(crate) fn contact() -> Option<NodeId> {
    let world = world();
    let all = || world.servers.keys().copied();
    let passes = |from, to| world.network.outside_delay(from, to).is_some();
    let reached: Vec<NodeId> =
        all().filter(|id| passes(Some(*id), None) && passes(None, Some(*id))).collect();
    world.random(|rng| rng.choice(reached)).or_else(|| all().next())
}

/// The release of the last rollout, unless all nodes run it and the VMs of the last node are ready.
pub(crate) fn missing_release(records: &Records) -> Option<&Version> {
    let request = records.rollout.as_ref()?;
    let version = &request.version;
    let is_held = records.watch.as_ref().is_some_and(|watch| watch.holds(request));
    let is_missing = world().servers.keys().any(|id| node::release(*id) < *version);
    (is_missing || is_held || records.upgrading.is_some()).then_some(version)
}

/// Carries out an action.
///
/// # Errors
/// It was skipped or refused, or has no answer.
pub(crate) async fn act(action: Action) -> Result<(), String> {
    let result = match action {
        Action::Upgrade => command(upgrade()).await,
        Action::Abort => command(Command::Abort).await,
        Action::SwitchOn => {
            world().servers.values().for_each(|server| server.power_on());
            Ok(())
        }
        _ => {
            let request = request(action).ok_or("its VM or its node does not exist")?;
            if request.change.is_some_and(|(fact, new)| !with(|it| it.ledger.send(fact, new))) {
                return Err("an earlier request has no answer yet".to_owned());
            }
            world().note(format_args!("ACTION {}", line(&action)));
            send(action, request).await
        }
    };
    let text = result.as_ref().map_or_else(String::as_str, |()| "accepted");
    world().note(format_args!("answer to {}: {text:.160}", line(&action)));
    result
}

fn upgrade() -> Command {
    let records = records();
    let last = records.rollout.as_ref().and_then(|it| it.version.as_str().parse::<u64>().ok());
    let missing = missing_release(&records).cloned();
    let again = missing.is_some();
    let version = missing.unwrap_or_else(|| Version::number(last.unwrap_or(1) + 1));
    Command::Upgrade { version, again, without: [].into() }
}

async fn command(command: Command) -> Result<(), String> {
    node::command(contact().ok_or("there is no node")?, command).await.map(drop)
}

fn request(action: Action) -> Option<Request> {
    let new = |method, path: String, body, change| Some(Request { method, path, body, change });
    let of_vm = |vm: u16, rest: &str| {
        let node = records().vm(vm)?.place.node;
        with(|it| it.sources.insert(vm, node));
        Some(format!("/v1/vms/vm{vm}{rest}"))
    };
    match action {
        Action::Create { vm } => {
            new("POST", "/v1/vms".into(), Some(creation(vm)), Some((Fact::Exists(vm), true)))
        }
        Action::Delete { vm } => {
            new("DELETE", of_vm(vm, "")?, None, Some((Fact::Exists(vm), false)))
        }
        Action::Start { vm } | Action::Stop { vm } => {
            let is_on = matches!(action, Action::Start { .. });
            let body = json!({"power": if is_on { "on" } else { "off" }});
            new("PATCH", of_vm(vm, "")?, Some(body), Some((Fact::On(vm), is_on)))
        }
        Action::Suspend { vm } => new("POST", of_vm(vm, "/suspend")?, None, None),
        Action::Resume { vm } => new("POST", of_vm(vm, "/resume")?, None, None),
        Action::Move { vm, to } => {
            let body = json!({"to": to.and_then(find).map(|id| format!("n{id}"))});
            new("POST", of_vm(vm, "/move")?, Some(body), None)
        }
        Action::Snapshot { vm } => {
            let number = with(Operator::next_snapshot);
            let (body, fact) = (json!({"name": format!("s{number}")}), Fact::Snapshot(vm, number));
            new("POST", of_vm(vm, "/snapshots")?, Some(body), Some((fact, true)))
        }
        Action::Drain { node } | Action::Undrain { node } => {
            let (id, drains) = (find(node)?, matches!(action, Action::Drain { .. }));
            let path = format!("/v1/nodes/n{id}/{}", if drains { "drain" } else { "undrain" });
            new("POST", path, drains.then(|| json!({})), Some((Fact::Drained(id), drains)))
        }
        Action::Primary { node } => {
            new("POST", format!("/v1/nodes/n{}/primary", find(node)?), None, None)
        }
        Action::Hold { seconds } => {
            new("PUT", "/v1/hold".into(), Some(json!({"seconds": seconds})), None)
        }
        Action::EndHold => new("DELETE", "/v1/hold".into(), None, None),
        Action::Backup => new(
            "POST",
            format!("/v1/targets/{}/backups", api::TARGET),
            Some(json!({"vms": []})),
            None,
        ),
        Action::Shutdown => new("PUT", "/v1/cluster/shutdown".into(), None, None),
        Action::Upgrade | Action::Abort | Action::SwitchOn => None,
    }
}

/// The request for a VM with a disk and a network card. Each seventh one has no high availability. Each fifth one
/// releases its memory. Each sixth one is ready when its guest agent runs. With a UPS, there are two classes.
pub(crate) fn creation(vm: u16) -> Value {
    let mut body = api::small_vm(&format!("vm{vm}"), MEMORY);
    body["spec"]["nics"] = json!([{"network": UPSTREAM}]);
    body["spec"]["ha"] = json!(!vm.is_multiple_of(7));
    body["spec"]["release_memory"] = json!(vm.is_multiple_of(5));
    if world().config.settings.ups.is_some() {
        body["spec"]["startup"] = json!({"class": vm % 2});
    }
    if vm.is_multiple_of(6) {
        body["spec"]["startup"]["ready"] = json!("agent");
    }
    body
}

/// Sends a request. Without a clear result, it is sent once more with the same key.
async fn send(
    action: Action,
    Request { method, path, body, change }: Request,
) -> Result<(), String> {
    let key = format!("00000000-0000-4000-8000-{:012x}", world().random(|rng| rng.u64(..1 << 48)));
    let (mut outcome, mut result) = (Outcome::Unknown, Ok(()));
    for _ in 0..2 {
        allow_end(action);
        let node = contact().ok_or("there is no node")?;
        (outcome, result) = match api::request(node, method, &path, body.clone(), Some(&key)).await
        {
            Ok((200..300, _)) => (Outcome::Done, Ok(())),
            Ok((status, problem)) => {
                let outcome = if status < 500 { Outcome::Refused } else { Outcome::Unknown };
                (outcome, Err(format!("{status} {}", problem["detail"])))
            }
            Err(reason) => (Outcome::Unknown, Err(reason)),
        };
        if outcome != Outcome::Unknown {
            break;
        }
        if let Some((fact, new)) = change {
            with(|it| it.ledger.doubt(fact, new));
        }
    }
    if let Some((fact, _)) = change {
        with(|it| it.ledger.answer(fact, outcome));
    }
    result
}

/// Notes the ways in which an action may leave a VM off.
fn allow_end(action: Action) {
    match action {
        Action::Stop { vm } | Action::Delete { vm } => {
            with(|it| *it.stops.entry(format!("vm{vm}")).or_default() += 1);
        }
        Action::Shutdown => with(|it| it.has_shut_down = true),
        // A guest that was asked to shut down may still do so, long after the start.
        Action::Start { vm }
            if records().vm(vm).is_some_and(|it| it.place.start.is_some() && !should_run(it)) =>
        {
            with(|it| it.ledger.doubt(Fact::On(vm), false));
        }
        _ => {}
    }
}

/// The true value of a fact; `None`: its VM is deleted.
fn value(fact: Fact, records: &Records) -> Option<bool> {
    let existing = |vm| records.vm(vm).filter(|it| it.volumes != Volumes::Deleted);
    Some(match fact {
        Fact::Exists(vm) => existing(vm).is_some(),
        Fact::On(vm) => should_run(existing(vm)?),
        Fact::Drained(node) => records.drained.contains(&node),
        Fact::Snapshot(vm, number) => {
            let disk = ceph::image(&volumes::disk(&existing(vm)?.id, 0)).unwrap_or_default();
            disk.snapshots.keys().any(|label| label.starts_with(&format!("s{number}:")))
        }
    })
}
