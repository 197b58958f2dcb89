use std::collections::BTreeSet;

use trilith_cluster::backups::api::path;
use trilith_cluster::backups::{BackupId, STATE};
use trilith_config::cluster_file::Config;
use trilith_types::names::VmId;
use trilith_types::vms::volumes;

use super::*;
use crate::world::network::Disturbance;
use crate::world::simulate;
use crate::{backups, ceph, cluster, node, zookeeper};

mod balance;
mod certificate;
mod copies;
mod disks;
mod dns;
mod jobs;
mod people;
mod room;
mod shares;

const MEMORY: u64 = 256 << 20;
const SECOND: Duration = Duration::from_secs(1);

fn id(node: u16) -> NodeId {
    node.try_into().unwrap()
}

/// The last node, a hypervisor.
fn last() -> NodeId {
    *world().servers.keys().next_back().unwrap()
}

/// Runs a test on a cluster of three coordinators and a hypervisor, which breaks no promise meanwhile.
fn on_cluster(seed: u64, test: impl AsyncFnOnce() + Send) {
    with_config(cluster::config(4), seed, test);
}

fn with_config(config: Config, seed: u64, test: impl AsyncFnOnce() + Send) {
    let main = async move || {
        cluster::start().await.unwrap();
        all_is_well().await;
        test().await;
        world().violations.with(|all| all.clone())
    };
    let violations = simulate(config, seed, main).unwrap();
    assert!(violations.is_empty(), "{violations:?}");
}

/// Repeats a question each second until it succeeds, for at most a quarter of an hour.
async fn until<T>(ask: impl AsyncFn() -> Result<T, String>) -> T {
    let end = world().elapsed() + Duration::from_mins(15);
    loop {
        match ask().await {
            Ok(answer) => return answer,
            Err(last) => assert!(world().elapsed() < end, "{last}"),
        }
        sleep(SECOND).await;
    }
}

async fn all_is_well() {
    until(async || {
        let (is_well, text) = headline(last()).await?;
        is_well.then_some(()).ok_or(text)
    })
    .await;
}

/// Waits for the end of a task or a job, and returns it.
async fn ended(path: &str) -> Value {
    until(async || match request(last(), "GET", path, None, None).await? {
        (200, it) if it["state"] != "running" => Ok(it),
        other => Err(format!("{path}: {other:?}")),
    })
    .await
}

/// Repeats a change with one key until it is accepted, and waits until its task is done. The hypervisor refers each
/// request to a coordinator.
async fn change(method: &str, path: &str, body: Option<Value>) -> Value {
    let key = format!("00000000-0000-4000-8000-{:012x}", world().random(|rng| rng.u32(..)));
    let (status, answer) =
        until(async || match request(last(), method, path, body.clone(), Some(&key)).await? {
            (500.., problem) => Err(problem.to_string()),
            answer => Ok(answer),
        })
        .await;
    // The first request may have removed the VM already.
    assert!(status == 202 || (status, method) == (404, "DELETE"), "{method} {path}: {answer}");
    let task = ended(&format!("/v1/tasks/{key}")).await;
    assert_eq!(task["state"], "done", "{task}");
    answer
}

async fn create(name: &str) -> VmId {
    let answer = change("POST", "/v1/vms", Some(small_vm(name, MEMORY))).await;
    // The schedule of backups runs at once for the first VM of a cluster.
    until(async || numbers(STATE).pop().ok_or_else(|| "no schedule has run".to_owned())).await;
    serde_json::from_value(answer["vms"][0]["id"].clone()).unwrap()
}

/// Waits until a VM has a single QEMU, which runs, and returns its node.
async fn host(vm: &VmId) -> NodeId {
    until(async || {
        let own: Vec<_> = node::qemus().into_iter().filter(|it| it.vm == *vm).collect();
        match own.as_slice() {
            [one] if one.executes => Ok(one.node),
            _ => Err(format!("{vm} has {} QEMUs, and not one that runs", own.len())),
        }
    })
    .await
}

async fn create_move_and_delete(name: &str) {
    let vm = create(name).await;
    let to = if host(&vm).await == id(1) { 2 } else { 1 };
    change("POST", &format!("/v1/vms/{name}/move"), Some(json!({"to": format!("n{to}")}))).await;
    assert_eq!(host(&vm).await, id(to));
    change("DELETE", &format!("/v1/vms/{name}"), None).await;
    assert!(node::qemus().is_empty());
    assert!(!ceph::images().keys().any(|it| it.starts_with(&volumes::all(&vm))));
}

/// Requests a job, and waits for its end.
async fn job(path: &str, body: Value) -> Value {
    let (status, job) = request(id(1), "POST", path, Some(body), None).await.unwrap();
    assert_eq!(status, 201, "{job}");
    ended(&format!("/v1/jobs/{}", job["id"].as_str().unwrap())).await
}

async fn back_up(name: &str) -> Value {
    job(&format!("/v1/targets/{TARGET}/backups"), json!({"vms": [name]})).await
}

/// The numbers of the backups of a series.
fn numbers(series: &str) -> Vec<u32> {
    backups::stored().into_keys().filter(|it| it.series == series).map(|it| it.number).collect()
}

#[test]
fn a_vm_is_created_moved_and_deleted() {
    on_cluster(1, async || {
        create_move_and_delete("web").await;
        assert!(ceph::images().is_empty());
        all_is_well().await;
    });
}

#[test]
fn a_repeated_key_changes_a_vm_once_although_zookeeper_loses_answers() {
    on_cluster(2, async || {
        zookeeper::lose_answers(0.1);
        for round in 0..5 {
            create_move_and_delete(&format!("web{round}")).await;
        }
        let (key, body) = (Some("00000000-0000-4000-8000-000000000001"), small_vm("db", MEMORY));
        let send = async |node| request(id(node), "POST", "/v1/vms", Some(body.clone()), key).await;
        zookeeper::lose_answers(1.0);
        drop(send(1).await);
        zookeeper::lose_answers(0.0);
        let mut ids = BTreeSet::new();
        for node in 1..=3 {
            let accepted = async || match send(node).await? {
                (202, answer) => Ok(answer["vms"][0]["id"].as_str().unwrap().to_owned()),
                other => Err(format!("{other:?}")),
            };
            ids.insert(until(accepted).await);
        }
        assert_eq!(ids.len(), 1, "{ids:?}");
        host(&ids.pop_first().unwrap().try_into().unwrap()).await;
        assert_eq!(node::qemus().len(), 1);
    });
}

#[test]
fn a_stopped_api_and_a_cut_cable_give_no_answer() {
    on_cluster(3, async || {
        let ask = async |node| request(id(node), "GET", "/v1/vms", None, None).await.map(|it| it.0);
        let api = world().server(id(4)).process("api").unwrap();
        api.stop();
        assert!(ask(4).await.is_err());
        api.resume();
        let cut = Disturbance { from: Some(id(3)), to: None, network: None, delay: None };
        assert_eq!(ask(3).await, Ok(200));
        world().network.disturb(cut);
        assert!(ask(3).await.is_err());
        let (is_well, text) = until(async || headline(id(1)).await).await;
        assert!(!is_well && text.contains("n3"), "{text}");
    });
}

#[test]
fn a_node_without_zookeeper_soon_stops_answering_from_its_old_records() {
    on_cluster(3, async || {
        let ask = async || request(id(3), "GET", "/v1/vms", None, None).await.map(|it| it.0);
        assert_eq!(ask().await, Ok(200));
        for (from, to) in [(1, 3), (2, 3), (3, 1), (3, 2)] {
            let (from, to) = (Some(id(from)), Some(id(to)));
            world().network.disturb(Disturbance { from, to, network: None, delay: None });
        }
        sleep(16 * SECOND).await;
        assert_eq!(ask().await, Ok(503));
    });
}

#[test]
fn a_backup_equals_its_snapshot_and_is_restored() {
    on_cluster(4, async || {
        let vm = create("web").await;
        change("PATCH", "/v1/vms/web", Some(json!({"power": "cut"}))).await;
        ceph::set_content(&volumes::disk(&vm, 0), u64::MAX);
        let done = back_up("web").await;
        assert_eq!(done["state"], "done", "{done}");
        let is_own = |backup: &BackupId| done["id"] == backup.job.as_str();
        let (backup, stored) = backups::stored().into_iter().find(|it| is_own(&it.0)).unwrap();
        let disk = &stored.parts["disk0"];
        assert_eq!((disk.content, disk.in_snapshot), (u64::MAX, u64::MAX));
        let restore = format!("{}/restore", path(TARGET, &backup));
        let done = job(&restore, json!({"name": "copy"})).await;
        assert_eq!(done["state"], "done", "{done}");
        let (_, copy) = request(id(1), "GET", "/v1/vms/copy", None, None).await.unwrap();
        let copy: VmId = serde_json::from_value(copy["id"].clone()).unwrap();
        assert_eq!(ceph::image(&volumes::disk(&copy, 0)).unwrap().content, u64::MAX);
    });
}

#[test]
fn a_backup_fails_while_its_target_is_away() {
    on_cluster(5, async || {
        let vm = create("web").await;
        let before = numbers(vm.as_str());
        backups::cut(true);
        assert_eq!(back_up("web").await["state"], "failed");
        assert_eq!(numbers(vm.as_str()), before);
        backups::cut(false);
        assert_eq!(back_up("web").await["state"], "done");
        assert_eq!(numbers(vm.as_str()).len(), before.len() + 1);
    });
}
