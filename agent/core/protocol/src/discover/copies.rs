//! Chooses the copies of the data for a new site of two servers.

use super::Found;
use super::disks::Disks;

/// The settings of Ceph that `trilith cluster init --servers 2` writes.
pub const FOUR: &str = "\
# Each server has two copies of all data, on two equal disks, so VMs write to two copies while the other one is off. With
# other disks, write `ceph: {pool: {size: 2}}`. docs/guides/small-sites.md describes both.
ceph: {failure_domain: osd, pool: {size: 4}}
";

/// Their replacement for servers with other disks.
pub(super) const TWO: &str = "\
# Each server has one copy of all data, because four copies need two equal disks in each. docs/guides/small-sites.md describes both.
ceph: {pool: {size: 2}}
";

/// Whether these are two servers with two disks for Ceph each, all of one kind and of about one
/// size. Each disk gets all data, and CRUSH may fail to choose one that is much smaller than the
/// others.
pub(super) fn fit_four(servers: &[&Found]) -> bool {
    let disks = |it: &&Found| Disks::new(&it.server.disks).for_ceph(&it.server.late_drivers);
    let each: Vec<_> = servers.iter().map(disks).collect();
    let all = each.concat();
    let is_alike = all.iter().all(|(kind, size)| {
        all.iter().all(|(other, least)| kind == other && size / 5 <= least / 4)
    });
    each.len() == 2 && each.iter().all(|it| it.len() == 2) && is_alike
}
