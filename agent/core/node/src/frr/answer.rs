//! Parses the JSON answers of FRR's daemons.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::{ESTABLISHED, Observed, Remote, Session};

/// Daemons with their commands; the answers follow one after the other.
pub const QUESTIONS: [(&str, &[&str]); 2] = [
    ("bgpd", &["show bgp summary json", "show bgp summary failed json"]),
    ("bfdd", &["show bfd peers json"]),
];

/// The peers of one address family.
#[derive(Deserialize)]
struct Family {
    #[serde(default)]
    peers: BTreeMap<String, Peer>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Peer {
    state: Option<String>,
    #[serde(rename = "peerUptimeEstablishedEpoch")]
    since: Option<u64>,
    last_reset_due_to: Option<String>,
}

#[derive(Deserialize)]
struct Bfd {
    peer: String,
    status: Option<String>,
    diagnostic: Option<String>,
}

/// Parses the answers to [`QUESTIONS`]. If a daemon does not run, vtysh prints an error instead of JSON.
pub fn parse(text: &str) -> Observed {
    let mut values = serde_json::Deserializer::from_str(text);
    if let Ok(sessions) = read(&mut values) {
        return Observed::Sessions(sessions);
    }
    let line = text.lines().map(str::trim).find(|line| !line.is_empty());
    let words = line.filter(|line| !line.starts_with(['{', '[']));
    Observed::Away(words.unwrap_or("cannot parse the answer of vtysh").to_owned())
}

type Answers<'a> = serde_json::Deserializer<serde_json::de::StrRead<'a>>;

fn read(values: &mut Answers<'_>) -> serde_json::Result<BTreeMap<Remote, Session>> {
    let mut sessions: BTreeMap<Remote, Session> = BTreeMap::new();
    for (address, peer) in peers(values)? {
        let session = sessions.entry(address).or_default();
        // One session carries several address families, and is established for all of them or none.
        session.since = peer.since.or(session.since);
        session.state = peer.state.unwrap_or_default();
    }
    for (address, peer) in peers(values)? {
        let session = sessions.entry(address).or_default();
        session.reason = peer.last_reset_due_to.filter(|_| session.state != ESTABLISHED);
    }
    for bfd in Vec::<Bfd>::deserialize(values)? {
        let Some(session) = remote(&bfd.peer).and_then(|it| sessions.get_mut(&it)) else {
            continue;
        };
        let is_up = bfd.status.as_deref() == Some("up");
        session.bfd_reason = bfd.diagnostic.filter(|reason| !is_up && reason != "ok");
        session.bfd = bfd.status;
    }
    Ok(sessions)
}

fn peers(values: &mut Answers<'_>) -> serde_json::Result<Vec<(Remote, Peer)>> {
    let families = BTreeMap::<String, Family>::deserialize(values)?;
    let peers = families.into_values().flat_map(|family| family.peers);
    Ok(peers.filter_map(|(address, peer)| Some((remote(&address)?, peer))).collect())
}

fn remote(name: &str) -> Option<Remote> {
    let address = name.parse().ok().map(Remote::Address);
    address.or_else(|| name.to_owned().try_into().ok().map(Remote::Link))
}
