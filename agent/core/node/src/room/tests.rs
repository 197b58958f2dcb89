//! Tests of what is left for VMs.

use trilith_config::cluster_file::{Erasure, load};
use trilith_lifecycle::disks::Block;

use super::*;
use crate::ceph::space::sample;

/// Three nodes, each with one NVMe disk of at least 900 GB for an OSD.
const HOMELAB: &str = include_str!("../../../../../tests/clusters/valid/homelab.yaml");
/// Three nodes with an OSD on the system disk. The first has two more on an SSD.
const MINI: &str = include_str!("../../../../../tests/clusters/valid/mini.yaml");
const GIB: u64 = 1 << 30;

/// The result if the first nodes have this hardware.
fn left(file: &str, hardware: &Hardware, nodes: usize) -> ForVms {
    let config = load(file).unwrap();
    for_vms(&config, &config.nodes.keys().take(nodes).map(|id| (*id, hardware.clone())).collect())
}

fn sized(sizes: &[u64]) -> Hardware {
    let sizes = sizes.iter().map(|size| size * GIB).collect();
    Hardware { memory: Some(32 * GIB), cpus: Some(Cpus::All(16)), disks: Some(Disks::Sizes(sizes)) }
}

fn disk(name: &str, kind: DiskKind, size: u64) -> Disk {
    let block = Block { kind: Some(kind), size: size * GIB, ..Block::default() };
    Disk { name: name.into(), block, ..Disk::default() }
}

/// The safe space of each pool, rounded to GiB.
fn pools(left: &ForVms) -> Vec<u64> {
    left.space.pools.values().map(|bytes| (bytes + GIB / 2) / GIB).collect()
}

#[test]
fn known_hardware_gives_three_figures() {
    let left = left(HOMELAB, &sized(&[1001]), 3);
    assert!(left.is_complete());
    assert_eq!(
        left.to_string(),
        "left for VMs:
   memory      66.0 GiB: 22.0 GiB on each of hv1, hv2, hv3
   CPUs        33: 11 on each of hv1, hv2, hv3
   safe space  850.8 GiB; Ceph keeps 3 copies, and room for a rebuild
"
    );
}

#[test]
fn unknown_hardware_gives_no_sum() {
    let some = left(HOMELAB, &sized(&[1000]), 1);
    assert!(!some.is_complete());
    assert_eq!(
        some.to_string(),
        "left for VMs:
   memory      22.0 GiB on hv1; unknown elsewhere, where the services keep up to 10.0 GiB on each of hv2, hv3
   CPUs        11 on hv1; unknown elsewhere, where the services keep up to 6 on each of hv2, hv3
   safe space  at least 712.4 GiB; Ceph keeps 3 copies, and room for a rebuild
"
    );
    let none = left(MINI, &Hardware::default(), 3);
    assert!(none.space.pools.is_empty());
    assert!(none.to_string().contains("unknown without the disks for OSDs on a, b, c;"), "{none}");
}

#[test]
fn safe_space_is_that_of_the_status() {
    let file = HOMELAB.replace("900GB}", "900GB}\n      count: 2");
    let running = Space::read(sample::replies(&sample::osds(&[&[1000, 1000][..]; 3], 0))).unwrap();
    let planned = left(&file, &sized(&[1000]), 3);
    assert!(planned.space.pools["machines"].abs_diff(running.rooms()["machines"].free) < 1024);
    // The second disk of a node must be able to take the data of the first.
    assert_eq!(pools(&planned), [850]);
    let declined = format!("{file}ceph: {{rebuild_reserve: false}}\n");
    assert_eq!(pools(&left(&declined, &sized(&[1000]), 3)), [1700]);
}

#[test]
fn a_pool_with_erasure_coding_has_its_own_figure() {
    let mut config = load(HOMELAB).unwrap();
    config.settings.ceph.erasure = Some(Erasure { data: 2, parity: 1 });
    let hardware = config.nodes.keys().map(|id| (*id, sized(&[1000]))).collect();
    assert_eq!(pools(&for_vms(&config, &hardware)), [850, 1700]);
}

#[test]
fn the_rules_choose_among_found_disks() {
    let found = |file: &str, disks: &[Disk]| left(file, &Hardware::of(32 * GIB, 16, disks), 3);
    let (system, osd) = (disk("sda", DiskKind::Ssd, 200), disk("nvme0n1", DiskKind::Nvme, 1064));
    assert_eq!(pools(&found(HOMELAB, &[system.clone(), osd.clone()])), [904]);
    // The system keeps 64 GiB of the only disk.
    assert_eq!(pools(&found(MINI, std::slice::from_ref(&osd))), [850]);
    assert!(found(HOMELAB, &[system]).to_string().contains("none: no disk gets an OSD"));
    let too_many = found(HOMELAB, &[osd, disk("nvme1n1", DiskKind::Nvme, 1064)]);
    assert_eq!((too_many.space.unknown.len(), too_many.space.pools.len()), (3, 0));
}
