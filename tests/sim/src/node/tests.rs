use std::collections::BTreeSet;

use tokio::time::sleep;
use trilith_cluster::records::TREE;
use trilith_cluster::rollout::RequestState;
use trilith_cluster::vms::NodeVms;
use trilith_host::fs::Durability;
use trilith_lifecycle::update;

use super::*;
use crate::truth::records;
use crate::world::network::Disturbance;
use crate::world::server::Power;
use crate::world::simulate;
use crate::{api, ceph, cluster, operator, zookeeper};

fn id(number: u16) -> NodeId {
    number.try_into().unwrap()
}

fn run(nodes: u16, test: impl AsyncFnOnce() + Send) {
    let main = async move || {
        cluster::start().await.unwrap();
        sleep(Duration::from_mins(1)).await;
        test().await;
        assert_eq!(world().violations.with(|all| all.clone()), []);
    };
    simulate(cluster::config(nodes), 1, main).unwrap();
}

async fn until(minutes: u64, mut holds: impl AsyncFnMut() -> bool) {
    let end = world().elapsed() + Duration::from_mins(minutes);
    while !holds().await {
        assert!(world().elapsed() < end, "{:#?}", world().story.with(|story| story.clone()));
        sleep(Duration::from_secs(2)).await;
    }
}

fn upgrade(again: bool) -> Command {
    Command::Upgrade { version: Version::number(2), again, without: BTreeSet::new() }
}

async fn is_over() -> bool {
    let view = rollout(id(1)).await;
    view.is_ok_and(|view| view.request.as_ref().is_some_and(|request| view.is_over(request)))
}

async fn has_failed() -> bool {
    let Ok(view) = rollout(id(1)).await else { return false };
    view.upgrading.is_none() && view.request.iter().any(|it| !view.failures(it).is_empty())
}

fn releases() -> BTreeSet<Version> {
    world().servers.keys().map(|node| release(*node)).collect()
}

#[test]
fn one_server_gets_its_vm_back_after_the_loss_of_zookeeper() {
    run(1, async || {
        let vm = Some(operator::creation(1));
        let (code, answer) = api::request(id(1), "POST", "/v1/vms", vm, None).await.unwrap();
        assert_eq!(code, 202, "{answer}");
        let executes = async || qemus().iter().any(|it| it.executes);
        until(3, executes).await;
        sleep(Duration::from_secs(15)).await;
        let before = (records().vm(1).unwrap().id.clone(), ceph::images().len());
        let server = world().server(id(1));
        server.power_off();
        sleep(Duration::from_secs(15)).await;
        zookeeper::erase();
        server.power_on();
        until(20, executes).await;
        assert_eq!((records().vm(1).unwrap().id.clone(), ceph::images().len()), before);
    });
}

#[test]
fn a_rollout_restarts_one_node_at_a_time_and_not_while_it_is_paused() {
    run(3, async || {
        command(id(1), upgrade(false)).await.unwrap();
        assert_eq!(command(id(1), Command::Pause).await.unwrap().state, RequestState::Paused);
        sleep(Duration::from_mins(2)).await;
        assert_eq!(releases(), [Version::number(1)].into());
        command(id(2), Command::Resume).await.unwrap();
        until(20, async || {
            assert!(world().servers.values().filter(|it| !it.is_up()).count() <= 1);
            is_over().await
        })
        .await;
        assert_eq!((releases(), ceph::flags()), ([Version::number(2)].into(), BTreeSet::new()));
    });
}

#[test]
fn a_rollout_restarts_a_vm_that_refuses_to_move_and_brings_a_pinned_one_back() {
    run(3, async || {
        for number in [1, 2] {
            let mut vm = operator::creation(number);
            vm["spec"]["placement"] = json!({"nodes": ["n1"]});
            vm["spec"]["upgrade_restart"] = json!(number == 1);
            let (code, answer) =
                api::request(id(1), "POST", "/v1/vms", Some(vm), None).await.unwrap();
            assert_eq!(code, 202, "{answer}");
        }
        let are_home =
            async || qemus().iter().filter(|it| it.executes && it.node == id(1)).count() == 2;
        until(3, are_home).await;
        let fixed = records().vm(1).unwrap().id.clone();
        vms::fix(fixed.clone());
        command(id(1), upgrade(false)).await.unwrap();
        until(20, is_over).await;
        until(3, are_home).await;
        let all: Vec<_> = ends().into_iter().map(|it| (it.vm, it.why)).collect();
        assert_eq!(all, [(fixed, Why::Shutdown)]);
        until(1, async || zookeeper::entries().contains_key(&format!("{TREE}/repaired"))).await;
    });
}

#[test]
fn a_release_that_panics_falls_back_after_three_tries_and_stops_the_rollout() {
    run(3, async || {
        let nodes = [1, 2, 3].map(id);
        for node in nodes {
            set_defect(node, &Version::number(2), Some(Defect::Panics));
        }
        command(id(1), upgrade(false)).await.unwrap();
        until(15, has_failed).await;
        let boots = nodes.map(|node| world().server(node).power());
        let count = |number| boots.iter().filter(|it| **it == Power::Up(number)).count();
        assert_eq!((count(1), count(5), releases()), (2, 1, [Version::number(1)].into()));
        for node in nodes {
            set_defect(node, &Version::number(2), None);
        }
        command(id(1), upgrade(true)).await.unwrap();
        until(20, is_over).await;
    });
}

#[test]
fn the_health_check_gives_up_a_release_with_a_new_problem() {
    run(1, async || {
        set_defect(id(1), &Version::number(2), Some(Defect::Unhealthy));
        let (source, trust) = ("https://releases.invalid/", cluster::FINGERPRINT);
        let request = json!({"version": "2", "source": source, "trust": trust, "activate": true, "trial": 30});
        let path = format!("{}/{}", update::FOLDER, update::REQUEST);
        world().server(id(1)).write(path, request.to_string(), Durability::Cached);
        until(10, async || status(id(1)).trial.is_some_and(|it| !it.failed.is_empty())).await;
        assert_eq!(release(id(1)), Version::number(1));
        let failed = status(id(1)).trial.unwrap().failed;
        assert!(failed.all()[0].why.contains("no driver"), "{failed:?}");
    });
}

#[test]
fn a_second_coordinator_may_not_shut_down() {
    run(3, async || {
        let off = shutdown::Command { action: Action::Poweroff, force: false };
        ask_shutdown(id(3), off).await.unwrap();
        until(2, async || world().server(id(3)).power() == Power::Off).await;
        sleep(Duration::from_mins(1)).await;
        let refusal = ask_shutdown(id(2), off).await.unwrap_err();
        assert!(refusal.contains("409") && !is_shutting_down(id(2)), "{refusal}");
    });
}

#[test]
fn a_node_reports_the_loss_of_its_gateway() {
    run(3, async || {
        let upstream = || {
            let entries = zookeeper::entries();
            let report = &entries[&format!("{TREE}/nodes/2")];
            serde_json::from_slice::<NodeVms>(report).unwrap().upstream
        };
        until(2, async || upstream().works).await;
        let (from, network) = (Some(id(2)), Some(NetworkName::Upstream));
        let cut = Disturbance { from, to: None, network, delay: None };
        world().network.disturb(cut);
        until(3, async || upstream().lost_after.is_some()).await;
        world().network.heal(cut);
        until(2, async || upstream().works).await;
    });
}
