//! Content and size of the status that agents exchange.

use trilith_config::cluster_file;
use trilith_types::problem::Problem;
use trilith_types::status::hosting::{Hosting, Vm};
use trilith_types::status::restart_lock::{LockState, Vote};
use trilith_types::status::values::Data;
use trilith_types::status::{Lag, NodeIdentity, ServiceRole, SubjectStatus};

use super::*;

fn status() -> NodeStatus {
    let mut zookeeper = SubjectStatus::waiting("network", 1);
    let reason = "is not there".to_owned();
    zookeeper.state = State::Degraded { problems: vec![Problem { object: "myid".into(), reason }] };
    let vote = Vote { node: 1.try_into().unwrap(), request: 7 };
    zookeeper.details = Details {
        data: Some(Data::Empty),
        role: Some(ServiceRole::Follower),
        lag: Some(Lag { behind: 3, unit: "transactions".into() }),
        restart_lock: Some(LockState { asks: Some(1), vote: Some(vote), holds: true }),
        hosting: Some(Hosting {
            vms: BTreeMap::from([("uuid".into(), Vm::default())]),
            ..Hosting::default()
        }),
        ..Details::default()
    };
    NodeStatus {
        node: Some(NodeIdentity { cluster: "lab".into(), id: 2, name: "node2".into() }),
        subjects: BTreeMap::from([("zookeeper".to_owned(), zookeeper)]),
        ..NodeStatus::new("0.1.0".into())
    }
}

#[test]
fn counters_and_positions_do_not_change_the_facts() {
    let facts = Facts::of(&status(), "boot").unwrap();
    let mut later = status();
    let zookeeper = later.subjects.get_mut("zookeeper").unwrap();
    zookeeper.passes = 7;
    zookeeper.since = 9;
    zookeeper.details.lag = None;
    assert_eq!(Facts::of(&later, "boot").unwrap(), facts);
    assert_eq!(facts.details("zookeeper").data, Some(Data::Empty));
    assert_eq!(facts.subjects["zookeeper"].reason.as_deref(), Some("degraded: myid: is not there"));
}

#[test]
fn a_node_without_an_identity_has_no_facts() {
    assert_eq!(Facts::of(&NodeStatus { node: None, ..status() }, "boot"), None);
}

#[test]
fn facts_with_unknown_fields_are_parsed() {
    let facts = Facts::of(&status(), "boot").unwrap();
    let mut json = serde_json::to_value(&facts).unwrap();
    json["new"] = 1.into();
    let health = &mut json["subjects"]["zookeeper"];
    health["new"] = 1.into();
    let details = &mut health["details"];
    details["new"] = 1.into();
    details["turn"]["new"] = 1.into();
    details["turn"]["vote"]["new"] = 1.into();
    details["hosting"]["new"] = 1.into();
    details["hosting"]["machines"]["uuid"]["new"] = 1.into();
    assert_eq!(serde_json::from_value::<Facts>(json).unwrap(), facts);
}

#[test]
fn a_coordinator_follows_the_other_coordinators() {
    let config =
        cluster_file::load(include_str!("../../../../../tests/clusters/valid/homelab.yaml"))
            .unwrap();
    let id = |number: u16| NodeId::try_from(number).unwrap();
    let circle = Members::new(&config, id(1)).unwrap();
    assert!(!circle.followed.contains(&id(1)));
    assert_eq!(circle.followed.len() + 1, config.coordinators.len());
    assert_eq!(circle.others.len() + 1, config.nodes.len());
    assert_eq!(circle.me.host, format!("{}.{}", circle.me.name, config.domain));
    assert!(Members::new(&config, id(99)).is_none());
}

#[test]
fn a_node_serves_metrics_only_on_the_network_of_the_cluster_file() {
    let metrics = |text: &str| {
        let config = cluster_file::load(text).unwrap();
        Members::new(&config, NodeId::try_from(14).unwrap()).unwrap().metrics
    };
    let text = include_str!("../../../../../tests/clusters/valid/five.yaml");
    let own: SocketAddr = "192.168.41.17:9555".parse().unwrap();
    assert_eq!(metrics(text), [own]);
    assert!(metrics(&text.replace("metrics: {network: upstream}", "")).is_empty());
}

/// A node's facts fit into an answer to other agents, and its record into a node of ZooKeeper, which has at most 1 MiB
/// (`jute.maxbuffer`).
#[test]
fn the_facts_of_a_node_with_1000_vms_fit_into_an_answer_and_into_zookeeper() {
    let machine = |number: u32| {
        let stuck =
            "it uses the host's PCI device 0000:81:00.1, and has a disk in a file".to_owned();
        let machine = Vm {
            name: format!("a-customer-with-a-long-name-{number}"),
            memory: 64 << 30,
            cpus: 64,
            passthrough: true,
            old_key: true,
            machine: Some((10, 0)),
            stuck: Some(stuck),
            ..Vm::default()
        };
        (format!("0b7bd9d2-6e6a-4a1e-8f5e-{number:012}"), machine)
    };
    let mut status = status();
    let mut libvirt = status.subjects["zookeeper"].clone();
    libvirt.details.hosting =
        Some(Hosting { vms: (0..1000).map(machine).collect(), ..Hosting::default() });
    status.subjects.insert("libvirt".into(), libvirt);
    let facts = serde_json::to_string(&Facts::of(&status, "boot")).unwrap();
    assert!(facts.len() < trilith_types::answers::LONGEST, "{} bytes", facts.len());
    let (parts, _) = trilith_cluster::rollout::parts::Parts::of(&status);
    let record = serde_json::to_string(&parts).unwrap();
    assert!(record.contains("a-customer-with-a-long-name-999"));
    assert!(record.len() < 1 << 20, "{} bytes", record.len());
}
