//! The folders of the records in ZooKeeper. Coordinators may change all of them, every node may read them, and a node may
//! change its own report.

use std::collections::BTreeMap;

use trilith_core::cluster::fencing::bmc::Server;
use trilith_core::cluster::networks;
use trilith_core::cluster::upstream::Upstream;
use trilith_core::cluster::vms::{NodeVms, TREE};
use trilith_core::node::render::records::{Accounts, READER, WRITER};
use trilith_core::node::render::rollout::settings::{ACCOUNT, NodeEntry, Settings};
use trilith_core::types::names::NodeId;
use trilith_core::types::networks::catalog::Report;
use trilith_core::types::vms::features::Features;
use trilith_zookeeper::{Access, Change, Store, StoreError, data};

/// The folders below [`TREE`].
const FOLDERS: [&str; 16] = [
    "peers",
    "replicas",
    "jobs",
    "fences",
    "freezes",
    "records",
    "names",
    "images",
    "imports",
    "pvc",
    "volumes",
    "nodes",
    "tokens",
    "revoked",
    "tasks",
    "templates",
];

/// The path of a node's report.
pub(super) fn report(node: NodeId) -> String {
    format!("{TREE}/nodes/{node}")
}

/// The path of the entry that exists as long as a node has a session.
pub(super) fn alive(node: NodeId) -> String {
    format!("{TREE}/nodes/{node}/alive")
}

/// The access list of records and folders.
pub(super) fn access(accounts: &Accounts) -> Vec<Access> {
    let account = |(name, password): (String, String)| {
        let write = name == WRITER;
        Access::Account { name, password, write }
    };
    accounts.all().into_iter().map(account).collect()
}

/// The access list of entries that every node may read.
pub(super) fn readable(accounts: &Accounts) -> Vec<Access> {
    let password = accounts.reader.clone();
    vec![Access::Account { name: READER.into(), password, write: false }]
}

/// Creates what is missing, and closes all entries to replaced passwords.
pub(super) async fn create(
    store: &Store,
    settings: &Settings,
    accounts: &Accounts,
) -> Result<(), StoreError> {
    // The folder above belongs to the agents, whose rollout has its own tree there.
    let password = settings.password.clone();
    let agents = Access::Account { name: ACCOUNT.into(), password, write: true };
    if let Some((above, _)) = TREE.rsplit_once('/') {
        entry(store, above, Vec::new(), vec![agents]).await?;
    }
    if let Some(other) = &accounts.other {
        store.replace_access(TREE, &access(other), &access(accounts)).await?;
    }
    let access = access(accounts);
    store.folder(TREE, &access).await?;
    for folder in FOLDERS.into_iter().chain(networks::FOLDERS) {
        store.folder(&format!("{TREE}/{folder}"), &access).await?;
    }
    entry(store, &format!("{TREE}/places"), data(&0), access.clone()).await?;
    for (id, node) in &settings.nodes {
        let subject = settings.certificate_subject(node);
        let mut access = access.clone();
        access.push(Access::Certificate { subject, write: true });
        entry(store, &report(*id), data(&unseen(node)), access.clone()).await?;
        // The subject changes with the node's name.
        store.folder(&report(*id), &access).await?;
    }
    Ok(())
}

/// Creates an entry, if it does not exist.
async fn entry(
    store: &Store,
    path: &str,
    data: Vec<u8>,
    access: Vec<Access>,
) -> Result<(), StoreError> {
    let create = Change::Create { path: path.to_owned(), data, access, ephemeral: false };
    match store.change(vec![create]).await {
        Err(StoreError::Changed) => Ok(()),
        done => done,
    }
}

/// The report of a node that has not reported yet.
fn unseen(node: &NodeEntry) -> NodeVms {
    let (boot, vms, moving) = (String::new(), BTreeMap::new(), BTreeMap::new());
    let features = Features::default();
    NodeVms {
        format: 0,
        name: node.name.clone(),
        boot,
        hosting: None,
        features,
        load: 0,
        vms,
        moving,
        leaving: BTreeMap::new(),
        ready: BTreeMap::new(),
        keeper: None,
        server: Server::default(),
        stopping: None,
        upstream: Upstream::default(),
        networks: Report::default(),
    }
}
