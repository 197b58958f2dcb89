//! Tests that either of two servers brings all data back after a shutdown of the site.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use trilith_tests::api::{prepare, trilith};
use trilith_tests::artifact;
use trilith_tests::failover::state;
use trilith_tests::lab::{Container, Lab, Spec};
use trilith_tests::quorums::{PATIENCE, all_formed, ceph, start};

use crate::say;

const SERVERS: [&str; 2] = ["n1", "n2"];
const WITNESS: &str = "n3";
/// The number of objects that each round writes, so that they are in many placement groups.
const OBJECTS: u32 = 8;

#[test]
fn either_server_has_all_data_after_a_shutdown() -> Result<()> {
    let cluster = artifact::cluster("../warnings/witness.yaml");
    let lab = &Lab::tied(&Spec { cluster, ..Spec::sample()? })?;
    start(lab, &lab.names())?;
    prepare(lab)?;
    let rounds: u32 = std::env::var("TRILITH_ROUNDS").map_or(Ok(20), |it| it.parse())?;
    for round in 0..rounds {
        let begin = Instant::now();
        let [mut left_off, mut returning] = SERVERS;
        if random(2)? == 1 {
            std::mem::swap(&mut left_off, &mut returning);
        }
        // The first round has the dangerous order for certain: the server that stays off stops last.
        let delays = if round == 0 { [8, 0] } else { [random(9)?, random(9)?] };
        println!("round {round}: {left_off} stays off, and {returning} returns; delays {delays:?}");
        let node = &lab.node(returning)?;
        is_whole(lab, node)?;
        for object in 0..OBJECTS {
            ceph::write(node, &format!("block{object}"), &round.to_string())?;
        }
        for (server, seconds) in [left_off, returning].into_iter().zip(delays) {
            delay_stop(&lab.node(server)?, seconds)?;
        }
        shut_down(lab)?;
        start(lab, &[returning, WITNESS])?;
        node.until("all data is served", PATIENCE, || {
            // Until the other OSD is down, the states are those from before the shutdown.
            let osds = &ceph::ask(node, "status")?["osdmap"];
            ensure!(osds["num_up_osds"] == 1, "{osds}");
            has_state(node, "active")
        })?;
        for object in 0..OBJECTS {
            ensure!(ceph::read(node, &format!("block{object}"))? == round.to_string());
        }
        ceph::write(node, "alone", &round.to_string())?;
        start(lab, &[left_off])?;
        say("the site went off, and one server brought all data back", begin);
    }
    is_whole(lab, &lab.node("n1")?)
}

fn random(limit: u64) -> Result<u64> {
    let uuid = std::fs::read_to_string("/proc/sys/kernel/random/uuid")?;
    Ok(u64::from_str_radix(&uuid[..8], 16)? % limit)
}

/// Lets the OSDs of a server run for longer at its next shutdown.
fn delay_stop(node: &Container<'_>, seconds: u64) -> Result<()> {
    let folder = "/run/systemd/system/ceph-osd@.service.d";
    let setting = format!("[Service]\\nExecStop=/usr/bin/sleep {seconds}\\n");
    node.shell(&format!(
        "mkdir -p {folder} && printf '{setting}' > {folder}/delay.conf && systemctl daemon-reload"
    ))
    .map(drop)
}

fn shut_down(lab: &Lab) -> Result<()> {
    trilith(lab, "cluster shutdown --yes --detach")?;
    lab.nodes().try_for_each(|node| {
        node.until("it is off", Duration::from_mins(3), || {
            (!node.is_on()).then_some(()).context("it runs")
        })
    })
}

/// Waits until the cluster is back from its shutdown, with all copies and without a flag.
fn is_whole(lab: &Lab, node: &Container<'_>) -> Result<()> {
    all_formed(lab)?;
    node.until("the cluster is whole", PATIENCE, || {
        ensure!(state(lab)?.shutdown.is_none(), "the shutdown has not ended");
        let map = ceph::ask(node, "osd dump")?;
        let flags = &map["crush_node_flags"];
        ensure!(flags.as_object().is_some_and(serde_json::Map::is_empty), "{flags}");
        has_state(node, "clean")
    })
}

/// Checks that all placement groups have this state.
fn has_state(node: &Container<'_>, word: &str) -> Result<()> {
    let status = ceph::ask(node, "status")?;
    let groups = &status["pgmap"]["pgs_by_state"];
    let has_word = |group: &serde_json::Value| {
        let state = group["state_name"].as_str().unwrap_or_default();
        state.split('+').any(|it| it == word) && !state.contains("stale")
    };
    ensure!(groups.as_array().is_some_and(|all| all.iter().all(has_word)), "{status}");
    Ok(())
}
