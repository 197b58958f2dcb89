use trilith_config::cluster_file::load;
use trilith_lifecycle::disks::rule::DiskRule as _;
use trilith_types::yaml;

use super::super::defaults::Defaults;
use super::super::disks::Disks;
use super::*;

const CLUSTER: &str = include_str!("../../../../../../tests/clusters/valid/homelab.yaml");

/// The first three disks match `system_disk` of the cluster file, and the NVMe disks `osds`.
const SERVER: &str = "
late_drivers: {mmcblk0: sdhci_new}
disks:
  - {name: mmcblk0, size: 120000000000, kind: ssd, serial: M}
  - name: sda
    size: 200000000000
    kind: ssd
    serial: A
    signature: gpt
    partitions: [{name: sda1, signature: ntfs}, {name: sda2, signature: LVM2_member}]
  - {name: sdb, size: 250000000000, kind: ssd, serial: B, signature: linux_raid_member}
  - {name: sdc, size: 4000000000000, kind: hdd, serial: C, signature: crypto_LUKS}
  - {name: sdd, size: 4000000000000, kind: hdd, serial: D}
  - {name: sde, size: 200000000000, kind: ssd, partitions: [{name: sde4, label: MEDIUM}]}
  - {name: nvme0n1, size: 1000000000000, kind: nvme, serial: N, signature: ceph_bluestore}
  - {name: nvme1n1, size: 1000000000000, kind: nvme, serial: O, signature: zfs_member}
";

fn server() -> Server {
    yaml::from_str(&SERVER.replace("MEDIUM", trilith_lifecycle::boot::CONFIG_LABEL)).unwrap()
}

fn node() -> Node {
    load(CLUSTER).unwrap().nodes.values().next().unwrap().clone()
}

#[test]
fn the_plan_names_each_leftover_and_what_happens_to_it() {
    let mut node = node();
    node.wipe.push("B".into());
    node.osds[0].overwrite.push("O".into());
    let expected = [
        "hv1: mmcblk0 (120 GB, serial M) is blank: refused as `system_disk`; a node cannot boot from it: the initrd lacks the driver sdhci_new",
        "hv1: sda (200 GB, serial A) holds LVM (sda2), Windows (sda1): refused as `system_disk`; to erase it, give the node `wipe: [\"A\"]`",
        "hv1: sdb (250 GB, serial B) holds mdraid: `wipe` erases all of it for `system_disk`",
        "hv1: sdc (4 TB, serial C) holds LUKS: it stays as it is",
        "hv1: nvme0n1 (1 TB, serial N) holds Ceph: refused for `osds[0]`; to erase it, give the rule `overwrite: [\"N\"]`; an OSD of this cluster is kept",
        "hv1: nvme1n1 (1 TB, serial O) holds ZFS: `overwrite` erases all of it for `osds[0]`",
    ];
    assert_eq!(planned(&server(), &node), expected);
}

#[test]
fn the_plan_covers_the_mirror() {
    let mut node = node();
    node.mirror_disk = Some(DiskSelector::parse("{serial: C}").unwrap());
    let lines = planned(&server(), &node).join("\n");
    assert!(lines.contains("holds LUKS: refused as `mirror_disk`"), "{lines}");
}

#[test]
fn discover_names_leftovers_and_proposes_no_system_disk_without_a_driver() {
    let (server, address) = (server(), std::net::Ipv6Addr::LOCALHOST);
    let defaults = Defaults::default();
    assert!(Disks::new(&server.disks).rules(&BTreeMap::new(), false, &defaults)[0].contains('M'));
    let rules = Disks::new(&server.disks).rules(&server.late_drivers, false, &defaults);
    assert!(rules[0].starts_with("system_disk") && rules[0].contains('A'), "{rules:?}");
    assert!(rules[1].contains("LVM, Windows") && rules[1].contains("wipe"), "{rules:?}");
    let lines = found(&[Found { interface: "eth0".into(), address, server }], &["hv1".into()]);
    let expected = ["sdhci_new", "LVM (sda2), Windows (sda1)", "mdraid", "LUKS", "Ceph", "ZFS"];
    assert_eq!(lines.len(), expected.len(), "{lines:?}");
    assert!(lines.iter().zip(expected).all(|(line, part)| line.contains(part)), "{lines:?}");
}

#[test]
fn servers_with_older_and_newer_images_are_read() {
    let server: Server = serde_json::from_str(r#"{"cpus": 2, "of_a_later_image": 1}"#).unwrap();
    assert_eq!(server, Server { cpus: 2, ..Server::default() });
    assert!(!server.takes_corrections);
}
