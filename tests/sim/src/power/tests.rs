use std::assert_matches;
use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;
use trilith_cluster::fencing::bmc::Problems;
use trilith_cluster::records::TREE;
use trilith_config::cluster_file::NetworkName;
use trilith_types::names::NodeId;
use trilith_types::status::ServiceRole;

use super::*;
use crate::cluster::{config, start};
use crate::world::simulate;
use crate::zookeeper;

fn id(number: u16) -> NodeId {
    number.try_into().unwrap()
}

fn in_cluster(test: impl AsyncFnOnce() + Send) {
    let run = async move || {
        start().await.unwrap();
        sleep(Duration::from_mins(1)).await;
        test().await;
    };
    simulate(config(3), 1, run).unwrap();
}

async fn post(stream: Stream, path: &str, body: Value) -> StatusCode {
    let request = Request::post(path).header("host", "sim").body(body.to_string()).unwrap();
    trilith_http::send(stream, request).await.unwrap().status()
}

#[test]
fn the_controller_reports_only_the_bmc_that_refuses() {
    in_cluster(async || {
        refuse(id(2), true);
        sleep(Duration::from_mins(7)).await;
        let record = zookeeper::entries().remove(&format!("{TREE}/bmcs")).unwrap();
        let problems: Problems = serde_json::from_slice(&record).unwrap();
        assert_eq!(problems.keys().collect::<Vec<_>>(), [&id(2)], "{problems:?}");
        assert!(problems[&id(2)].contains("503"), "{problems:?}");
    });
}

#[test]
fn a_bmc_cuts_the_power_after_its_answer() {
    in_cluster(async || {
        let host = world().config.nodes[&id(3)].bmc.clone().unwrap().address;
        let stream = bmc::connect(id(1), host).await.unwrap();
        let path = "/redfish/v1/Systems/1/Actions/ComputerSystem.Reset";
        assert_eq!(post(stream, path, json!({ "ResetType": "ForceOff" })).await, StatusCode::OK);
        assert!(world().server(id(3)).is_up());
        sleep(Duration::from_secs(12)).await;
        assert!(!world().server(id(3)).is_up());
        assert_matches!(cuts()[..], [(node, _)] if node == id(3));
    });
}

#[test]
fn a_replica_leads_after_a_switchover_and_after_the_loss_of_the_leader() {
    in_cluster(async || {
        let old = patroni_leader().unwrap();
        let replica = |role| (1..=3).map(id).find(|it| patroni_role(*it).as_ref() == Some(role));
        let new = replica(&ServiceRole::SyncStandby).or(replica(&ServiceRole::Replica)).unwrap();
        let nodes = &world().config.nodes;
        let address =
            nodes[&old].network(NetworkName::Cluster).unwrap().addresses[0].address.addr();
        let body = json!({ "leader": nodes[&old].name, "candidate": nodes[&new].name });
        for expected in [StatusCode::OK, StatusCode::PRECONDITION_FAILED] {
            let stream = patroni::connect((address, 8008).into()).unwrap();
            assert_eq!(post(stream, "/switchover", body.clone()).await, expected);
        }
        assert_eq!(patroni_leader(), Some(new));
        sleep(Duration::from_secs(30)).await;
        world().server(new).power_off();
        sleep(Duration::from_mins(1)).await;
        assert!(patroni_leader().is_some_and(|leader| leader != new));
    });
}
