//! Finds the members that do not replicate from this node's Postgres while it leads, and the oldest WAL that it still
//! has for them.

use std::collections::BTreeMap;
use std::path::Path;

use nix::sys::statvfs::statvfs;
use tokio::time::Instant;
use trilith_node::patroni::{Absent, Answer, Desired, Server, copies};
use trilith_node::quorum::{Others, PeerReport};
use trilith_types::names::NodeId;

use super::Database;
use super::accounts::{AccountError, Accounts, leading};

/// The folder of the databases of all versions.
const FOLDER: &str = "/var/lib/postgresql";

/// The WAL position of each member that does not replicate, and since when it has been there.
pub(super) type Positions = BTreeMap<NodeId, (Option<u64>, Instant)>;

/// The size of the file system of the database.
pub(super) fn disk() -> Option<u64> {
    let about = statvfs(Path::new(FOLDER)).ok()?;
    Some(about.blocks() * about.fragment_size())
}

impl Database {
    /// Queries the members that do not replicate from this one, if this one leads. Members whose agent does not answer
    /// are left out: they are off or cut off from the network.
    pub(super) async fn absent(
        &mut self,
        desired: &Desired,
        server: &Server,
        others: &Others,
    ) -> BTreeMap<NodeId, Absent> {
        let mut absent = BTreeMap::new();
        let streams = |id: &NodeId| {
            let replicas = leading(server).map(|leader| &leader.replicas);
            let member = desired.members.get(id);
            member.is_some_and(|it| replicas.is_some_and(|them| them.contains_key(it.as_str())))
        };
        let asked = |id: &NodeId, about: &PeerReport| {
            leading(server).is_some() && matches!(about, PeerReport::Says(_)) && !streams(id)
        };
        for (id, _) in others.iter().filter(|(id, about)| asked(id, about)) {
            if let Ok(answer) = self.status(*id).await {
                absent.insert(*id, self.stands(*id, answer));
            }
        }
        self.positions.retain(|id, _| absent.contains_key(id));
        absent
    }

    fn stands(&mut self, id: NodeId, answer: Answer) -> Absent {
        let Answer { state, role, timeline, position, .. } = answer;
        let now = Instant::now();
        let seen = self.positions.entry(id).or_insert((position, now));
        if seen.0 != position {
            *seen = (position, now);
        }
        let still = now.duration_since(seen.1).as_secs();
        Absent { state, role, timeline, position, still }
    }
}

impl Accounts {
    /// The start of the WAL that this leader still has.
    pub(super) async fn oldest(&self) -> Result<Option<u64>, AccountError> {
        let query = "SELECT substr(name, 9) FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$';";
        let names = self.sql(query).await.map_err(AccountError::Log)?;
        Ok(copies::oldest(names.lines()))
    }

    /// Removes the replication slots whose WAL is gone. They no longer hold back any WAL, not even for a new copy.
    /// Patroni creates them again.
    pub(super) async fn remove_lost_slots(&self) -> Result<(), AccountError> {
        let order = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots \
                     WHERE slot_type = 'physical' AND wal_status = 'lost' AND NOT active;";
        self.sql(order).await.map_err(AccountError::Slots).map(drop)
    }
}
