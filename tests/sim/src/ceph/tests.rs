use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use serde_json::json;
use trilith_cluster::fencing::ceph as fencing;
use trilith_cluster::fencing::ceph::Storage;
use trilith_cluster::rollout::majors::ceph::Versions;
use trilith_cluster::rollout::monitors;
use trilith_cluster::vms::pools::{PoolList, QUESTION};
use trilith_host::program::Program;
use trilith_node::ceph::pools::answer::Reply;
use trilith_protocol::volumes::Command;
use trilith_protocol::volumes::groups::GroupCommand;

use super::*;
use crate::contract::ceph::{Programs, ask, blocklist_shuts_a_node_out, volumes, volumes_behave};
use crate::world::simulate;

const DISK: &str = "vm-a-disk0";

/// The programs on a node.
struct On(u16);

impl Programs for On {
    async fn run(&self, path: &'static str, arguments: &[String], input: &str) -> Result<String> {
        let (program, input) = (Program::new(path, arguments), input.to_owned());
        let process = Process::new(&world().server(id(self.0)), "test");
        let output = process.spawn(async move { program.output(input.as_bytes()).await }).await??;
        anyhow::ensure!(output.status.success(), "{output:?}");
        Ok(String::from_utf8(output.stdout)?)
    }
}

fn id(number: u16) -> NodeId {
    number.try_into().unwrap()
}

fn address(number: u16) -> IpAddr {
    let config = &world().config;
    let network = config.nodes[&id(number)].network(config.settings.ceph.public_network);
    network.unwrap().addresses[0].address.addr()
}

async fn seconds(count: u64) {
    sleep(Duration::from_secs(count)).await;
}

/// Runs a test in a cluster of three nodes with one volume. The controllers are stopped, so that they send no commands.
fn check(test: impl AsyncFnOnce() + Send) {
    let run = async move || {
        for server in world().servers.values() {
            server.power_on();
        }
        seconds(90).await;
        for server in world().servers.values() {
            server.process("controller").unwrap().stop();
        }
        assert!(is_clean() && quorum().len() == 3);
        let create = Command::Create { volume: DISK.into(), size: 10 << 30, pool: None };
        volumes(&On(1), &[create]).await.unwrap();
        test().await;
        assert_eq!(world().violations.with(|all| all.clone()), []);
    };
    simulate(crate::cluster::config(3), 1, run).unwrap();
}

/// A QEMU, and the switch that freezes it.
fn qemu(node: u16) -> (Client, Arc<AtomicBool>) {
    let frozen = Arc::new(AtomicBool::new(false));
    let own = Arc::clone(&frozen);
    let is_active = Box::new(move || !own.load(Relaxed));
    (Client::open(id(node), vec![format!("machines/{DISK}")], is_active).unwrap(), frozen)
}

fn watchers() -> usize {
    with(|ceph| ceph.sessions.watchers(DISK, None))
}

fn block(node: u16) -> Value {
    json!({ "prefix": "osd blocklist", "blocklistop": "add", "addr": format!("{}:0/0", address(node)) })
}

#[test]
fn the_model_keeps_the_contract() {
    check(async || {
        volumes_behave(&On(1)).await.unwrap();
        blocklist_shuts_a_node_out(&On(1), address(1)).await.unwrap();
    });
}

#[test]
fn the_watch_of_a_frozen_qemu_expires_and_returns() {
    check(async || {
        let (client, frozen) = qemu(2);
        frozen.store(true, Relaxed);
        seconds(24).await;
        assert_eq!((watchers(), client.can_write()), (1, false));
        seconds(8).await;
        assert_eq!(watchers(), 0);
        frozen.store(false, Relaxed);
        seconds(2).await;
        assert_eq!((watchers(), client.can_write()), (1, true));
        client.close();
        assert_eq!(watchers(), 0);
    });
}

#[test]
fn a_lock_is_handed_over_unless_its_holder_is_silent() {
    check(async || {
        let ((old, frozen), (new, _)) = (qemu(2), qemu(3));
        new.write();
        old.write();
        assert!(old.can_write() && new.can_write());
        frozen.store(true, Relaxed);
        seconds(2).await;
        let before = images()[DISK].content;
        new.write();
        assert_eq!(images()[DISK].content, before);
        seconds(31).await;
        new.write();
        frozen.store(false, Relaxed);
        assert!(images()[DISK].content > before && !old.can_write() && blocklist().is_empty());
    });
}

#[test]
fn a_block_outlasts_its_sender_and_holds_once_a_new_client_has_come() {
    check(async || {
        let (old, _) = qemu(2);
        let process = Process::new(&world().server(id(1)), "test");
        let program = Program::new(RADOS, ["admin".to_owned(), block(2).to_string()]);
        slow(Duration::from_mins(10));
        process.spawn(program.output(&[]));
        sleep(Duration::from_millis(100)).await;
        process.kill();
        assert!(blocklist().is_empty());
        while blocklist().is_empty() {
            sleep(Duration::from_millis(20)).await;
        }
        assert!(old.can_write(), "the OSDs have the older map");
        let (new, _) = qemu(3);
        assert!(new.can_write() && !old.can_write());
    });
}

#[test]
fn the_readers_of_core_see_the_loss_of_a_node() {
    check(async || {
        let names = world().servers.values().map(|it| (it.name.clone(), it.id)).collect();
        let third = world().server(id(3));
        let answer = async |command: Value| ask(&On(1), &[command]).await.unwrap().remove(0);
        answer(monitors::noout(&third.name, true)).await;
        third.power_off();
        seconds(7).await;
        let Reply::Answer(tree) = answer(fencing::osds(&third.name)).await else { panic!() };
        assert!(!serves(id(1)));
        answer(fencing::down(&[tree]).unwrap()).await;
        assert!(serves(id(1)));
        let replies = ask(&On(1), &monitors::questions()).await.unwrap();
        assert!(
            matches!(&replies[0], Reply::Answer(it) if Storage::read(it) == Storage::Available)
        );
        let (ceph, osds) = monitors::read(replies, &names).unwrap();
        assert_eq!((ceph.quorum, ceph.noout), ([id(1), id(2)].into(), [id(3)].into()));
        assert!(ceph.unclean.contains_key("active+undersized+degraded"));
        assert_ne!(monitors::objection(&answer(monitors::may_stop(&osds[&id(1)])).await), "");
        let replies = ask(&On(1), &Versions::questions()).await.unwrap();
        assert_eq!(Versions::read(replies, &names, &osds).unwrap().daemons.len(), 3);
        let Reply::Answer(space) = answer(QUESTION.parse().unwrap()).await else { panic!() };
        assert_eq!(PoolList::read(space, std::iter::empty()).unwrap().lacks("machines"), None);
    });
}

#[test]
fn an_interrupted_rollback_leaves_a_mixed_content_and_a_watch() {
    check(async || {
        let (snapshot, members) = (|| "monday".to_owned(), || vec![DISK.to_owned()]);
        let group = |command| Command::Group { name: "vm-a".into(), command };
        let take = group(GroupCommand::Take { snapshot: snapshot(), members: members() });
        let back = [group(GroupCommand::Rollback { snapshot: snapshot(), members: members() })];
        volumes(&On(1), &[take]).await.unwrap();
        let process = Process::new(&world().server(id(1)), "test");
        let line = format!("{}\n", json!(back[0]));
        let program = Program::new(storage::PROGRAM, ["libvirt"]);
        process.spawn(async move { program.output(line.as_bytes()).await });
        seconds(10).await;
        process.kill();
        assert!(images()[DISK].is_rolling_back && images()[DISK].content != 0 && watchers() == 1);
        volumes(&On(2), &back).await.unwrap();
        assert!(!images()[DISK].is_rolling_back && images()[DISK].content == 0);
    });
}
