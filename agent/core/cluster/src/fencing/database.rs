//! Decides which of Patroni's entries in ZooKeeper the silence of a node makes obsolete, so that
//! the election need not wait for the end of the old leader's session.
//!
//! A silent node may still run Postgres. With synchronous commits it can confirm none without the
//! replica that becomes the next leader. Without them, the entries are removed only when the server
//! is off.

use std::collections::BTreeSet;

use serde::Deserialize;

/// The entry with the name of the leader.
pub const LEADER: &str = "leader";
/// The entry with the members that have every commit. Patroni elects no other one.
pub const SYNC: &str = "sync";

/// The content of [`SYNC`].
#[derive(Deserialize)]
struct SyncEntry {
    leader: String,
    /// The names of the synchronous replicas, with commas between them.
    sync_standby: Option<String>,
}

/// Whether an entry with this content is obsolete without a silent node. [`SYNC`] is obsolete if
/// none of its members is a coordinator any more, as after `trilith cluster survive`. Then Patroni
/// elects the replica with the most data.
pub fn obsolete(
    entry: &str,
    content: &[u8],
    fenced: &str,
    coordinators: &BTreeSet<String>,
) -> bool {
    if entry == LEADER {
        return content == fenced.as_bytes();
    }
    let Ok(sync) = serde_json::from_slice::<SyncEntry>(content) else { return false };
    let standbys = sync.sync_standby.iter().flat_map(|names| names.split(','));
    let mut members = standbys.chain([sync.leader.as_str()]);
    !members.any(|member| coordinators.contains(member.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_entries_of_the_fenced_leader_and_of_former_coordinators_are_obsolete() {
        let coordinators = ["n3".to_owned()].into();
        for (entry, content, expected) in [
            (LEADER, "n1", true),
            (LEADER, "n10", false),
            (SYNC, r#"{"leader":"n1","quorum":0,"sync_standby":"n2"}"#, true),
            (SYNC, r#"{"leader":"n1","sync_standby":null}"#, true),
            (SYNC, r#"{"leader":"n1","sync_standby":"n2,n3"}"#, false),
            (SYNC, r#"{"leader":"n3","sync_standby":"n1"}"#, false),
            (SYNC, "{}", false),
        ] {
            assert_eq!(
                obsolete(entry, content.as_bytes(), "n1", &coordinators),
                expected,
                "{content}"
            );
        }
    }
}
