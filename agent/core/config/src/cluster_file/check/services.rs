//! Checks the settings of VMs, Ceph, Postgres, ZooKeeper, updates, logs and metrics, and adds their defaults.

use std::collections::BTreeSet;

use trilith_types::names::{ByteSize, Channel, Count, LabelKey, NodeName, Period};

use super::{Check, Told, carries_osds, given_or, items, pools};
use crate::cluster_file::given::Given;
use crate::cluster_file::merge::MergedNode;
use crate::cluster_file::problem::{error, warning};
use crate::cluster_file::raw::{RawFile, RawLogRemote, RawPostgres, RawWindow, RawZooKeeper};
use crate::cluster_file::spots::Spot;
use crate::cluster_file::{
    Ceph, FailureDomain, LEAST_OSD_MEMORY, LogProtocol, LogRemote, Logging, Metrics, Patroni,
    Postgres, Update, Weekday, Window, ZooKeeper,
};

/// The shortest time limit for the health check of a release.
const MIN_TRIAL: Period = Period::seconds(60);
const MAX_TRIAL: Period = Period::seconds(2 * 3600);

/// The smallest `max_connections` that Patroni accepts (its `CMDLINE_OPTIONS`).
const LEAST_CONNECTIONS: u16 = 25;
/// The smallest `shared_buffers` of Postgres, in bytes: 16 blocks of 8 KiB.
const LEAST_BUFFERS: u64 = 128 << 10;
/// The lowest port that a program without root rights can use (`net.ipv4.ip_unprivileged_port_start`). Postgres does
/// not run as root.
const FIRST_FREE_PORT: u16 = 1024;

/// The number of nodes whose VMs must have room on the others.
pub(super) fn survive(check: Check<'_>, file: &RawFile, nodes: &[MergedNode]) -> u8 {
    let Some((count, spot)) = file.vms.get().and_then(|vms| vms.survive.at()) else { return 0 };
    let hosts = nodes.iter().filter(|node| node.gets_vms()).count();
    if *count > 1 {
        let reason = "this release reserves memory for at most one node";
        check.tell(error(spot, reason).help("write `survive: 1`"));
    } else if *count == 1 && hosts < 2 {
        let reason = "this needs two nodes that run VMs";
        check.tell(error(spot, reason).help("write `survive: 0`, or add a node"));
    }
    *count
}

/// The speed limit of moves.
pub(super) fn move_bandwidth(check: Check<'_>, file: &RawFile) -> Option<ByteSize> {
    let (size, spot) = file.vms.get()?.move_bandwidth.at()?;
    if *size < ByteSize::mib(10) {
        let help = "write at least `10MiB`, or remove the key for no limit";
        check.tell(error(spot, "this is too slow to move a VM").help(help));
    }
    Some(*size)
}

/// The settings of Ceph.
pub(super) fn ceph(check: Check<'_>, file: &RawFile, nodes: &[MergedNode]) -> Option<Ceph> {
    if matches!(file.ceph, Given::Wrong) {
        return None;
    }
    let raw = file.ceph.get().cloned().unwrap_or_default();
    let failure_domain = failure_domain(raw.failure_domain.get());
    let spot = raw.failure_domain.at().map(|(_, spot)| spot);
    check_domain_labels(check, &failure_domain, spot, nodes);
    let pool = pools::pool(check, &raw.pool.get().cloned().unwrap_or_default());
    pools::warn_of_few_domains(check, &failure_domain, pool, nodes);
    Some(Ceph {
        public_network: given_or(&raw.public_network, Ceph::DEFAULT.public_network),
        cluster_network: given_or(&raw.cluster_network, Ceph::DEFAULT.cluster_network),
        failure_domain,
        pool,
        erasure: pools::erasure(check, &raw.erasure),
        rebuild_reserve: given_or(&raw.rebuild_reserve, Ceph::DEFAULT.rebuild_reserve),
        osd_memory: osd_memory(check, &raw.osd_memory),
    })
}

/// Checks the memory target of OSDs. Ceph ignores a target below its minimum and uses its default of 4 GiB.
fn osd_memory(check: Check<'_>, given: &Given<ByteSize>) -> Option<ByteSize> {
    if let Some((memory, spot)) = given.at()
        && *memory < LEAST_OSD_MEMORY
    {
        let reason = format!("Ceph ignores less than {LEAST_OSD_MEMORY} and uses 4GiB");
        let help = format!("write at least {LEAST_OSD_MEMORY}; Ceph advises 2GiB or more");
        check.tell_new(error(spot, reason).help(help));
    }
    given.get().copied()
}

fn failure_domain(word: Option<&LabelKey>) -> FailureDomain {
    match word.map(LabelKey::as_str) {
        Some("osd") => FailureDomain::Osd,
        None => Ceph::DEFAULT.failure_domain,
        Some("host") => FailureDomain::Host,
        Some(_) => word.cloned().map_or(FailureDomain::Host, FailureDomain::Label),
    }
}

/// Checks that all nodes with OSDs have the label of the failure domain. Without it, a node would be in no failure
/// domain.
fn check_domain_labels(
    check: Check<'_>,
    domain: &FailureDomain,
    spot: Option<Spot>,
    nodes: &[MergedNode],
) {
    let (FailureDomain::Label(key), Some(spot)) = (domain, spot) else { return };
    check_domain_names(check, key, nodes);
    for node in nodes.iter().filter(|node| carries_osds(node) && !node.labels.contains_key(key)) {
        let reason = format!("the failure domain is the label `{key}`, which nodes with OSDs lack");
        let help = format!("write `labels: {{{key}: …}}` for each node, or `failure_domain: host`");
        check.tell_on(node, error(spot, reason).help(help));
    }
}

/// Checks that the names of failure domains are unique. In Ceph's hierarchy, nodes and labels share one set of names:
/// if a rack and a node are both called `a`, their OSDs do not start.
fn check_domain_names(check: Check<'_>, key: &LabelKey, nodes: &[MergedNode]) {
    let names: BTreeSet<&str> =
        nodes.iter().filter_map(|node| node.name.get()).map(NodeName::as_str).collect();
    for node in nodes.iter().filter(|node| carries_osds(node)) {
        let Some((value, spot)) = node.labels.get(key).and_then(Given::at) else { continue };
        let plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        let why = match value.as_str() {
            "default" => "the root of Ceph's hierarchy already has this name",
            value if names.contains(value) => "a node already has this name",
            value if !value.chars().all(plain) => {
                "in Ceph's hierarchy, names can only have letters, digits, `-`, `_` and `.`"
            }
            _ => continue,
        };
        let reason = format!("{why}: OSDs of this node would not start");
        let help = format!("write another name, such as `{key}: {key}-1`");
        check.tell_new(error(spot, reason).help(help).seen_on(node.spot, &node.label, check.spots));
    }
}

/// The settings of Postgres and Patroni. Wrong values are replaced by defaults, because the file is refused anyway.
pub(super) fn postgres(check: Check<'_>, file: &RawFile) -> Postgres {
    let raw = file.postgres.get().cloned().unwrap_or_default();
    postgres_limits(check, &raw);
    Postgres {
        port: count_or(&raw.port, Postgres::DEFAULT.port),
        max_connections: count_or(&raw.max_connections, Postgres::DEFAULT.max_connections),
        shared_buffers: given_or(&raw.shared_buffers, Postgres::DEFAULT.shared_buffers),
        patroni: patroni(check, &raw.patroni),
    }
}

/// Checks the limits of Postgres and Patroni.
fn postgres_limits(check: Check<'_>, raw: &RawPostgres) {
    if let Some((connections, spot)) = raw.max_connections.at()
        && connections.get() < LEAST_CONNECTIONS
    {
        let reason = format!(
            "Patroni ignores fewer than {LEAST_CONNECTIONS} connections and uses {}",
            Postgres::DEFAULT.max_connections
        );
        check.tell_new(error(spot, reason).help(format!("write {LEAST_CONNECTIONS} or more")));
    }
    if let Some((size, spot)) = raw.shared_buffers.at()
        && size.bytes() < LEAST_BUFFERS
    {
        let reason = "Postgres does not start with less than 128KiB";
        check.tell_new(error(spot, reason).help("128MiB is usual"));
    }
    if let Some((port, spot)) = raw.port.at()
        && port.get() < FIRST_FREE_PORT
    {
        let reason = format!("Postgres cannot use ports below {FIRST_FREE_PORT}");
        check.tell_new(error(spot, reason).help("write `port: 5432`"));
    }
}

fn count_or(given: &Given<Count>, default: u16) -> u16 {
    given.get().map_or(default, |count| count.get())
}

/// Checks Patroni's lower limits (its documentation, "Dynamic configuration settings").
fn patroni(check: Check<'_>, given: &Given<crate::cluster_file::raw::RawPatroni>) -> Patroni {
    let raw = given.get().cloned().unwrap_or_default();
    let bounds = [
        ("ttl", &raw.ttl, Period::seconds(20)),
        ("loop_wait", &raw.loop_wait, Period::seconds(1)),
        ("retry_timeout", &raw.retry_timeout, Period::seconds(3)),
    ];
    for (key, period, least) in bounds {
        if let Some((period, spot)) = period.at()
            && *period < least
        {
            let reason = format!("Patroni requires a {key} of at least {least}");
            check.tell(error(spot, reason).help(format!("write {least} or more")));
        }
    }
    let patroni = Patroni {
        ttl: given_or(&raw.ttl, Patroni::DEFAULT.ttl),
        loop_wait: given_or(&raw.loop_wait, Patroni::DEFAULT.loop_wait),
        retry_timeout: given_or(&raw.retry_timeout, Patroni::DEFAULT.retry_timeout),
        max_lag: given_or(&raw.max_lag, Patroni::DEFAULT.max_lag),
        synchronous: given_or(&raw.synchronous, Patroni::DEFAULT.synchronous),
    };
    let needed = patroni.loop_wait.as_duration() + 2 * patroni.retry_timeout.as_duration();
    if let Some((_, spot)) = given.at()
        && patroni.ttl.as_duration() < needed
    {
        let reason = format!(
            "ttl {} is less than loop_wait {} + 2 * retry_timeout {}: a slow answer would end the leadership",
            patroni.ttl, patroni.loop_wait, patroni.retry_timeout
        );
        check.tell(error(spot, reason).help(format!("write `ttl: {}s` or more", needed.as_secs())));
    }
    patroni
}

/// The settings of ZooKeeper. Its servers detect a failed one after some ticks.
pub(super) fn zookeeper(check: Check<'_>, file: &RawFile) -> Option<ZooKeeper> {
    if matches!(file.zookeeper, Given::Wrong) {
        return None;
    }
    let raw = file.zookeeper.get().cloned().unwrap_or_default();
    let RawZooKeeper { tick, init_limit, sync_limit, max_connections, heap } = raw;
    if let Some((period, spot)) = tick.at()
        && !(Period::millis(200)..=Period::seconds(10)).contains(period)
    {
        let reason = "the tick must be 200ms to 10s: shorter ends sessions early, longer detects failures late";
        check.tell(error(spot, reason).help("2s is usual"));
    }
    if let Some((size, spot)) = heap.at()
        && *size < ByteSize::mib(64)
    {
        check.tell(error(spot, "ZooKeeper needs a heap of at least 64MiB").help("256MiB is usual"));
    }
    let is_timed = tick.at().is_some() || init_limit.at().is_some() || sync_limit.at().is_some();
    let times = if is_timed { ZooKeeper::CALM } else { ZooKeeper::DEFAULT };
    Some(ZooKeeper {
        tick: given_or(&tick, times.tick),
        init_limit: count_or(&init_limit, times.init_limit),
        sync_limit: count_or(&sync_limit, times.sync_limit),
        max_connections: count_or(&max_connections, ZooKeeper::DEFAULT.max_connections),
        heap: given_or(&heap, ZooKeeper::DEFAULT.heap),
    })
}

/// The settings of updates, if the file has them.
pub(super) fn update(check: Check<'_>, file: &RawFile) -> Result<Option<Update>, Told> {
    let (raw, spot) = match &file.update {
        Given::Absent => return Ok(None),
        Given::Wrong => return Err(Told),
        Given::Is(raw, spot) => (raw, *spot),
    };
    let help = "write `source: cluster`, or the URL of a web server with the releases";
    let source = check.need(&raw.source, spot, "source", help);
    let help = "write the line `trust: …` that `trilith keys show --keys DIR` prints: the keys that sign the releases";
    let trust = check.need(&raw.trust, spot, "trust", help);
    let channel = given_or(&raw.channel, Channel::stable());
    let window = raw.window.at().and_then(|(window, spot)| self::window(check, window, spot));
    let trial = trial(check, &raw.trial);
    Ok(Some(Update {
        source: source.ok_or(Told)?,
        trust: trust.ok_or(Told)?,
        channel,
        window,
        trial,
    }))
}

/// The time limit for the health check of a new release.
fn trial(check: Check<'_>, trial: &Given<Period>) -> Period {
    if let Some((period, spot)) = trial.at()
        && !(MIN_TRIAL..=MAX_TRIAL).contains(period)
    {
        let reason = "a trial must be from 1m to 2h: a shorter one ends before the services run, \
                      and a longer one delays the next node";
        check.tell(error(spot, reason).help("write `trial: 15m`"));
    }
    given_or(trial, Update::TRIAL)
}

fn window(check: Check<'_>, raw: &RawWindow, spot: Spot) -> Option<Window> {
    let from = check.need(&raw.from, spot, "from", "write `from: \"02:00\"`, UTC");
    let to = check.need(&raw.to, spot, "to", "write `to: \"05:00\"`, UTC");
    let days: BTreeSet<Weekday> = items(&raw.days).map(|(day, _)| *day).collect();
    if let Some((list, spot)) = raw.days.at()
        && list.is_empty()
    {
        check.tell(
            error(spot, "a window without days never opens")
                .help("write `days: [sat, sun]`, or remove it"),
        );
    }
    if let (Some((from, _)), Some((to, at))) = (raw.from.at(), raw.to.at())
        && from == to
    {
        let reason = "the window ends when it begins";
        check.tell(
            error(at, reason)
                .help("write a later time, or remove the window: then any time is right"),
        );
    }
    let days = if raw.days.is_absent() { Weekday::ALL.into() } else { days };
    Some(Window { days, from: from?, to: to? })
}

/// The settings of logging.
pub(super) fn logging(check: Check<'_>, file: &RawFile) -> Option<Logging> {
    if matches!(file.logging, Given::Wrong) {
        return None;
    }
    let raw = file.logging.get().cloned().unwrap_or_default();
    let keep = given_or(&raw.keep, Logging::DEFAULT.keep);
    let remote = match raw.remote.at() {
        None => None,
        Some((RawLogRemote { address, protocol }, spot)) => {
            let help = "write `address: logs.example.net:6514`";
            let address = check.need(address, spot, "address", help)?;
            Some(LogRemote { address, protocol: given_or(protocol, LogProtocol::SyslogTls) })
        }
    };
    Some(Logging { remote, keep })
}

/// The settings of metrics.
pub(super) fn metrics(check: Check<'_>, file: &RawFile) -> Metrics {
    let raw = file.metrics.get().cloned().unwrap_or_default();
    if let Some((_, spot)) = raw.port.at()
        && raw.network.is_absent()
    {
        let help = "write `network: upstream` beside it, or another core network";
        let reason = "`port` has no effect without `network`";
        check.tell(warning(spot, reason).on_key().help(help));
    }
    Metrics {
        network: raw.network.get().copied(),
        port: count_or(&raw.port, Metrics::DEFAULT.port),
    }
}
