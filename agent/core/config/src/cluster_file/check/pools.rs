//! Checks Ceph's pools: the number of copies, and the OSDs for them.

use std::collections::BTreeSet;

use trilith_types::names::Count;

use super::{Check, Origin, carries_osds, given_or, items};
use crate::cluster_file::device_classes::{self, Class, Division};
use crate::cluster_file::given::Given;
use crate::cluster_file::merge::MergedNode;
use crate::cluster_file::problem::{error, warning};
use crate::cluster_file::raw::{RawErasure, RawFile, RawPool};
use crate::cluster_file::spots::Spot;
use crate::cluster_file::{Config, Erasure, FailureDomain, Node, Pool};

/// The largest number of copies that Ceph supports (`osd pool set size`).
const MOST_COPIES: u8 = 10;

/// The settings of new pools.
pub(super) fn pool(check: Check<'_>, raw: &RawPool) -> Pool {
    let RawPool { size: raw_size, min_size: raw_min, class } = raw;
    let size = given_or(raw_size, Pool::DEFAULT.size);
    let min_size = given_or(raw_min, Pool::min_size(size));
    if let Some((size, spot)) = raw_size.at() {
        check_copies(check, *size, spot);
    }
    if let Some((min, spot)) = raw_min.at()
        && (*min == 0 || *min > size)
    {
        let reason = format!("min_size must be from 1 to size, which is {size}");
        check.tell(error(spot, reason).help(format!("write {}", Pool::min_size(size))));
    } else if let Some(spot) =
        raw_min.at().map(|(_, spot)| spot).or(raw_size.at().map(|(_, spot)| spot))
    {
        price(check, (size, min_size), spot);
    }
    Pool { size, min_size, class: class.get().copied() }
}

/// Checks the number of copies.
fn check_copies(check: Check<'_>, size: u8, spot: Spot) {
    match size {
        0 => check.tell(error(spot, "a pool needs at least one copy").help("write 3")),
        1 => {
            let reason = "with a single copy, one lost disk loses data";
            check.tell(warning(spot, reason).help("write 3, unless this is a lab"));
        }
        2..=MOST_COPIES => {}
        _ => {
            let reason = format!("Ceph supports at most {MOST_COPIES} copies");
            check.tell_new(error(spot, reason).help("write 3"));
        }
    }
}

/// The erasure code. With one part of parity, each restart of a node would stop the pool, and no upgrade would begin.
pub(super) fn erasure(check: Check<'_>, given: &Given<RawErasure>) -> Option<Erasure> {
    let (RawErasure { data, parity }, spot) = given.at()?;
    let [data, parity] = [("data", data), ("parity", parity)].map(|(key, given)| {
        let help = format!("write `{key}: 2`");
        let count = check.need(given, spot, key, &help)?.get();
        if !(2..=16).contains(&count) {
            let reason = format!("erasure coding has 2 to 16 parts of {key}");
            check.tell(error(given.at()?.1, reason).help(help));
        }
        Some(count)
    });
    Some(Erasure { data: data?, parity: parity? })
}

/// Refuses an erasure code with more parts than there are failure domains: Ceph would never complete its pool. Returns
/// whether it fits.
pub(super) fn erasure_fits(check: Check<'_>, file: &RawFile, config: &Config) -> bool {
    let spot = file.ceph.get().and_then(|ceph| ceph.erasure.at());
    let (Some(Erasure { data, parity }), Some((_, spot))) = (config.settings.ceph.erasure, spot)
    else {
        return true;
    };
    let slowest = device_classes::division(config).own.pop().map(|class| class.name);
    let (parts, count) = (data + parity, device_classes::domains(config, slowest.as_deref()));
    if count >= usize::from(parts) {
        return true;
    }
    let class = slowest.map_or_default(|class| format!(" of the class {class}"));
    let reason = format!(
        "this code keeps {parts} parts apart by {}, and there are OSDs{class} in only {count}",
        config.settings.ceph.failure_domain
    );
    let help = match count.checked_sub(2).filter(|data| *data >= 2) {
        Some(data) => format!("write `erasure: {{data: {data}, parity: 2}}`"),
        None => "remove `erasure`: it needs OSDs in at least 4 failure domains".to_owned(),
    };
    let any = if device_classes::domains(config, None) >= usize::from(parts) {
        "; or `pool: {class: any}` to use the OSDs of all classes"
    } else {
        ""
    };
    // Earlier releases ignored the `class` of a rule without `kind`, and counted all OSDs.
    check.tell_new(error(spot, reason).on_key().help(help + any));
    check.origin == Origin::Bundle
}

/// Refuses four copies on different OSDs if a node can get three of them, or if there are only three. CRUSH then ignores the
/// nodes, so the number of their OSDs is all that leaves two copies outside of each.
pub(super) fn four_copies_fit(check: Check<'_>, file: &RawFile, config: &Config) {
    let given = file.ceph.get().and_then(|ceph| ceph.failure_domain.at());
    let Some((_, spot)) = given.filter(|_| config.keeps_four_copies()) else { return };
    let osds = |node: &Node| -> u32 {
        node.osds.iter().map(|it| u32::from(it.count.get()) * u32::from(it.per_disk.get())).sum()
    };
    let all: u32 = config.nodes.values().map(osds).sum();
    let cause = match config.nodes.values().find(|node| osds(node) > 2) {
        Some(node) => format!("{} has {} OSDs", node.name, osds(node)),
        None if all < 4 => format!("the rules give only {all} OSDs"),
        None => return,
    };
    let reason = format!(
        "four copies on different OSDs need two OSDs in each server, and {cause}: the disks of VMs would stop while a server is off"
    );
    let help = "give each server two disks; or remove `failure_domain`, and write `size: 3` if three nodes have OSDs, else `size: 2`";
    check.tell_new(error(spot, reason).help(help));
}

/// Warns of the risks of few copies, and of a `min_size` that equals `size`.
fn price(check: Check<'_>, (size, min_size): (u8, u8), spot: Spot) {
    let (reason, help) = match (size, min_size) {
        (0 | 1, _) => return,
        (2, 1) => (
            "with two copies, VMs write to a single one while the other is away: if its disk fails then, these writes are lost",
            "write `size: 3` once three nodes have OSDs, or `failure_domain: osd` and `size: 4` for two servers with two \
             equal disks each; `min_size: 2` alone would stop the disks of all VMs instead, and no upgrade would begin",
        ),
        (_, 1) => (
            "with min_size 1, writes go on with one copy left, and the next lost disk loses them",
            "write 2",
        ),
        (size, min) if min == size => (
            "with min_size as large as size, each restart of a node with OSDs stops the disks of all VMs, and no upgrade \
             begins",
            if size == 2 {
                "write `min_size: 1`, or `size: 3` once three nodes have OSDs"
            } else {
                "write `min_size: 2`"
            },
        ),
        _ => return,
    };
    check.tell(warning(spot, reason).help(help));
}

/// Warns if OSDs are in fewer failure domains than a pool has copies.
pub(super) fn warn_of_few_domains(
    check: Check<'_>,
    domain: &FailureDomain,
    pool: Pool,
    nodes: &[MergedNode],
) {
    let (count, size) = (domains_with_osds(domain, nodes), pool.size);
    if count == 0 || count >= usize::from(size) {
        return;
    }
    let (reason, help) = if *domain == FailureDomain::Osd {
        (
            format!("on different OSDs, and the rules give only {count}"),
            format!("add disks, or write `size: {count}` in `ceph.pool`"),
        )
    } else {
        let price = if count == 2 {
            ", where VMs write to a single copy while a node restarts"
        } else {
            ""
        };
        (
            format!("apart by {domain}, and there are OSDs in only {count}"),
            format!("give more nodes OSDs, or write `ceph: {{pool: {{size: {count}}}}}`{price}"),
        )
    };
    let reason = format!("a pool keeps {size} copies {reason}: pools stay degraded");
    check.tell(warning(first_osds(nodes), reason).help(help));
}

/// The number of failure domains that have OSDs.
fn domains_with_osds(domain: &FailureDomain, nodes: &[MergedNode]) -> usize {
    let carriers = nodes.iter().filter(|node| carries_osds(node));
    match domain {
        FailureDomain::Osd => {
            let number = |given: &Given<Count>| usize::from(given_or(given, Count::ONE).get());
            let rules = carriers.flat_map(|node| items(&node.osds));
            rules.map(|(rule, _)| number(&rule.count) * number(&rule.per_disk)).sum()
        }
        FailureDomain::Host => carriers.count(),
        FailureDomain::Label(key) => {
            let values = carriers.filter_map(|node| node.labels.get(key)?.get());
            values.collect::<BTreeSet<_>>().len()
        }
    }
}

/// The position of the first list of OSDs.
fn first_osds(nodes: &[MergedNode]) -> Spot {
    let carrier = nodes.iter().find(|node| carries_osds(node));
    carrier.and_then(|node| node.osds.at()).map_or(Spot::ROOT, |(_, spot)| spot)
}

/// Warns if OSDs of different kinds share a pool, or if some OSDs are in no pool, unless the file asks for it.
pub(super) fn warn_of_division(check: Check<'_>, nodes: &[MergedNode], config: &Config) {
    if config.settings.ceph.pool.class.is_some() {
        return;
    }
    let Division { own, unused, mixed } = device_classes::division(config);
    let spot = first_osds(nodes);
    let names = |classes: &[Class]| {
        classes.iter().map(|class| class.name.clone()).collect::<Vec<_>>().join(", ")
    };
    if mixed {
        let reason = "disks of different or unknown kinds share one pool, which is as slow as the slowest of them";
        let help = "write `class: ssd` or `class: hdd` for each rule in `osds`, or `ceph: {pool: {class: any}}` if this is \
                    wanted";
        check.tell(warning(spot, reason).help(help));
    } else if !unused.is_empty() {
        let (unused, own) = (names(&unused), names(&own));
        let reason = format!(
            "no pool uses the disks of the class {unused}: they are in fewer nodes than a pool has copies, and the pool of \
             VMs uses {own} alone"
        );
        let help = "give more nodes such disks, or write `ceph: {pool: {class: any}}`: one pool over all disks, as slow as \
                    the slowest";
        check.tell(warning(spot, reason).help(help));
    }
}
