//! Explains server numbers, names, routing, and the settings that are the same on every node.

use trilith_config::cluster_file::declined::Declined;
use trilith_config::cluster_file::device_classes::{self, Class, Division};
use trilith_config::cluster_file::{
    Ceph, Config, Frr, Logging, Metrics, NetworkName, Node, Patroni, Pool, Postgres, Role,
    Settings, Update, Window, ZooKeeper,
};

use super::{Fact, Section, fact, list, section, setting, word};
use crate::ceph::pools::MACHINES;

/// Explains a coordinator's quorum services, and the routing of any node.
pub(super) fn services(config: &Config, node: &Node) -> Vec<Section> {
    let mut sections = Vec::new();
    if node.role == Role::Coordinator {
        sections.push(quorums(config, node));
    }
    sections.extend(config.settings.frr.as_ref().map(|frr| routing(frr, node)));
    sections
}

fn quorums(config: &Config, node: &Node) -> Section {
    let number = node.id;
    let mut facts = vec![
        fact("zookeeper myid", number, format!("node ID {number}")),
        fact(
            "zookeeper servers",
            peers(config, NetworkName::Cluster),
            "each coordinator on cluster",
        ),
        fact("ceph mon", &node.name, "the node's name"),
        fact(
            "ceph mon hosts",
            peers(config, config.settings.ceph.public_network),
            format!("each coordinator on {}", config.settings.ceph.public_network),
        ),
    ];
    if node.witness {
        facts.push(fact("patroni member", "none", "it is a witness"));
    } else {
        facts.push(fact("patroni member", &node.name, "the node's name"));
        facts.push(fact("patroni scope", &config.name, "the cluster's name"));
    }
    section("quorums", facts)
}

/// The first address of every coordinator on a network, each after the node ID.
fn peers(config: &Config, name: NetworkName) -> String {
    let address = |node: &Node| {
        let first = node.network(name)?.addresses.first()?.address.addr();
        Some(format!("{}={first}", node.id))
    };
    list(config.coordinator_nodes().filter_map(address), "none")
}

fn routing(frr: &Frr, node: &Node) -> Section {
    let (id, because) = node.router_id();
    let mut facts = vec![fact("asn", frr.asn, "given")];
    facts.push(fact("router id", id, because));
    for peer in &frr.peers {
        let kind = if peer.asn == frr.asn { "internal" } else { "external" };
        let bfd = if peer.bfd { "watched by BFD" } else { "not watched by BFD" };
        let hops = if peer.multihop { ", several hops away" } else { "" };
        let secret = peer.secret.as_ref();
        let secret =
            secret.map_or(String::new(), |secret| format!(", password in secret {secret}"));
        let value = format!("{} AS {}, {kind}, {bfd}{hops}{secret}", peer.address, peer.asn);
        facts.push(fact("peer", value, "given"));
    }
    section("routing", facts)
}

/// Explains the settings of all nodes, including defaults.
pub(super) fn settings(config: &Config) -> Section {
    let Settings {
        backups: _,
        vm_networks: _, /* has its own section */
        survive,
        declined,
        balance,
        move_bandwidth,
        emulation,
        ceph,
        postgres,
        zookeeper,
        frr: _,
        update,
        logging,
        metrics,
        alerts: _,
        snmp: _,
        history: _,
        availability: _,
        dns: _,
        ups: _,
        pvc: _,
        api: _,
    } = &config.settings;
    let mut facts = server_facts(config);
    facts.push(setting("vms survive", survive, &0));
    facts.extend(declined_facts(declined));
    facts.push(setting("vms balance", balance, &trilith_config::cluster_file::Balance::Suggest));
    facts.extend(move_bandwidth.map(|size| fact("vms move bandwidth", size, "given")));
    facts.extend(emulation.then(|| fact("vms emulation", "nodes without KVM get VMs", "given")));
    facts.extend(ceph_facts(ceph));
    facts.extend(pool_facts(config));
    facts.extend(postgres_facts(postgres));
    facts.extend(zookeeper_facts(zookeeper));
    facts.extend(update_facts(update.as_ref()));
    facts.extend(report_facts(logging, metrics));
    let keys = config.ssh_keys.len();
    facts.push(match keys {
        0 => fact("ssh keys", keys, "no key is given: nobody can log in"),
        _ => fact("ssh keys", keys, "given: their owners may log in as root"),
    });
    section("settings", facts)
}

fn declined_facts(Declined { backups, receivers, heartbeat, room }: &Declined) -> Vec<Fact> {
    let backups = backups.as_ref().map(|labels| {
        let labels = labels.iter().map(|(key, value)| format!("{key}={value}"));
        format!("backups of {}", list(labels, "all VMs"))
    });
    let receivers = receivers.then(|| "receivers of alerts".to_owned());
    let heartbeat = heartbeat.then(|| "heartbeat".to_owned());
    let room = room.then(|| "room for a failed node".to_owned());
    let all = [backups, receivers, heartbeat, room].into_iter().flatten();
    all.map(|it| fact("declined", it, "given: no problem in the status")).collect()
}

fn server_facts(config: &Config) -> Vec<Fact> {
    vec![
        match config.time_servers.as_slice() {
            [] => fact(
                "time servers",
                "the coordinators",
                "no time server is given: the coordinators synchronize with each other",
            ),
            servers => fact("time servers", list(servers, ""), "given"),
        },
        match config.dns_servers.as_slice() {
            [] => fact("dns servers", "none", "no DNS server is given: names are not looked up"),
            servers => fact("dns servers", list(servers, ""), "given"),
        },
    ]
}

fn ceph_facts(ceph: &Ceph) -> Vec<Fact> {
    let Ceph {
        public_network,
        cluster_network,
        failure_domain,
        pool,
        erasure: _,
        rebuild_reserve: _,
        osd_memory,
    } = ceph;
    let default = Ceph::DEFAULT;
    vec![
        setting("ceph public network", public_network, &default.public_network),
        setting("ceph cluster network", cluster_network, &default.cluster_network),
        setting("ceph failure domain", failure_domain, &default.failure_domain),
        setting("ceph pool size", &pool.size, &default.pool.size),
        setting("ceph pool min size", &pool.min_size, &Pool::min_size(pool.size)),
        match osd_memory {
            Some(memory) => fact("ceph osd memory", memory, "given"),
            None => fact("ceph osd memory", "4GiB", "Trilith's default; 2GiB on small nodes"),
        },
    ]
}

/// Explains which OSDs carry the pools. An existing pool moves only if the cluster file sets a device class.
fn pool_facts(config: &Config) -> Vec<Fact> {
    let Division { own, unused, mixed: _ } = device_classes::division(config);
    let chosen = config.settings.ceph.pool.class.is_some();
    let osds = |class: &Class| format!("{} OSDs of the class {}", class.osds, class.name);
    let first = match own.first() {
        Some(class) => osds(class),
        None => "every OSD".to_owned(),
    };
    let because = if chosen {
        "given: an existing pool on other OSDs moves to these, with all of its data"
    } else if own.is_empty() {
        "no device class is on enough nodes, or an OSD rule does not determine its class"
    } else {
        "the fastest device class that is on enough nodes; an existing pool does not move"
    };
    let mut facts = vec![fact(format!("ceph pool {MACHINES}"), first, because)];
    for class in own.iter().skip(1) {
        let because = format!("a pool for each class; none if {MACHINES} uses every OSD already");
        facts.push(fact(format!("ceph pool {MACHINES}-{}", class.name), osds(class), because));
    }
    if let Some(erasure) = config.settings.ceph.erasure {
        let osds = own.last().map_or_else(|| "every OSD".to_owned(), osds);
        let because =
            format!("given: {} parts of data, {} of parity", erasure.data, erasure.parity);
        facts.push(fact(format!("ceph pool {}", erasure.name(MACHINES)), osds, because));
    }
    for class in &unused {
        let because = "the device class is on fewer nodes than a pool has copies";
        facts.push(fact("ceph OSDs without a pool", osds(class), because));
    }
    facts
}

fn postgres_facts(postgres: &Postgres) -> Vec<Fact> {
    let Postgres { port, max_connections, shared_buffers, patroni } = postgres;
    let Patroni { ttl, loop_wait, retry_timeout, max_lag, synchronous } = patroni;
    let (default, patroni) = (Postgres::DEFAULT, Patroni::DEFAULT);
    vec![
        setting("postgres port", port, &default.port),
        setting("postgres connections", max_connections, &default.max_connections),
        setting("postgres shared buffers", shared_buffers, &default.shared_buffers),
        setting("patroni ttl", ttl, &patroni.ttl),
        setting("patroni loop wait", loop_wait, &patroni.loop_wait),
        setting("patroni retry timeout", retry_timeout, &patroni.retry_timeout),
        setting("patroni max lag", max_lag, &patroni.max_lag),
        setting("patroni synchronous", synchronous, &patroni.synchronous),
    ]
}

fn zookeeper_facts(zookeeper: &ZooKeeper) -> Vec<Fact> {
    let ZooKeeper { tick, init_limit, sync_limit, max_connections, heap } = zookeeper;
    let default = ZooKeeper::DEFAULT;
    vec![
        setting("zookeeper tick", tick, &default.tick),
        setting("zookeeper init limit", init_limit, &default.init_limit),
        setting("zookeeper sync limit", sync_limit, &default.sync_limit),
        setting("zookeeper connections", max_connections, &default.max_connections),
        setting("zookeeper heap", heap, &default.heap),
    ]
}

fn report_facts(logging: &Logging, metrics: &Metrics) -> Vec<Fact> {
    let Logging { remote, keep } = logging;
    let Metrics { network, port } = metrics;
    vec![
        match remote {
            Some(remote) => fact(
                "logs to",
                format!("{} by {}", remote.address, word(&remote.protocol)),
                "given",
            ),
            None => fact("logs to", "nowhere", "no remote is given: logs stay on the node"),
        },
        setting("journal at most", keep, &Logging::DEFAULT.keep),
        match network {
            Some(network) => {
                let because = "given: for clients with an operator certificate";
                fact("metrics", format!("port {port} of {network}"), because)
            }
            None => fact("metrics", "local socket", "no network is given"),
        },
    ]
}

fn update_facts(update: Option<&Update>) -> Vec<Fact> {
    let Some(Update { source, trust, channel, window, trial }) = update else {
        return vec![fact("updates", "by hand", "no update is given")];
    };
    let window = window.as_ref().map_or_else(|| "at any time".to_owned(), describe);
    vec![
        fact("updates", format!("{channel} from {source}, {window}"), "given"),
        fact("updates trust", trust, "given: the first root of the keys that sign releases"),
        setting("updates trial", trial, &Update::TRIAL),
    ]
}

fn describe(window: &Window) -> String {
    let Window { days, from, to } = window;
    let days = days.iter().map(word);
    format!("{} {from} to {to} UTC", list(days, ""))
}
