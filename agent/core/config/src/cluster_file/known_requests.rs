//! Answers to requests that the cluster file cannot express: keys and values of other installers,
//! and setups that Trilith does not support yet. They replace the advice that follows from the
//! spelling, because the most similar word can have a different meaning: `balance-xor` needs a
//! setting of the switch, and `balance-alb` does not.

use trilith_types::names::SecretName;

use super::spots::{Spot, Spots};

/// The text that stands for a list with items in [`answer`].
const LIST: &str = "[]";

/// For static routes, and for a second gateway.
pub(super) const ROUTES: &str = "\
    for other routers, write static routes beside the `subnet` of a network, such as \
    `routes: [{to: 10.8.0.0/16, via: 10.0.0.9}]`";
/// For OSDs on the system disk.
pub(super) const ONE_DISK: &str = "\
    to use one disk for the system and for Ceph, write `osds: [{system_size: 64GiB}]`";
/// For a routed subnet in each rack.
pub(super) const RACKS: &str = "\
    for a routed subnet in each rack, write `racks: {r1: {subnet: 10.0.1.0/24, gateway: \
    10.0.1.254}}` below `ipv4` or `ipv6` of the network, and give the nodes `labels: {rack: r1}`";
const OFFSET: &str = "write `offset`: with `offset: 30`, node 1 has the host number 31";
const GATEWAY: &str = "\
    write the gateway beside its subnet, as in \
    `networks: {upstream: {ipv4: {subnet: 10.0.0.0/24, gateway: 10.0.0.254}}}`";
const DHCP_V4: &str = "\
    addresses are fixed and follow from the node ID: with `ipv4: {subnet: 10.0.0.0/24}`, node 3 \
    has 10.0.0.3; keep them out of the range of your DHCP server";
const DHCP_V6: &str = "\
    addresses are fixed and follow from the node ID: with `ipv6: {subnet: \"fd00:1::/64\"}`, \
    node 3 has fd00:1::3";
const ADDRESS: &str = "\
    addresses follow from the node ID; to give a node another one, write \
    `networks: {upstream: {ipv4: {address: 10.0.0.17}}}` below that node";
const SPANNING_TREE: &str = "\
    write `bridge: {ports: [nic0, nic1], stp: true}`: bridges have the spanning tree of 802.1D, \
    with fixed timers";
const STATIC: &str = "write balance-xor, for which the switch needs a static link aggregation";
const BALANCE: &str = "\
    write active-backup, which needs nothing from the switch, or 802.3ad if the switch has LACP";
const BROADCAST: &str = "\
    for nodes without a switch, remove the bond and give the network `ring: [nic0, nic1]` instead \
    of `link`";
const ONE_LINK: &str = "\
    write one link: to use several NICs, combine them in a bond, such as \
    `bond0: {bond: {mode: active-backup, ports: [nic0, nic1]}}`";
const CARRIER: &str = "remove it: every bond checks the carriers of its ports 10 times a second";
const MIRROR: &str = "\
    for a mirrored system, write `system_disk` and a second rule as `mirror_disk`";

/// The advice for a value with a problem, if it is a known request.
pub(super) fn help(spots: &Spots, spot: Spot) -> Option<String> {
    let is_list = spots.children(spot).iter().any(|child| spots.key(*child).is_none());
    let text = if is_list { LIST } else { spots.scalar(spot).unwrap_or_default() };
    answer(&spots.path(spot), text)
}

/// The advice for the text `given` at a YAML path. Returns `None` if a cluster file can have this
/// key and this text, so that the advice fits every problem there.
fn answer(path: &str, given: &str) -> Option<String> {
    let (parent, key) = path.rsplit_once('.').unwrap_or(("", path));
    // The keys of these maps are names that the operator chooses.
    if matches!(last(parent), "links" | "labels" | "racks") {
        return None;
    }
    if key == "secret" {
        return secret_name(given).map(|name| format!("write `{name}`"));
    }
    let value = match given {
        LIST => of_list(path, key),
        _ if last(parent) == "bond" && key == "mode" => of_mode(given),
        _ => of_dynamic_address(path, key, given),
    };
    value.or_else(|| of_key(parent, &plain(key))).map(str::to_owned)
}

/// The last step of a YAML path.
fn last(path: &str) -> &str {
    path.rsplit('.').next().unwrap_or_default()
}

/// A word in lower case, with `_` between its parts.
fn plain(word: &str) -> String {
    word.trim().to_ascii_lowercase().replace(['-', ' '], "_")
}

/// The answer to a list where the cluster file has a single value.
fn of_list(path: &str, key: &str) -> Option<&'static str> {
    match key {
        "system_disk" | "var_disk" => Some(MIRROR),
        "link" | "nic" => Some(ONE_LINK),
        "gateway" => Some(ROUTES),
        "subnet" | "ipv4" | "ipv6" if path.contains("networks.") => Some(RACKS),
        _ => None,
    }
}

/// The answer to a bond mode of the kernel or of another system that Trilith does not accept.
fn of_mode(given: &str) -> Option<&'static str> {
    if ["802.3ad", "active-backup", "balance-xor"].contains(&given) {
        return None;
    }
    let word = plain(given).replace(['_', '.'], "");
    Some(match word.strip_prefix("mode").unwrap_or(&word) {
        "4" | "lacp" | "lacpactive" | "8023ad" | "8023" | "8021ax" | "balancetcp" => {
            "write 802.3ad"
        }
        "1" | "activebackup" | "activepassive" | "activestandby" | "backup" | "failover" => {
            "write active-backup"
        }
        "2" | "xor" | "static" => STATIC,
        "3" | "broadcast" => BROADCAST,
        "0" | "roundrobin" | "rr" | "5" | "tlb" | "6" | "alb" | "slb" | "lag" | "trunk" => BALANCE,
        word if word.starts_with("balancex") => STATIC,
        word if word.starts_with("balance") => BALANCE,
        _ => return None,
    })
}

/// The answer to an address that another device on the network would choose.
fn of_dynamic_address(path: &str, key: &str, given: &str) -> Option<&'static str> {
    let word = plain(given);
    let is_dynamic = word.starts_with("dhcp")
        || ["auto", "automatic", "dynamic", "slaac", "ra"].contains(&word.as_str());
    let is_address = ["ipv4", "ipv6", "address", "subnet", "gateway"].contains(&key);
    let answer = if path.contains("ipv6") { DHCP_V6 } else { DHCP_V4 };
    (path.contains("networks.") && is_address && is_dynamic).then_some(answer)
}

/// The answer to a key that no cluster file has at this place.
fn of_key(parent: &str, key: &str) -> Option<&'static str> {
    let of_node = parent.starts_with("nodes[");
    let is_node = of_node && !parent.contains('.');
    let is_family = matches!(last(parent), "ipv4" | "ipv6");
    let is_disk = matches!(last(parent), "system_disk" | "var_disk");
    Some(match key {
        "routes" if is_family && !of_node => return None,
        "stp" if last(parent) == "bridge" => return None,
        "routes" | "route" | "static_routes" | "static_route" | "extra_routes" | "gateways"
        | "routing_policy" | "metric" => ROUTES,
        "gateway" | "destination" | "next_hop" if last(parent).starts_with("routes[") => ROUTES,
        "gateway" if !(is_family || parent.contains(".racks.") || parent.starts_with("frr")) => {
            GATEWAY
        }
        "gateway4" | "gateway6" | "default_gateway" | "default_route" | "gw" => GATEWAY,
        "dhcp" | "dhcp4" | "dhcpv4" => DHCP_V4,
        "dhcp6" | "dhcpv6" | "slaac" | "accept_ra" | "autoconf" => DHCP_V6,
        "address" if is_node || (is_family && !of_node) => ADDRESS,
        "ip" | "ipv4" | "ipv6" | "ip_address" | "addresses" if is_node => ADDRESS,
        "first" | "first_address" | "start" | "range" if is_family => OFFSET,
        "subnets" => RACKS,
        "stp" | "rstp" | "mstp" | "spanning_tree" | "bridge_stp" | "forward_delay" => SPANNING_TREE,
        "miimon" | "mii_monitor" | "mii_monitor_interval" | "bond_miimon" => CARRIER,
        "raid" | "raid1" | "raid_level" | "mirror" | "system_disks" | "boot_disks" => MIRROR,
        "count" | "disks" | "members" if is_disk => MIRROR,
        "partition" | "partitions" if is_disk => ONE_DISK,
        _ => return None,
    })
}

/// Beginnings of words that passwords are named after.
const PURPOSES: [&str; 9] =
    ["bmc", "ipmi", "idrac", "redfish", "bgp", "frr", "peer", "router", "switch"];
/// Words for secrets. Beside another word, they are part of a name.
const SECRETS: [&str; 7] = ["password", "passwd", "pass", "pw", "secret", "key", "login"];

/// The valid spelling of a text that is clearly the name of a secret: `bmc-password` for
/// `BMC_Password`. Returns `None` if the text can be the secret itself, which must not be repeated.
pub(super) fn secret_name(given: &str) -> Option<String> {
    let name = given.trim_matches(['$', '{', '}', ' ']).to_ascii_lowercase();
    let name = name.replace(['_', '.', ' ', '/'], "-");
    // Names consist of words and small numbers, such as `bgp-core-1`.
    let words = name.split('-').map(|part| {
        let word = part.trim_end_matches(|c: char| c.is_ascii_digit());
        let is_plain = word.chars().all(|c| c.is_ascii_lowercase());
        (is_plain && part.len() - word.len() <= 2).then_some(word)
    });
    let words: Vec<&str> = words.collect::<Option<_>>()?;
    let has_purpose = |word: &&str| PURPOSES.iter().any(|purpose| word.starts_with(purpose));
    let is_named = words.len() > 1 && words.iter().any(|word| SECRETS.contains(word));
    let is_name = is_named || words.iter().any(has_purpose);
    (is_name && name != given && SecretName::try_from(name.clone()).is_ok()).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(cases: &[(&str, &str, &str)]) {
        for (path, given, expected) in cases {
            let answer = answer(path, given).unwrap_or_default();
            let fits =
                if expected.is_empty() { answer.is_empty() } else { answer.contains(expected) };
            assert!(fits, "{path}: {given}: {answer:?}, not {expected:?}");
        }
    }

    #[test]
    fn modes_of_other_systems_have_the_mode_that_does_the_same() {
        let modes = [
            ("LACP", "write 802.3ad"),
            ("lacp", "write 802.3ad"),
            ("4", "write 802.3ad"),
            ("802.3AD", "write 802.3ad"),
            ("balance-alb", "write active-backup, which needs nothing from the switch"),
            ("balance_tlb", "write active-backup, which needs nothing from the switch"),
            ("5", "write active-backup, which needs nothing from the switch"),
            ("balance-rr", "write active-backup, which needs nothing from the switch"),
            ("Active_Backup", "write active-backup"),
            ("mode2", "static link aggregation"),
            ("broadcast", "ring: [nic0, nic1]"),
            ("802.3ad", ""),
            ("active-backup", ""),
            ("balance-xor", ""),
            ("balance-xro", "static link aggregation"),
            ("balance", "write active-backup, which needs nothing from the switch"),
            ("fast", ""),
        ];
        check(&modes.map(|(mode, expected)| ("links.bond0.bond.mode", mode, expected)));
    }

    #[test]
    fn unsupported_setups_have_an_answer() {
        check(&[
            ("networks.upstream.ipv4", "dhcp", "node 3 has 10.0.0.3"),
            ("networks.upstream.ipv6", "auto", "node 3 has fd00:1::3"),
            ("nodes[2].networks.upstream.ipv4.address", "DHCP", "addresses are fixed"),
            ("links.lan.dhcp4", "true", "addresses are fixed"),
            ("networks.storage.routes", LIST, "static routes"),
            ("networks.upstream.ipv4.gateway", LIST, "static routes"),
            ("nodes[0].gateway", "10.0.0.1", "beside its subnet"),
            ("networks.cluster.ipv4.start", "30", "offset"),
            ("networks.cluster.ipv4.subnet", LIST, "in each rack"),
            ("nodes[0].address", "10.0.0.5", "follow from the node ID"),
            ("links.ring.bridge.rstp", "true", "stp: true"),
            ("node_defaults.system_disk", LIST, "`mirror_disk`"),
            ("nodes[0].system_disk.partition", "1", "for the system"),
            ("networks.upstream.link", LIST, "bond0"),
        ]);
    }

    #[test]
    fn valid_keys_and_chosen_names_have_no_answer() {
        check(&[
            ("networks.upstream.ipv4.gateway", "10.0.0.1", ""),
            ("networks.upstream.ipv4.subnet", "10.0.0.0/24", ""),
            ("nodes[0].networks.upstream.ipv4.address", "10.0.0.1", ""),
            ("nodes[0].bmc.address", "dhcp", ""),
            ("frr.peers[0].address", "10.0.0.1", ""),
            ("node_defaults.osds[0].count", "0", ""),
            ("node_defaults.system_disk", "", ""),
            ("links.br0.bridge.stp", "true", ""),
            ("networks.storage.ipv4.routes", LIST, ""),
            ("networks.storage.ipv4.racks.r1.gateway", "10.0.0.1", ""),
            ("links.stp", "", ""),
            ("nodes[0].links.gateway", "", ""),
            ("nodes[0].labels.raid", "", ""),
            ("version", "2", ""),
        ]);
    }

    #[test]
    fn names_of_secrets_are_told_from_secrets() {
        let name = |text| secret_name(text).unwrap_or_default();
        assert_eq!(name("BMC_Password"), "bmc-password");
        assert_eq!(name("${ADMIN_PASSWORD}"), "admin-password");
        assert_eq!(name("bgp.core 1"), "bgp-core-1");
        for secret in ["Hunter2", "Hunter2!", "Password1", "Tr0ub4dor&3", "bmc2024X", "bmc", ""] {
            assert_eq!(name(secret), "", "{secret}");
        }
    }
}
