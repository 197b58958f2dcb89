//! Parses a server's answer to the command `srvr` (ZooKeeper Administrator's Guide, "The Four Letter Words"), and the
//! ensemble in its configuration.

use std::collections::BTreeSet;

use trilith_types::names::NodeId;

use super::Server;

/// Parses the answer to `srvr`.
///
/// A server without a quorum answers with a message over plain text. Over TLS it closes the connection during the
/// handshake, which the caller must handle.
pub fn parse(text: &str) -> Server {
    if text.contains("is not currently serving requests") {
        return Server::Alone;
    }
    let field = |name: &str| {
        let lines = text.lines();
        lines
            .filter_map(|line| line.split_once(": "))
            .find(|(key, _)| *key == name)
            .map(|(_, value)| value.trim())
    };
    let zxid =
        field("Zxid").and_then(|zxid| u64::from_str_radix(zxid.strip_prefix("0x")?, 16).ok());
    match (field("Mode"), zxid) {
        (Some(mode), Some(zxid)) => Server::Serving { role: mode.into(), zxid, leader: None },
        _ => Server::Away("cannot parse its answer to `srvr`".into()),
    }
}

/// Parses the numbers of the servers in zoo.cfg, which are the IDs of their nodes.
pub fn ensemble(config: &str) -> BTreeSet<NodeId> {
    let number = |line: &str| {
        let (number, _) = line.strip_prefix("server.")?.split_once('=')?;
        NodeId::try_from(number.parse::<u16>().ok()?).ok()
    };
    config.lines().filter_map(number).collect()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    /// Answer of ZooKeeper 3.9.3.
    const FOLLOWER: &str =
        "Zookeeper version: 3.9.3-${mvngit.commit.id}, built on 2024-12-05 12:00 UTC
Latency min/avg/max: 0/0.0/0
Received: 1
Sent: 0
Connections: 1
Outstanding: 0
Zxid: 0x100000002
Mode: follower
Node count: 5
";

    #[test]
    fn the_ensemble_is_parsed() {
        let config =
            "serverCnxnFactory=x\nserver.1=10.0.0.1:2888:3888\nserver.12=[fd00::c]:2888:3888\n";
        let ids: Vec<u16> = ensemble(config).into_iter().map(u16::from).collect();
        assert_eq!(ids, [1, 12]);
    }

    #[test]
    fn the_answer_to_srvr_is_parsed() {
        let zxid = 0x1_0000_0002;
        assert_eq!(
            parse(FOLLOWER),
            Server::Serving { role: "follower".into(), zxid, leader: None }
        );
        let alone = "This ZooKeeper instance is not currently serving requests\n";
        assert_eq!(parse(alone), Server::Alone);
        for odd in
            ["", "srvr is not executed because it is not in the whitelist.\n", "Zxid: 7\nMode: x\n"]
        {
            assert_matches!(parse(odd), Server::Away(_), "{odd:?}");
        }
    }
}
