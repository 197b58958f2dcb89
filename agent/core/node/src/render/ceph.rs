//! Renders `ceph.conf` and the keyrings of the node's daemons, for Ceph 18.
//!
//! Only version 2 of Ceph's protocol is used, in its secure mode: all traffic is encrypted, and every client needs a
//! key.

use std::fmt::Write as _;
use std::net::IpAddr;

use trilith_config::cluster_file::{FailureDomain, NetworkName};
use trilith_config::secrets::Secret;
use trilith_config::secrets::services::Entry;
use trilith_types::subject::Subject as _;

use super::{Facts, HEADER, before_others, bracketed};
use crate::ceph::keyrings::{allowed, keyring, section};
use crate::ceph::osds;
use crate::ports;
use crate::quorum::restart_lock;
use crate::services::owned::api::SECRETS as API;
use crate::services::owned::ceph::{
    AGENT_SECRETS, CONFIG, DISK, KEYS_UNIT, LOGIN, MANAGER, MONITOR, NODE_KEY, OSD, SECRETS,
};
use crate::services::owned::monitor::SECRETS as MONITORING;
use crate::services::{Checker, Desired, DesiredUnit, File, Instances, Limits, OnChange, Owner};
use crate::vms::login::Login;

/// The keyring with which the first monitors are created (`ceph-mon --mkfs --keyring`).
pub const MONITORS_KEYRING: &str = "/run/trilith/ceph/monitors.keyring";
/// The key that the monitors share, which `ceph-mon-prepare` copies into the store.
pub const SHARED_KEY: &str = "/run/trilith/ceph/mon.keyring";
/// The lines of ceph.conf that restart no daemon. Running daemons get the list of monitors from the monitors, and the agent
/// changes existing pools itself. The number of reporters can wait: it changes while one server grows, whose OSDs must not stop.
const INITIAL: [&str; 6] = [
    "mon osd min down reporters = ",
    "mon initial members = ",
    "mon host = ",
    "osd pool default size = ",
    "osd pool default min size = ",
    "osd crush chooseleaf type = ",
];
/// The levels of Ceph's default CRUSH hierarchy that a label can name (`ceph osd crush dump`, "types").
const LEVELS: [&str; 9] =
    ["chassis", "rack", "row", "pdu", "pod", "room", "datacenter", "zone", "region"];

/// Ceph's daemons of the node.
///
/// A monitor and a manager start after the subject `ceph` has written their permits, an OSD after its folder has been
/// filled. A changed `ceph.conf` restarts them with a further permit of that subject, which ensures that data stays
/// available.
pub fn desired(facts: Facts<'_>) -> Desired {
    let mut desired = Desired::default();
    let file = File::new(config(facts)).checked_by(Checker::Ceph).with_initial(&INITIAL);
    desired.files.insert(CONFIG.into(), file);
    for (path, file) in keyrings(facts) {
        desired.files.insert(path, file);
    }
    if let Some(login) = Login::of(facts.secrets) {
        desired.files.insert(LOGIN.into(), File::new(format!("{}\n", serde_json::json!(login))));
    }
    if let Some(key) = facts.secrets.further(Entry::OsdKey) {
        desired.files.insert(NODE_KEY.into(), File::secret(key.reveal(), Owner::default()));
        desired.units.insert(KEYS_UNIT, DesiredUnit::default().reads(NODE_KEY, OnChange::Nothing));
    }
    let restart = restart_lock::permit(crate::ceph::Ceph::NAME);
    let unit = || DesiredUnit::default().restarts_on(CONFIG).asks(&restart);
    if facts.coordinates() {
        let monitor = unit().needs(crate::ceph::MONITOR_PERMIT).limited(before_others());
        // Monitors with different keys form no quorum, so they cannot restart one after the other.
        let monitor = monitor.reads(SHARED_KEY, OnChange::RestartAtOnce);
        desired.units.insert(MONITOR.of_node(&facts.node.name), monitor);
    }
    if facts.node.is_full_coordinator() {
        let key = format!("{SECRETS}/mgr.{}.keyring", facts.node.name);
        // `ceph-mgr-prepare` reads the keyring of the monitors, but only for a new key of the manager.
        let manager =
            unit().reads(key, OnChange::RestartAtOnce).reads(MONITORS_KEYRING, OnChange::Nothing);
        let manager = manager.needs(crate::ceph::MANAGER_PERMIT);
        desired.units.insert(MANAGER.of_node(&facts.node.name), manager);
    }
    let memory = facts.node.reserve.osd_target(facts.size.memory);
    let limits = Limits {
        memory_low: Some(memory),
        cpu_weight: Some(400),
        io_weight: Some(400),
        ..Limits::default()
    };
    // `ready` is the last file that an OSD's activation writes into its folder.
    let osd = unit().needs(format!("{}/ceph-%i/ready", osds::ACTIVE)).limited(limits);
    let osd = osd.stays_down_with(format!("{}/{}%i", osds::FOLDER, osds::crashes::DOWN));
    let folder = osds::ACTIVE.into();
    desired.instances.insert(OSD, Instances { folder, prefix: "ceph-".into(), unit: osd });
    // One unit for each disk with a request in this folder, which the subject `osds` fills.
    let unit = DesiredUnit::default().needs(format!("{}/{}%i/request", osds::FOLDER, osds::PREFIX));
    let (folder, prefix) = (osds::FOLDER.into(), osds::PREFIX.into());
    desired.instances.insert(DISK, Instances { folder, prefix, unit });
    desired
}

/// Keyrings by path. Those of daemons belong to the user `ceph`, those that the agent uses belong to root.
fn keyrings(facts: Facts<'_>) -> Vec<(String, File)> {
    let ceph = Owner::new("ceph", "ceph");
    let mut files = Vec::new();
    for (entity, key) in &facts.secrets.ceph.keys {
        if entity.starts_with("client.") {
            let path = format!("{AGENT_SECRETS}/ceph.{entity}.keyring");
            files.push((path, File::secret(keyring(entity, key), Owner::default())));
        } else if entity == "mon." {
            files.push((
                SHARED_KEY.into(),
                File::secret(with_capabilities(entity, key), ceph.clone()),
            ));
        } else if *entity == format!("mgr.{}", facts.node.name) {
            let path = format!("{SECRETS}/{entity}.keyring");
            files.push((path, File::secret(with_capabilities(entity, key), ceph.clone())));
        }
    }
    if facts.coordinates() {
        let path = MONITORS_KEYRING.to_owned();
        files.push((path, File::secret(monitors_keyring(facts), ceph)));
    }
    files
}

/// Renders `ceph.conf`.
///
/// The limits of the monitors suit every number of copies, because a change would restart OSDs that cannot stop before the pools
/// have grown. With four copies on four OSDs, each has all 256 placement groups of a pool, which exceeds the default of 250.
fn config(facts: Facts<'_>) -> String {
    let ceph = &facts.config.settings.ceph;
    let subnets = |name| subnets(facts, name);
    let names: Vec<&str> =
        facts.config.coordinator_nodes().map(|node| node.name.as_str()).collect();
    let mut text = format!(
        "{HEADER}
[global]
fsid = {fsid}
mon initial members = {names}
mon host = {hosts}
public network = {public}
cluster network = {cluster}
{binding}
{EVERYWHERE}
osd pool default size = {size}
osd pool default min size = {min_size}
osd crush chooseleaf type = {leaf}
mon allow pool size one = true
mon max pg per osd = 500
",
        fsid = facts.secrets.ceph.fsid,
        names = names.join(", "),
        hosts = monitors(facts),
        public = subnets(ceph.public_network),
        cluster = subnets(ceph.cluster_network),
        binding = binding(facts),
        size = ceph.pool.size,
        min_size = ceph.pool.min_size,
        leaf = u8::from(ceph.failure_domain != FailureDomain::Osd),
    );
    text.push_str(&daemons(facts));
    text
}

/// Settings that are the same in every cluster.
const EVERYWHERE: &str = "\
# Only version 2 of the protocol, always encrypted.
ms bind msgr1 = false
ms bind msgr2 = true
ms cluster mode = secure
ms service mode = secure
ms client mode = secure
ms mon cluster mode = secure
ms mon service mode = secure
ms mon client mode = secure
auth cluster required = cephx
auth service required = cephx
auth client required = cephx
auth allow insecure global id reclaim = false

# Daemons log to the journal.
log to file = false
log to stderr = false
log to journald = true
mon cluster log to file = false
mon cluster log to journald = true
# By default, RocksDB logs hundreds of settings at each start.
debug rocksdb = 1/5
debug bluestore = 0/5

# When a monitor fails, the others notice it after 4 s and then elect for 2 s; OSDs and clients, such as the disks of
# VMs, notice it after 4 s. With Ceph's defaults they would wait for half a minute.
mon lease = 2
mon election timeout = 2
mon client ping interval = 1
mon client ping timeout = 4

# Free space of /var in percent. /var is most of a disk: at Ceph's default of 5 %, a monitor would stop with gigabytes free.
mon data avail warn = 10
mon data avail crit = 1

# Each repair of damaged data names its OSD in a warning. By default, only the eleventh does.
mon osd warn num repaired = 0

# Optional manager modules. Those enabled by default are left out: one serves a second API, one exports NFS.
mgr initial modules = iostat
";

/// Settings for each kind of daemon. Those of monitors and managers are on every node, so that OSDs do not restart for
/// a changed file when their node becomes a coordinator.
fn daemons(facts: Facts<'_>) -> String {
    let own = bracketed(facts.own(facts.config.settings.ceph.public_network));
    format!(
        "
[mon.{name}]
public addr = v2:{own}:{port}/0{witness}

[mgr]
keyring = {SECRETS}/$name.keyring

[client.admin]
keyring = {AGENT_SECRETS}/ceph.client.admin.keyring

[osd]
osd memory target = {memory}
# By default, each OSD measures its disk for seconds at every start, after a power cut all at once. The known rates of
# the kind of disk are accurate enough for a fair share.
osd mclock skip benchmark = true
# Monitors send a new map only to OSDs that are up. If all are marked down, as after a shutdown of the cluster, they notice
# it only with their next beacon, by default after five minutes.
osd beacon report interval = 10
# A scrub repairs the damaged copies that it finds. Checksums show which copy is right, however many are damaged.
osd scrub auto repair = true
osd scrub auto repair num errors = 1000000
# A disk counts as slow while it has three stalls in 20 minutes. By default, one stall causes a warning for a day.
bluestore slow ops warn threshold = 3
bluestore slow ops warn lifetime = 1200
bdev stalled read warn threshold = 3
bdev stalled read warn lifetime = 1200
# Ceph 20 would keep copies of an OSD's label deep in its disk, and take an erased disk for that OSD.
bluestore bdev label multi = false
crush location = {location}

[client.bootstrap-osd]
keyring = {AGENT_SECRETS}/ceph.client.bootstrap-osd.keyring

[client.trilith]
keyring = {AGENT_SECRETS}/ceph.client.trilith.keyring,{MONITORING}/ceph.client.trilith.keyring

# The first of these files that a program can read.
[client.libvirt]
keyring = {AGENT_SECRETS}/ceph.client.libvirt.keyring,{API}/ceph.client.libvirt.keyring
",
        name = facts.node.name,
        port = ports::CEPH_MONITOR,
        witness = for_witness(facts),
        memory = facts.node.reserve.osd_target(facts.size.memory),
        location = location(facts),
    )
}

/// Further settings of the monitors in a cluster with a witness, each after a line break. By default, the caches of a monitor
/// grow to 2 GiB, and an OSD is down only if two other servers miss it.
fn for_witness(Facts { config, node, .. }: Facts<'_>) -> String {
    let hosts = config.nodes.values().filter(|it| !it.osds.is_empty()).count();
    let is_pair = hosts == 2 && config.nodes.values().any(|it| it.witness);
    let settings = [
        (node.witness, "\nmon memory target = 536870912"),
        (is_pair, "\nmon osd min down reporters = 1"),
    ];
    settings.into_iter().filter_map(|(applies, text)| applies.then_some(text)).collect()
}

/// Every monitor's address for version 2 of the protocol.
fn monitors(facts: Facts<'_>) -> String {
    let monitors = facts.coordinators(facts.config.settings.ceph.public_network);
    let hosts = monitors
        .map(|(_, address)| format!("[v2:{}:{}/0]", bracketed(address), ports::CEPH_MONITOR));
    hosts.collect::<Vec<_>>().join(",")
}

/// The network's subnets of the address family that Ceph uses. With subnets of both families, Ceph would bind to both,
/// but the other monitors' map has addresses of one family only.
fn subnets(facts: Facts<'_>, name: NetworkName) -> String {
    let v6 = by_v6(facts);
    let networks = facts.config.networks.get(name).into_iter().flat_map(|net| &net.subnets);
    let subnets = networks.map(|subnet| subnet.net).filter(|net| net.addr().is_ipv6() == v6);
    subnets.map(|net| net.to_string()).collect::<Vec<_>>().join(", ")
}

fn by_v6(facts: Facts<'_>) -> bool {
    matches!(facts.own(facts.config.settings.ceph.public_network), IpAddr::V6(_))
}

fn binding(facts: Facts<'_>) -> String {
    let (v6, (low, high)) = (by_v6(facts), ports::CEPH);
    format!(
        "ms bind ipv4 = {}\nms bind ipv6 = {v6}\nms bind port min = {low}\nms bind port max = {high}\n",
        !v6
    )
}

/// CRUSH location of the node's OSDs. A label that is not a level of Ceph's hierarchy counts as a rack.
fn location(facts: Facts<'_>) -> String {
    let mut location = "root=default".to_owned();
    if let FailureDomain::Label(key) = &facts.config.settings.ceph.failure_domain
        && let Some(value) = facts.node.labels.get(key)
    {
        let _ = write!(location, " {}={}", level(key.as_str()), value);
    }
    let _ = write!(location, " host={}", facts.node.name);
    location
}

/// The failure domain, as a CRUSH rule names it.
pub fn failure_domain(domain: &FailureDomain) -> &str {
    match domain {
        FailureDomain::Osd => "osd",
        FailureDomain::Host => "host",
        FailureDomain::Label(key) => level(key.as_str()),
    }
}

fn level(label: &str) -> &str {
    if LEVELS.contains(&label) { label } else { "rack" }
}

/// The keyring with which the first monitors are created: every key with its capabilities. Only the managers of later
/// coordinators add their keys. The subject `pools` updates the capabilities of clients afterwards
/// (`crate::ceph::pools`).
///
/// The capabilities are those that monitors set by default (`ceph auth get client.bootstrap-osd`), and Ceph's profiles
/// for the rest.
fn monitors_keyring(facts: Facts<'_>) -> String {
    let mut text = String::new();
    for (entity, key) in &facts.secrets.ceph.keys {
        text.push_str(&with_capabilities(entity, key));
    }
    text
}

/// An entity's section of a keyring, with its initial capabilities.
fn with_capabilities(entity: &str, key: &Secret) -> String {
    section(entity, key, &allowed(entity))
}
