//! Tests logins at servers of ZooKeeper that have as many open requests as in the start of a large cluster.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use trilith_node::render::rollout::settings::{ACCOUNT, SETTINGS, Settings};
use trilith_tests::lab::{Container, Lab, Spec};
use trilith_tests::quorums::{formed, start};
use trilith_zookeeper::{Options, session};
use zookeeper_client::{Acls, Client, CreateMode};

/// The open requests at each server: about one for each session of 1000 nodes.
const OPEN: usize = 2000;
/// The sessions that are opened at each server meanwhile.
const LOGINS: usize = 40;

#[test]
fn a_busy_zookeeper_reads_each_login() -> Result<()> {
    let lab = &Lab::tied(&Spec { nodes: Some(3), ..Spec::sample()? })?;
    start(lab, &lab.names())?;
    formed(lab, &lab.names())?;
    let node = lab.node("n1")?;
    let (all, _) = controller_session(&node)?;
    for server in &all.servers {
        let options = Options { servers: vec![server.clone()], ..all.clone() };
        // The threads of the runtime stay in the node's network.
        lab.inside_node(&node, || Runtime::new()?.block_on(log_in_under_load(options)))?;
    }
    // After some of these errors, the client connects again without a notice.
    for node in lab.nodes() {
        let journal = node.shell("journalctl --boot --output cat --unit zookeeper")?;
        ensure!(journal.matches("auth success").count() >= 2 * LOGINS, "logins are not logged");
        let errors = ["Unreasonable length", "No authentication provider"];
        let misread: usize = errors.iter().map(|error| journal.matches(error).count()).sum();
        ensure!(misread == 0, "{} has misread {misread} logins", node.name());
    }
    Ok(())
}

/// Returns the options for a session with the certificate of this node's controller, and the subject of that certificate.
/// It has the agents' account, which may create entries in `/`.
pub(crate) fn controller_session(node: &Container<'_>) -> Result<(Options, String)> {
    let certificates = node.root()?.join("run/trilith/controller");
    let settings: Settings = serde_json::from_slice(&fs::read(certificates.join(SETTINGS))?)?;
    let own = settings.nodes.get(&settings.node).context("the settings lack their own node")?;
    let subject = settings.certificate_subject(own);
    let (servers, accounts) = (settings.zookeeper, vec![(ACCOUNT.to_owned(), settings.password)]);
    Ok((Options { servers, certificates, accounts, session: Duration::ZERO }, subject))
}

/// Opens sessions with two accounts while other clients write.
async fn log_in_under_load(options: Options) -> Result<()> {
    let options = Options { session: Duration::from_secs(30), ..options };
    let mut writers = JoinSet::new();
    for _ in 0..20 {
        let client = session(&options).await?;
        let path = format!("/load-{}", client.session_id());
        client.create(&path, b"", &CreateMode::Ephemeral.with_acls(Acls::anyone_all())).await?;
        for _ in 0..OPEN / 20 {
            writers.spawn(write_until_failure(client.clone(), path.clone()));
        }
    }
    let accounts = ["first", "second"].map(|name| (name.to_owned(), "password".repeat(4)));
    let options = Options { accounts: accounts.into(), ..options };
    for _ in 0..LOGINS {
        session(&options).await.context("a login")?;
    }
    ensure!(writers.try_join_next().is_none(), "a writer has failed");
    Ok(())
}

async fn write_until_failure(client: Client, path: String) {
    while client.set_data(&path, b"", None).await.is_ok() {}
}
