//! Runs the contract of Ceph's model against `trilith-rbd` and `trilith-rados` on a coordinator.

use std::future::ready;

use anyhow::{Context as _, Result};
use trilith_config::cluster_file::NetworkName;
use trilith_sim::contract::all;
use trilith_sim::contract::ceph::{Programs, blocklist_shuts_a_node_out, volumes_behave};
use trilith_tests::lab::{Container, Lab, Spec};
use trilith_tests::quorums::{formed, start};

struct Shell<'a>(Container<'a>);

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

impl Programs for Shell<'_> {
    fn run(
        &self,
        path: &'static str,
        arguments: &[String],
        input: &str,
    ) -> impl Future<Output = Result<String>> {
        let words: Vec<String> = arguments.iter().map(String::as_str).map(quoted).collect();
        let line = format!("printf %s {} | timeout 180 {path} {}", quoted(input), words.join(" "));
        ready(self.0.shell(&line))
    }
}

#[test]
fn volumes_and_the_blocklist_behave_like_their_model() -> Result<()> {
    let lab = Lab::tied(&Spec { nodes: Some(3), ..Spec::sample()? })?;
    start(&lab, &lab.names())?;
    formed(&lab, &lab.names())?;
    let node = Shell(lab.node("n1")?);
    let network = node.0.config()?.network(NetworkName::Storage).context("no storage network")?;
    let address = network.addresses.first().context("no address")?.address.addr();
    // The controller with the lock would admit a node that is blocked without a fence.
    for each in lab.nodes() {
        each.shell("systemctl kill --signal STOP trilith-controller")?;
    }
    tokio::runtime::Builder::new_current_thread().build()?.block_on(async {
        all([volumes_behave(&node).await, blocklist_shuts_a_node_out(&node, address).await])
    })
}
