//! Tests the adapter with a folder that imitates `/sys`, `/dev` and udev's database.

use std::os::unix::fs::symlink;

use tempfile::TempDir;
use trilith_config::cluster_file::DiskKind;

use super::*;

fn disks() -> (TempDir, Disks) {
    let folder = tempfile::tempdir().unwrap();
    let place = |name: &str| folder.path().join(name);
    let places = Places {
        block: place("sys"),
        devices: place("dev"),
        udev: place("udev"),
        requests: place("osds"),
        records: place("records"),
        units: place("units"),
        sockets: place("run"),
    };
    (folder, Disks { places, files: Watched::default(), again: None, requests: 0 })
}

fn put(path: &Path, text: &str) {
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, text).unwrap();
}

#[tokio::test]
async fn reads_the_properties_of_a_disk_from_the_kernel_and_udev() {
    let (_folder, mut disks) = disks();
    let Places { block, devices, udev, .. } = &disks.places;
    put(&block.join("sda/size"), "20480\n");
    put(&block.join("sda/dev"), "8:0\n");
    put(&block.join("sda/queue/rotational"), "1\n");
    put(&block.join("sda/device/model"), "ST4000   \n");
    put(&udev.join("b8:0"), "I:1\nE:ID_SERIAL=ST4000_Z1\nE:ID_SERIAL_SHORT=Z1\n");
    put(&devices.join("sda"), "");
    put(&devices.join("disk/by-path/x"), "");
    // A disk of the host that this container cannot use.
    put(&block.join("sdb/size"), "1\n");
    std::fs::create_dir_all(devices.join("disk/by-id")).unwrap();
    symlink("../../sda", devices.join("disk/by-id/ata-1")).unwrap();
    let rules = vec![trilith_node::ceph::osds::Rule::default()];
    let desired = Desired { cluster: "F".into(), node: 1, rules, ..Desired::default() };
    let observed = disks.look(&desired).await.unwrap();
    let expected = Block {
        ids: ["ata-1".to_owned()].into(),
        serial: Some("Z1".into()),
        model: Some("ST4000".into()),
        kind: Some(DiskKind::Hdd),
        size: 10 << 20,
        ..Block::default()
    };
    assert_eq!(observed.disks, [("sda".to_owned(), expected)].into());
}

#[tokio::test]
async fn requests_are_written_answered_and_withdrawn() {
    let (_folder, mut disks) = disks();
    let request = Request { device: "/dev/sda".into(), make: true, ..Request::default() };
    let step = Step::Request { disk: "sda".into(), request: request.clone() };
    disks.places.carry_out(&step).unwrap();
    let desired = Desired::default();
    let observed = disks.look(&desired).await.unwrap();
    assert_eq!(observed.requests, [("sda".to_owned(), request)].into());
    assert!(observed.outcomes.is_empty());
    std::fs::write(disks.places.request_folder("sda").join("state"), "osd 3\n").unwrap();
    Host::<Osds>::changed(&mut disks).await;
    let outcomes = disks.look(&desired).await.unwrap().outcomes;
    assert_eq!(outcomes, [("sda".to_owned(), "osd 3".to_owned())].into());
    disks.places.carry_out(&Step::Withdraw("sda".into())).unwrap();
    assert!(disks.look(&desired).await.unwrap().requests.is_empty());
    disks.places.carry_out(&Step::Withdraw("sda".into())).unwrap();
}

#[test]
fn names_that_are_used_up_are_read_again() {
    let (_folder, disks) = disks();
    disks.places.carry_out(&Step::UseUp(["SA".to_owned()].into())).unwrap();
    let observed = disks.places.results().unwrap();
    assert!(observed.used_up.contains("SA") && observed.removals.is_empty());
}

#[tokio::test(start_paused = true)]
async fn many_silent_osds_take_no_longer_than_one() {
    let (_folder, mut disks) = disks();
    std::fs::create_dir(&disks.places.sockets).unwrap();
    let listen = |number| tokio::net::UnixListener::bind(disks.places.socket(number)).unwrap();
    let _silent: Vec<_> = (0..24).map(listen).collect();
    let begin = Instant::now();
    assert!(disks.states((0..24).collect()).await.is_empty());
    assert_eq!(begin.elapsed().as_secs(), 5);
}
