//! Runs the contract of ZooKeeper against the servers of three coordinators.

use anyhow::Result;
use tokio::runtime::Runtime;
use trilith_sim::contract::zookeeper::check;
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::quorums::{formed, start};

use crate::overload::controller_session;

#[test]
fn zookeeper_behaves_like_its_model() -> Result<()> {
    let lab = &Lab::tied(&Spec { nodes: Some(3), ..Spec::sample()? })?;
    start(lab, &lab.names())?;
    formed(lab, &lab.names())?;
    let node = lab.node("n1")?;
    let (options, subject) = controller_session(&node)?;
    // The threads of the runtime stay in the node's network.
    lab.inside_node(&node, || Runtime::new()?.block_on(check(&options, &subject)))
}
