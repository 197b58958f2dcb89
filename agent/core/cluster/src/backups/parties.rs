//! People and peer clusters in the backup of a cluster's state. They return with their roles and rules, but without access:
//! a backup must not bring back a password or a key that was withdrawn since, and a drill must not connect to the real peers.

use super::State;
use crate::access::people::{Invitation, User};
use crate::records::stored::replicas::peers::Peer;
use crate::records::{Key, Snapshot, Transaction};

/// The people for a backup. Each has an expired invitation in place of the credentials.
pub(super) fn users(records: &Snapshot) -> Vec<User> {
    let expired = Invitation { sha256: String::new(), expires: 0 };
    records.users.values().map(|it| it.value.reset(&expired)).collect()
}

/// Creates the people and peers of a backup that a cluster lacks.
pub(super) fn restore(known: &Snapshot, state: &State) -> Vec<Transaction> {
    let unpaired = |peer: &Peer| Peer {
        rules: peer.rules.clone(),
        problem: Some("it is restored from a backup: pair it again with `--replace`".into()),
        ..Peer::new(peer.name.clone())
    };
    let users = state.users.iter().filter(|it| !known.contains(&Key::of(*it)));
    let peers = state.peers.iter().filter(|it| !known.contains(&Key::of(*it))).map(unpaired);
    users.map(Transaction::create).chain(peers.map(|it| Transaction::create(&it))).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;
    use crate::access::people::api::UserState;
    use crate::access::people::invited;
    use crate::backups::changes::restore::state;

    #[test]
    fn people_and_peers_return_with_their_rights_and_without_access() {
        let (invitation, secret) = Invitation::new(&[7; 32], 60, 100).unwrap();
        let request = from_value(json!({"name": "alice", "role": "admin"})).unwrap();
        let alice = User::new(&request, invitation, "admin", 100);
        let mut cellar = Peer::new("cellar".to_owned().try_into().unwrap());
        cellar.key = Some("fingerprint".into());
        cellar.addresses = vec!["dr.example.net:29816".into()];
        cellar.rules.moves = true;
        let before = Snapshot::default().after(&Transaction::create(&alice)).unwrap();
        let saved = State { users: users(&before), peers: vec![cellar], ..State::default() };
        let saved: State = from_value(json!(saved)).unwrap();

        let after = Snapshot::default().after(&state(&Snapshot::default(), &saved)).unwrap();
        let user = &after.users.get("alice").unwrap().value;
        assert_eq!(
            (user.role, user.view(&after, None, 101).state),
            (alice.role, UserState::Expired)
        );
        assert_eq!(invited(&after, &secret, 101), None);
        let peer = &after.peers.get("cellar").unwrap().value;
        assert!(peer.rules.moves && peer.key.is_none() && peer.addresses.is_empty());
        assert!(state(&after, &saved).is_empty());
    }
}
