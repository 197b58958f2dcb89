//! Chooses the copies of the data for a new site of one or two servers.

use super::Found;
use super::defaults::Defaults;
use super::disks::Disks;
use super::sections::Section;

/// The settings of Ceph that `trilith cluster init --servers 2` writes.
pub const FOUR: &str = "\
# Each server has two copies of all data, on two equal disks, so VMs write to two copies while the other one is off. With
# other disks, write `ceph: {pool: {size: 2}}`. docs/guides/small-sites.md describes both.
ceph: {failure_domain: osd, pool: {size: 4}}
";

/// The settings for two servers with other disks.
const TWO: &str = "\
# Each server has one copy of all data, because four copies need two equal disks in each. docs/guides/small-sites.md describes both.
ceph: {pool: {size: 2}}
";

/// The settings that `trilith cluster init --servers 1` writes.
pub const ONE_SERVER: &str = "\
# Ceph keeps two copies, on different disks. `trilith discover` changes this for a server with fewer disks.
# docs/guides/small-sites.md describes that, and the growth to three servers.
ceph: {failure_domain: osd, pool: {size: 2}}
";

/// The settings for a single OSD.
const ONE_DISK: &str = "\
# Ceph has one disk, so it keeps one copy: the loss of that disk costs all VMs. docs/guides/small-sites.md describes the growth.
ceph: {failure_domain: osd, pool: {size: 1}}
";

/// The part of the template that a single server cannot have.
pub const RESERVE: &str = "\
# A new VM is refused unless the VMs of any one node have room on the others.
vms: {survive: 1}

";

/// Its replacement. Without it, the status would report the missing room from the first VM on.
pub const NO_RESERVE: &str = "\
# The VMs of a single server have no other node. With more servers, `survive: 1` keeps room for the VMs of any one.
vms: {survive: 0}

";

/// The servers of a new cluster.
pub(super) struct Site<'a> {
    /// Those that run VMs.
    pub(super) servers: Vec<&'a Found>,
    /// Whether there is a witness besides them.
    pub(super) has_witness: bool,
    /// Whether a server with one disk has an OSD on it.
    pub(super) shares_disks: bool,
    /// The rules for disks that they share.
    pub(super) defaults: &'a Defaults,
}

impl Site<'_> {
    /// Replaces the settings of the template that these servers are too few or too small for.
    /// Settings that a person has written stay.
    pub(super) fn fit(&self, text: &str) -> String {
        let text = if self.servers.len() < 2 {
            text.replacen(RESERVE, NO_RESERVE, 1)
        } else {
            text.to_owned()
        };
        let present = [FOUR, ONE_SERVER].into_iter().find(|it| text.contains(it));
        match (present, self.ceph(present)) {
            (Some(present), Some(wanted)) => text.replacen(present, wanted, 1),
            (None, Some(wanted)) if Section::find(&text, "ceph").is_none() => {
                format!("{}\n\n{wanted}", text.trim_end_matches('\n'))
            }
            _ => text,
        }
    }

    /// The settings of Ceph. `None`: those of the template fit.
    fn ceph(&self, present: Option<&str>) -> Option<&'static str> {
        let count = |found: &&Found| {
            Disks::new(&found.server.disks).osd_count(
                &found.server.late_drivers,
                self.shares_disks,
                self.defaults,
            )
        };
        let osds: Vec<usize> = self.servers.iter().map(count).filter(|osds| *osds > 0).collect();
        match osds.as_slice() {
            [1] => Some(ONE_DISK),
            [_] => Some(ONE_SERVER),
            _ if present == Some(FOUR) => (osds != [2, 2] || !self.fits_four()).then_some(TWO),
            [_, _] if present.is_none() => Some(TWO),
            _ => None,
        }
    }

    /// Whether these are two servers with a witness, and with two disks for Ceph each, all of one
    /// kind and of about one size. Each disk gets all data, and CRUSH may fail to choose one that is
    /// much smaller than the others.
    fn fits_four(&self) -> bool {
        let disks = |it: &&Found| {
            Disks::new(&it.server.disks).for_ceph(&it.server.late_drivers, self.defaults)
        };
        let each: Vec<_> = self.servers.iter().map(disks).collect();
        let all = each.concat();
        let is_alike = all.iter().all(|(kind, size)| {
            all.iter().all(|(other, least)| kind == other && size / 5 <= least / 4)
        });
        self.has_witness && each.len() == 2 && each.iter().all(|it| it.len() == 2) && is_alike
    }
}
