//! The folders of the records in ZooKeeper. Coordinators may change all of them, every node may read them, and a node may
//! change its own report.

use std::collections::BTreeMap;

use trilith_cluster::fencing::bmc::Server;
use trilith_cluster::records::{Key, Kind, TREE, folders};
use trilith_cluster::upstream::Upstream;
use trilith_cluster::vms::NodeVms;
use trilith_node::render::records::{Accounts, READER};
use trilith_node::render::rollout::settings::{ACCOUNT, NodeEntry, Settings};
use trilith_types::networks::catalog::Report;
use trilith_types::vms::features::Features;
use trilith_zookeeper::{Access, Change, Store, StoreError, acl};

use super::steps::unless_changed;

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
        let (path, data, access) = (above.to_owned(), Vec::new(), vec![agents]);
        let create = Change::Create { path, data, access, ephemeral: false };
        unless_changed(store.change(vec![create]).await)?;
    }
    let access = Access::for_records(accounts);
    if let Some(other) = &accounts.other {
        store.replace_access(TREE, &Access::for_records(other), &access).await?;
    }
    store.folder(TREE, &access).await?;
    let is_large = crate::demand::is_large(settings);
    for folder in folders().into_iter().filter(|it| is_large || *it != Kind::Share.root()) {
        store.folder(&folder, &access).await?;
    }
    unless_changed(store.commit(&Key::places().put(&0, None), &access).await)?;
    let paths: Vec<String> = settings.nodes.keys().map(|id| Key::report(*id).path()).collect();
    for ((id, node), present) in settings.nodes.iter().zip(store.access_lists(&paths).await?) {
        let (key, subject) = (Key::report(*id), settings.certificate_subject(node));
        let mut access = access.clone();
        access.push(Access::Certificate { subject, write: true });
        if present.is_some_and(|(list, _)| list == acl(&access)) {
            continue;
        }
        unless_changed(store.commit(&key.put(&unseen(node), None), &access).await)?;
        // The subject changes with the node's name.
        store.folder(&key.path(), &access).await?;
    }
    Ok(())
}

/// The report of a node that has not reported yet.
fn unseen(node: &NodeEntry) -> NodeVms {
    let (boot, vms, moving) = (String::new(), BTreeMap::new(), BTreeMap::new());
    let features = Features::default();
    NodeVms {
        format: 0,
        on_trial: false,
        name: node.name.clone(),
        boot,
        hosting: None,
        features,
        load: 0,
        usage: None,
        balancing_waits: None,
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
