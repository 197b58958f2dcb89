//! Keeps all users of a node away from ZooKeeper, except those of its clients.
//!
//! The users of QEMU, rsyslog and others can read a certificate that ZooKeeper accepts, and some of its vulnerabilities need no
//! more than that. Only the sending node knows the user of a connection, so each node checks its own.

use std::fmt::Write as _;

use super::{Facts, Peers, addresses, family, ports};

/// The users of the clients. Their numbers are fixed, and nft would need the node's list of users for names.
const USERS: [(&str, u16); 3] = [
    // The agent, the controller, and the tools of operators.
    ("root", 0),
    // Patroni.
    ("postgres", 432),
    ("trilith-api", 436),
];

/// The chain that refuses the new connections of other users.
pub(super) fn chain(facts: Facts<'_>) -> String {
    let names = USERS.map(|(name, _)| name).join(", ");
    let numbers = USERS.map(|(_, number)| number.to_string()).join(", ");
    let mut rules = String::new();
    for v6 in [false, true] {
        let has_addresses = !addresses(facts, Peers::Coordinators, v6).is_empty();
        let Some(set) = Peers::Coordinators.set(v6).filter(|_| has_addresses) else { continue };
        let (ip, port) = (family(v6), ports::ZOOKEEPER);
        let _ = writeln!(
            rules,
            "\t\ttcp dport {port} tcp flags & (syn | ack) == syn {ip} daddr @{set} meta skuid != {{ {numbers} }} reject with tcp reset"
        );
    }
    format!(
        "\t# Only these users connect to ZooKeeper: {names}.
	chain output {{
		type filter hook output priority filter; policy accept;
{rules}	}}
"
    )
}

#[cfg(test)]
mod tests {
    use super::USERS;

    #[test]
    fn the_numbers_are_those_of_the_image() {
        let users = include_str!("../../../../../../overlays/packages/users/trilith.conf");
        for (name, number) in &USERS[1..] {
            let expected = ["u", name, &number.to_string()].map(str::to_owned);
            let is_it = |line: &str| {
                line.split_whitespace().take(3).eq(expected.iter().map(String::as_str))
            };
            assert!(users.lines().any(is_it), "{name}");
        }
    }
}
