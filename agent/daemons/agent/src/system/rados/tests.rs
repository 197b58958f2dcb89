use std::assert_matches;
use std::os::unix::fs::PermissionsExt as _;

use trilith_node::ceph::pools::{Desired, answer, questions};

use super::*;

/// Answers of Ceph 18.2.7 in a cluster with one pool and one OSD, one in each line: `status`, `osd crush rule dump`,
/// `osd crush class ls`, `osd dump`, `mon dump`.
const ANSWERS: &str = include_str!("answers.jsonl");

/// The same answers for a cluster with many OSDs and pools, and many placement groups that the balancer has moved.
fn large(osds: u32, pools: u32, groups: u32) -> String {
    let mut answers: Vec<Value> =
        ANSWERS.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let dump = &mut answers[3];
    let (osd, pool) = (dump["osds"][0].clone(), dump["pools"][0].clone());
    let osd = |number: u32| {
        let mut osd = osd.clone();
        osd["osd"] = number.into();
        osd["uuid"] = format!("90204252-85a7-8f98-8de3-{number:012}").into();
        osd
    };
    let pool = |number: u32| {
        let mut pool = pool.clone();
        pool["pool_name"] = format!("pool-{number}").into();
        pool
    };
    let moved = |group: u32| {
        let from_to =
            json!([{"from": group, "to": group + 1}, {"from": group + 2, "to": group + 3}]);
        json!({"pgid": format!("2.{group:x}"), "mappings": from_to})
    };
    dump["osds"] = (0..osds).map(osd).collect();
    dump["pools"] = (0..pools).map(pool).collect();
    dump["pg_upmap_items"] = (0..groups).map(moved).collect();
    let lines = answers.into_iter().map(|answer| json!({ "answer": answer }).to_string() + "\n");
    lines.collect()
}

/// A program that prints this text, in place of `trilith-rados`.
fn program(text: &str) -> (tempfile::TempDir, String) {
    let folder = tempfile::tempdir().unwrap();
    let (answers, program) = (folder.path().join("answers"), folder.path().join("program"));
    std::fs::write(&answers, text).unwrap();
    std::fs::write(&program, format!("#!/bin/sh\nexec cat {}\n", answers.display())).unwrap();
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o700)).unwrap();
    let program = program.to_str().unwrap().to_owned();
    (folder, program)
}

#[tokio::test]
async fn reads_a_cluster_of_1000_osds_100_pools_and_10000_placement_groups() {
    let text = large(1000, 100, 10_000);
    assert!(text.len() > 1 << 20, "{} bytes", text.len());
    let (_folder, program) = program(&text);
    let desired = Desired::default();
    let replies = ask_by(&program, "admin", &questions(&desired)).await.unwrap();
    let cluster = answer::cluster(&desired, replies).unwrap();
    assert_eq!((cluster.pools.len(), cluster.replaced.len()), (100, 0));
}

/// The answer of `osd ok-to-stop` contains the name of each placement group of the node.
#[tokio::test]
async fn osds_with_10000_placement_groups_may_stop() {
    let groups: Vec<String> = (0..10_000).map(|group| format!("2.{group:x}")).collect();
    let reply = json!({"answer": {"ok_to_stop": true, "osds": [1], "num_ok_pgs": 10_000,
        "num_not_ok_pgs": 0, "ok_become_degraded": groups}});
    let (_folder, program) = program(&reply.to_string());
    let replies = ask_by(&program, "trilith", &[json!({"prefix": "osd ok-to-stop"})]).await;
    assert_matches!(replies.unwrap()[..], [Reply::Answer(_)]);
}

#[tokio::test]
async fn only_osds_that_ceph_accepts_are_spared() {
    let replies = [json!({"answer": null}), json!({"refusal": "in use"}), json!({"answer": null})];
    let (_folder, answers) = program(&replies.map(|reply| reply.to_string()).join("\n"));
    assert_eq!(spared_by(&answers, "admin", &[3, 5, 8]).await, [3, 8]);
    assert!(spared_by("false", "admin", &[3, 5, 8]).await.is_empty());
}
