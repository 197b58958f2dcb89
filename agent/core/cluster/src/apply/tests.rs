//! Golden plans: each case in `plans/apply` has the edits that make two cluster files of the lab's, and the plan that
//! follows. The nodes in the section `silent.txt` do not answer.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use trilith_config::cluster_file::{Config, load_bundled};
use trilith_protocol::configuration::{Offer, OfferQuery};
use trilith_types::status::{Details, ServiceRole, SubjectStatus};

use super::*;

const LAB: &str = include_str!("../../../../../tests/clusters/valid/lab.yaml");

/// Applies edits to the lab's cluster file: in each line, `OLD => NEW`, with `\n` for a line break.
fn edited(edits: &str) -> Config {
    let mut text = LAB.to_owned();
    for line in edits.lines() {
        let (old, new) = line.split_once(" => ").unwrap();
        let [old, new] = [old, new].map(|it| it.replace("\\n", "\n"));
        assert!(text.contains(&old), "{old}");
        text = text.replace(&old, &new);
    }
    load_bundled(&text).unwrap()
}

/// The status of a coordinator whose services work.
fn working() -> NodeStatus {
    let mut status = NodeStatus::new("2026.12.1-1".into());
    for subject in ["zookeeper", "ceph", "patroni"] {
        let details = Details { role: Some(ServiceRole::Follower), ..Details::default() };
        let working = SubjectStatus { details, ..SubjectStatus::waiting("", 0) };
        status.subjects.insert(subject.to_owned(), working);
    }
    status
}

/// What changes on each node.
fn differences(before: &Config, after: &Config) -> BTreeMap<NodeId, Difference> {
    let all = after.nodes.keys();
    all.filter_map(|id| Some((*id, Difference::between(before, after, *id)?)))
        .filter(|(_, difference)| !difference.is_empty())
        .collect()
}

fn plan(before: &Config, after: &Config, silent: &str) -> String {
    let (mut text, status) = (String::new(), working());
    let silent: Vec<&str> = silent.split_whitespace().collect();
    let alive = before.nodes.values().filter(|node| !silent.contains(&node.name.as_str()));
    let alive: Alive<'_> = alive.map(|node| (node.id, &status)).collect();
    for refusal in refusals(before, after, &alive) {
        writeln!(text, "! {refusal}").unwrap();
    }
    for line in coordinators::describe(before, after, &alive) {
        writeln!(text, "{line}").unwrap();
    }
    let mut differences = differences(before, after);
    differences.retain(|id, _| alive.contains_key(id));
    for Stage { nodes, why, settles } in stages(before, after, &differences, None) {
        let wait = if settles { "" } else { ", not waiting for its services" };
        writeln!(text, "{why}{wait}:").unwrap();
        for node in nodes {
            writeln!(text, "  {}", after.node(node).unwrap().name).unwrap();
            for line in differences[&node].lines() {
                writeln!(text, "    {line}").unwrap();
            }
        }
    }
    text
}

#[test]
fn golden_plans() {
    trilith_golden::check_cases("apply", 18, "plan.txt", |case| {
        plan(
            &edited(case.section("before.txt")),
            &edited(case.section("after.txt")),
            case.optional("silent.txt").unwrap_or_default(),
        )
    });
}

#[test]
fn an_offer_names_the_changed_nodes_in_its_query() {
    let changed = [1, 12].map(|id| id.try_into().unwrap()).into();
    let offer = Offer { bundle: "text".to_owned().into(), delay: 0, changed };
    assert_eq!(offer.path(), "/v1/configuration?changed=1,12");
    let body = serde_json::to_string(&offer).unwrap();
    assert!(!body.contains("changed"), "{body}");
    let query = OfferQuery { changed: "1,12".into() };
    let read: Offer = serde_json::from_str(&body).unwrap();
    assert_eq!(read.with(&query).changed, offer.changed);
    assert!(offer.with(&OfferQuery::default()).changed.is_empty(), "of an earlier `trilith`");
}

#[test]
fn a_coordinator_that_leaves_stops_when_the_others_work_unless_it_leads() {
    let before = edited("coordinators: [1, 2, 3] => coordinators: [1, 2, 3, 4]");
    let after = edited("coordinators: [1, 2, 3] => coordinators: [1, 2, 4]");
    let differences = differences(&before, &after);
    let order = |leader: u16| -> Vec<(u16, bool)> {
        let leader = NodeId::try_from(leader).ok();
        let stages = stages(&before, &after, &differences, leader).into_iter();
        stages.map(|stage| (stage.nodes[0].into(), stage.settles)).collect()
    };
    assert_eq!(order(1), [(2, true), (4, true), (1, true), (3, false)]);
    assert_eq!(order(3), [(1, false), (2, false), (4, false), (3, false)]);
}

#[test]
fn a_file_is_no_difference_to_itself() {
    let config = load_bundled(LAB).unwrap();
    for id in config.nodes.keys() {
        assert!(Difference::between(&config, &config, *id).unwrap().is_empty());
    }
    assert_eq!(Difference::between(&config, &config, 99.try_into().unwrap()), None);
}

#[test]
fn a_new_password_of_bgp_does_not_go_node_by_node() {
    let node = |file: &str, bgp: Option<&str>| -> Configuration {
        let mut answer =
            serde_json::json!({ "node": 1, "edition": "1", "cluster_file": file, "secrets": "" });
        if let Some(bgp) = bgp {
            answer["bgp"] = bgp.into();
        }
        serde_json::from_value(answer).unwrap()
    };
    let (before, after) = (edited(""), edited("mtu: 9000 => mtu: 8000"));
    let all = stages(&before, &after, &differences(&before, &after), None);
    let old = node("a", Some("old"));
    let is_refused = |other: &Configuration, stages: &[Stage]| {
        staged_bgp_password(&[&old, other], "new", stages).is_some()
    };
    assert!(is_refused(&old, &all));
    assert!(!is_refused(&old, &all[..1]), "one stage");
    assert!(!is_refused(&node("a", Some("new")), &all), "a node that has missed the password");
    assert!(!is_refused(&node("b", Some("old")), &all), "an interrupted change");
    let earlier = node("a", None);
    assert!(is_refused(&earlier, &all), "one node of an earlier release");
    assert!(staged_bgp_password(&[&earlier, &earlier], "new", &all).is_none());
}
