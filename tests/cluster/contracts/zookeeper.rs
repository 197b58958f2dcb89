//! Runs the contract of ZooKeeper against the servers of three coordinators.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::runtime::Runtime;
use trilith_core::node::render::rollout::settings::{SETTINGS, Settings};
use trilith_sim::contract::zookeeper::check;
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::quorums::{formed, start};
use trilith_zookeeper::Options;

#[test]
fn zookeeper_behaves_like_its_model() -> Result<()> {
    let lab = &Lab::tied(&Spec { nodes: Some(3), ..Spec::sample()? })?;
    start(lab, &lab.names())?;
    formed(lab, &lab.names())?;
    let node = lab.node("n1")?;
    let certificates = node.root()?.join("run/trilith/controller");
    let settings: Settings = serde_json::from_slice(&fs::read(certificates.join(SETTINGS))?)?;
    let own = settings.nodes.get(&settings.node).context("the settings lack their own node")?;
    let subject = settings.certificate_subject(own);
    let (servers, accounts) = (settings.zookeeper, Vec::new());
    let options = Options { servers, certificates, accounts, session: Duration::ZERO };
    // Several providers are linked. This fails only if one is chosen already.
    let _ = rustls::crypto::ring::default_provider().install_default();
    // The threads of the runtime stay in the node's network.
    lab.inside_node(&node, || Runtime::new()?.block_on(check(&options, &subject)))
}
