//! The rate limits of ports. The kernel drops the frames above a limit, after a burst of one second.

use super::filter::quoted;
use super::ruleset::Table;
use super::scope::Scope;

/// For each direction, the name of its chain and map, its hook, and the key of the map.
const DIRECTIONS: [(&str, &str, &str); 2] = [
    ("sent", "filter hook prerouting priority -310", "iifname"),
    ("received", "filter hook postrouting priority 10", "oifname"),
];

impl Scope<'_> {
    /// Adds the rules. A node without a limited port has none.
    pub(super) fn rates(&self, table: &mut Table) {
        let limited: Vec<_> = self.ports.values().filter(|it| it.member.card.rate > 0).collect();
        if limited.is_empty() {
            return;
        }
        for (name, hook, key) in DIRECTIONS {
            table.declare(name, "type ifname : verdict");
            table.hook(name, hook);
            table.rules(name, format!("{key} vmap @{name}"));
            for local in &limited {
                let chain = format!("{name}-{}", local.member.port.number);
                let rate = local.member.card.rate;
                table.rules(&chain, format!("limit rate over {rate} bytes/second drop"));
                local.links().for_each(|it| table.map(name, quoted(it), format!("jump {chain}")));
            }
        }
    }
}
