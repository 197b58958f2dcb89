//! Closes the root of ZooKeeper to clients without an account, and keeps the present passwords in its access list.

use trilith_cluster::records::Snapshot;
use trilith_cluster::records::format::FOURTEENTH;
use trilith_cluster::vms::NodeVms;
use trilith_node::render::patroni::NAMESPACE;
use trilith_node::render::records::{Accounts, WRITER};
use trilith_node::render::rollout::settings::{ACCOUNT, Settings};
use trilith_types::names::NodeId;
use trilith_zookeeper::{RootAccounts, Store, StoreError};

/// The root, as one session of a coordinator sees it.
pub(super) struct Root {
    coordinators: Vec<NodeId>,
    /// The password of the account [`WRITER`].
    writer: Option<String>,
    /// The password of the account [`ACCOUNT`].
    agents: String,
    is_closed: bool,
}

impl Root {
    pub(super) fn new(settings: &Settings, accounts: &Accounts) -> Self {
        let coordinators = settings.nodes.iter().filter(|(_, node)| node.coordinator);
        Self {
            coordinators: coordinators.map(|(id, _)| *id).collect(),
            writer: accounts.writer.clone(),
            agents: settings.password.clone(),
            is_closed: false,
        }
    }

    /// Closes ZooKeeper's own folders, and gives a closed root the passwords of this session.
    pub(super) async fn renew(&self, store: &Store) -> Result<(), StoreError> {
        store.close_internal_folders().await?;
        if store.is_root_open().await? { Ok(()) } else { self.set_list(store).await }
    }

    /// Closes the root as soon as that is safe.
    ///
    /// Patroni must have created its tree, because the access list does not name it. And no coordinator may still fall back to
    /// release 0.3, which works with the closed root, but would not enter new passwords there.
    pub(super) async fn close(
        &mut self,
        store: &Store,
        records: &Snapshot,
    ) -> Result<(), StoreError> {
        let is_upgraded = |report: &NodeVms| report.format >= FOURTEENTH && !report.on_trial;
        let has_upgraded = |id: &NodeId| records.nodes.get(id).is_some_and(is_upgraded);
        if self.is_closed || !self.coordinators.iter().all(has_upgraded) {
            return Ok(());
        }
        let trees = store.session().names("/").await?;
        if trees.iter().any(|it| it == NAMESPACE.trim_matches('/')) {
            self.set_list(store).await?;
            self.is_closed = true;
        }
        Ok(())
    }

    async fn set_list(&self, store: &Store) -> Result<(), StoreError> {
        let Some(writer) = &self.writer else { return Ok(()) };
        store
            .close_root(RootAccounts { admin: (WRITER, writer), creator: (ACCOUNT, &self.agents) })
            .await
    }
}
