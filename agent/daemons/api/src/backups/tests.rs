use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use serde_json::{Value, json};
use trilith_cluster::backups::copies::Outcome;
use trilith_cluster::backups::jobs::{Job, Work};
use trilith_cluster::records::{self, Key};
use trilith_cluster::vms::Vm;
use trilith_cluster::vms::moves::requested;
use trilith_cluster::vms::snapshots::{Action, Witnesses, begun};
use trilith_protocol::drain::Progress;
use trilith_types::names::{NodeId, VmId};

use super::groups::protected;
use super::run::Run;
use super::{busy, lanes};
use crate::api::Api;
use crate::records::{Handle, Records};
use crate::work::{Stop, WorkError};

fn id() -> VmId {
    "0d0d7e3e-6b0e-4d7b-9b43-8c2e54f8a9c2".to_owned().try_into().unwrap()
}

/// Three nodes and a VM that runs on the third one. `keeper` is the state of all keepers.
fn records(keeper: &Value) -> Records {
    let node = json!({"name": "hv", "boot": "b", "vms": {}, "keeper": keeper});
    let value: Vm = serde_json::from_value(json!({
        "format": 1,
        "id": id(),
        "name": "web01",
        "spec": {"memory": 1 << 30, "disks": [{"size": 1 << 30}]},
        "power": "on",
        "place": {"node": 3, "start": {"boot": "b", "number": 1}},
        "volumes": "ready",
        "created": 7,
        "creator": "admin",
    }))
    .unwrap();
    let all = [1, 2, 3].map(|id: u16| NodeId::try_from(id).unwrap());
    let mut records = records::Snapshot::default();
    records.set(&Key::of(&value), &value, 3, 16);
    for id in all {
        records.set(&Key::report(id), &serde_json::from_value(node.clone()).unwrap(), 0, 1);
        records.set(&Key::alive(id), &(), 0, 2);
    }
    records.into()
}

#[tokio::test(start_paused = true)]
async fn work_on_volumes_is_aborted_when_the_node_of_their_vm_is_cut_off() {
    let (id, (sender, handle)) = (id(), Handle::changing(records(&json!({}))));
    let slow = tokio::time::sleep(Duration::from_hours(5));
    assert!(protected(&handle, Witnesses::Two, &id, slow).await.is_ok());
    let mut work = Box::pin(protected(&handle, Witnesses::Two, &id, pending::<()>()));
    assert!(work.as_mut().now_or_never().is_none());
    sender.send(Ok(Arc::new(records(&json!({"late": [3]}))))).unwrap();
    assert!(matches!(work.now_or_never(), Some(Err(Stop::Failed(_)))));
    sender.send(Err("no quorum".into())).unwrap();
    assert!(matches!(protected(&handle, Witnesses::Two, &id, async {}).await, Err(Stop::Lost(_))));
}

fn rolling_back(percent: u8) -> Records {
    let mut records = records(&json!({}));
    records.snapshot.rollbacks = [(id(), percent)].into();
    let vm = &mut records.snapshot.vms.get_mut(&id()).unwrap().value;
    let snapshot = vm.new_snapshot("monday".to_owned().try_into().unwrap(), 7);
    *vm = begun(vm, Action::Rollback, snapshot);
    records
}

/// Whether a backup waits until the VM is calm, which it is after these states. Each lasts for 40 minutes.
async fn waits_through(mut states: Vec<Records>) -> bool {
    let (ids, (sender, handle)) = ([id()], Handle::changing(states.remove(0)));
    let change = async {
        for next in states.into_iter().chain([records(&json!({}))]) {
            tokio::time::sleep(Duration::from_mins(40)).await;
            sender.send(Ok(Arc::new(next))).unwrap();
        }
    };
    tokio::join!(busy::wait(&handle, &ids, |_| true), Box::pin(change)).0
}

#[tokio::test(start_paused = true)]
async fn a_backup_waits_for_a_rollback_as_long_as_it_makes_progress() {
    for (percents, ends) in [([1, 2, 3, 4, 5, 6], true), ([1, 0, 1, 0, 1, 0], false)] {
        let states = [0].into_iter().chain(percents).map(rolling_back).collect();
        assert_eq!(waits_through(states).await, ends);
    }
}

/// The VM should move. Its node reports 90 % for the move of `copied`, as in each later round of a busy VM.
fn moving(copied: Option<VmId>, is_alive: bool) -> Records {
    let mut records = records(&json!({}));
    let [to, from] = [1, 3].map(|id: u16| NodeId::try_from(id).unwrap());
    let vm = &mut records.snapshot.vms.get_mut(&id()).unwrap().value;
    *vm = requested(vm, to, 7);
    let progress = Progress { number: 7, percent: 90, failed: None };
    records.snapshot.nodes.get_mut(&from).unwrap().moving.extend(copied.map(|id| (id, progress)));
    records.snapshot.alive.retain(|id| is_alive || *id != from);
    records
}

#[tokio::test(start_paused = true)]
async fn a_backup_waits_for_a_move_as_long_as_a_live_node_copies() {
    let other: VmId = "1d0d7e3e-6b0e-4d7b-9b43-8c2e54f8a9c2".to_owned().try_into().unwrap();
    for (case, copied, alive, ends) in [
        ("the percentage repeats", Some(id()), 7, true),
        ("another VM moves first", Some(other), 7, true),
        ("no move begins", None, 7, false),
        ("the node falls silent", Some(id()), 3, false),
        ("it is silent for less than an hour", Some(id()), 6, true),
    ] {
        let states = (0..7).map(|step| moving(copied.clone(), step < alive)).collect();
        assert_eq!(waits_through(states).await, ends, "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_backup_stops_waiting_for_a_rollback() {
    let (_sender, handle) = Handle::changing(rolling_back(0));
    assert_eq!(busy::wait(&handle, &[id()], |_| false).now_or_never(), Some(true));
}

/// A backup of the VM that the first node has begun.
fn job() -> Job {
    let (target, work) = ("usb".to_owned().try_into().unwrap(), Work::Backup([id()].into()));
    let job = Job::new("1".into(), target, ("back up web01".into(), work), ("admin", 0));
    Job { node: Some(NodeId::try_from(1_u16).unwrap()), ..job }
}

fn with_job(mut records: Records, job: &Job) -> Records {
    records.snapshot.set(&Key::of(job), job, 0, 17);
    records
}

fn on_first_node(handle: Handle, job: Job) -> Run {
    let nodes = json!({"1": {"name": "hv1", "coordinator": true, "addresses": ["10.0.0.1"]}});
    let settings = json!({"cluster": "attic", "node": 1, "nodes": nodes, "zookeeper": []});
    let api = Api::new(serde_json::from_value(settings).unwrap(), None, handle);
    Run::new(&api, job)
}

#[tokio::test(start_paused = true)]
async fn a_backup_waits_for_a_late_node_that_reports() {
    let (ids, (sender, handle)) = ([id()], Handle::changing(records(&json!({"late": [3]}))));
    let mut wait = Box::pin(busy::recover(&handle, Witnesses::Two, &ids, |_| true));
    assert!(wait.as_mut().now_or_never().is_none());
    sender.send(Ok(Arc::new(records(&json!({}))))).unwrap();
    assert!(wait.now_or_never().is_some());
    sender.send(Ok(Arc::new(moving(None, false)))).unwrap();
    assert!(
        busy::recover(&handle, Witnesses::Two, &ids, |_| true).now_or_never().is_some(),
        "it is silent"
    );
}

#[tokio::test(start_paused = true)]
async fn a_failed_copy_is_postponed_once_and_counts_only_while_its_vm_is_wanted() {
    let all = Job { work: Work::Backup([].into()), ..job() };
    let helped = Job { node: Some(NodeId::try_from(2_u16).unwrap()), ..job() };
    let failed = || Outcome::Failed("web01: gone".into());
    for (job, present, is_last, expected) in [
        (all.clone(), Records::default(), false, Outcome::Done),
        (all, records(&json!({})), false, failed()),
        (job(), Records::default(), false, failed()),
        (helped, records(&json!({})), false, Outcome::Postponed),
        (job(), rolling_back(0), false, Outcome::Postponed),
        (job(), moving(Some(id()), true), false, Outcome::Postponed),
        (job(), rolling_back(0), true, failed()),
    ] {
        let (_sender, handle) = Handle::changing(with_job(present, &job));
        let (run, done) =
            (on_first_node(handle, job), Err(Stop::Failed(WorkError::failed("gone"))));
        assert_eq!(lanes::outcome(&run, (id().as_str(), "web01"), is_last, done), Ok(expected));
    }
}
