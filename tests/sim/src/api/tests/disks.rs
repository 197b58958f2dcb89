//! Disks that move to another pool, or leave their VM.

use super::*;

const MOVE: &str = "/v1/vms/web/disks/1/move";

/// The volumes in Ceph that are disks of a VM.
fn disks(vm: &VmId) -> Vec<String> {
    ceph::images().into_keys().filter(|it| it.starts_with(&volumes::part(vm, "disk"))).collect()
}

#[test]
fn a_disk_moves_there_and_back_is_restored_and_becomes_a_volume() {
    on_cluster(21, async || {
        let vm = create("web").await;
        assert_eq!(back_up("web").await["state"], "done");
        change("POST", MOVE, Some(json!({"pool": "machines-hdd"}))).await;
        host(&vm).await;
        assert!(node::ends().is_empty(), "the VM has restarted");
        change("PATCH", "/v1/vms/web", Some(json!({"power": "cut"}))).await;
        ceph::set_content(&volumes::part(&vm, "disk0-1"), u64::MAX);
        change("POST", MOVE, Some(json!({"pool": "machines"}))).await;
        assert_eq!(disks(&vm), [volumes::part(&vm, "disk0-2")]);
        let done = back_up("web").await;
        let backup = backups::stored().into_keys().find(|it| done["id"] == it.job.as_str());
        let restore = format!("{}/restore", path(TARGET, &backup.unwrap()));
        assert_eq!(job(&restore, json!({"name": "copy"})).await["state"], "done");
        change("POST", "/v1/vms/web/disks/1/detach", Some(json!({"volume": "data"}))).await;
        assert!(disks(&vm).is_empty());
        assert_eq!(ceph::images().values().filter(|it| it.content == u64::MAX).count(), 2);
        all_is_well().await;
    });
}

#[test]
fn one_copy_remains_whenever_qemu_is_killed_during_a_move() {
    on_cluster(22, async || {
        let vm = create("web").await;
        assert_eq!(back_up("web").await["state"], "done");
        let mut pools = ["machines-hdd", "machines"];
        for seconds in [0, 4, 8, 12, 16] {
            let key = format!("00000000-0000-4000-8000-{seconds:012}");
            let (at, body) = (host(&vm).await, Some(json!({"pool": pools[0]})));
            let (status, answer) = request(id(1), "POST", MOVE, body, Some(&key)).await.unwrap();
            assert_eq!(status, 202, "{answer}");
            // The virtual time chooses the step of the move.
            sleep(Duration::from_secs(seconds)).await;
            node::kill_qemu(at, &vm);
            if ended(&format!("/v1/tasks/{key}")).await["state"] == "done" {
                pools.reverse();
            }
            assert_eq!(disks(&vm).len(), 1);
        }
        host(&vm).await;
    });
}
