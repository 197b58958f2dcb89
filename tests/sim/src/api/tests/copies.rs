//! Clones of running VMs, temporary snapshots, and changes of the seed.

use trilith_cluster::vms::snapshots::temporary::LEASE;

use super::*;

async fn snapshots_are_gone(vm: &VmId) {
    until(async || {
        let left = ceph::image(&volumes::disk(vm, 0)).unwrap().snapshots;
        left.is_empty().then_some(()).ok_or_else(|| format!("{left:?}"))
    })
    .await;
}

/// Creates `web`, and waits until no backup uses its snapshots.
async fn origin() -> VmId {
    let vm = create("web").await;
    assert_eq!(back_up("web").await["state"], "done");
    snapshots_are_gone(&vm).await;
    vm
}

#[test]
fn a_running_vm_is_cloned_and_keeps_no_snapshot() {
    on_cluster(21, async || {
        let vm = origin().await;
        ceph::set_content(&volumes::disk(&vm, 0), u64::MAX);
        for name in ["one", "two"] {
            let mut body = small_vm(name, MEMORY);
            (body["from"], body["power"]) = (json!("web"), json!("off"));
            let answer = change("POST", "/v1/vms", Some(body)).await;
            let copy: VmId = serde_json::from_value(answer["vms"][0]["id"].clone()).unwrap();
            assert_ne!(ceph::image(&volumes::disk(&copy, 0)).unwrap().content, 0);
        }
        snapshots_are_gone(&vm).await;
        host(&vm).await;
    });
}

#[test]
fn a_temporary_snapshot_without_a_reader_is_deleted() {
    on_cluster(22, async || {
        let vm = origin().await;
        let body = Some(json!({"name": "export", "temporary": true}));
        let taken = request(id(1), "POST", "/v1/vms/web/snapshots", body, None).await.unwrap();
        assert_eq!(taken.0, 201, "{taken:?}");
        // The snapshot must outlast half of its time.
        sleep(Duration::from_secs(LEASE / 2)).await;
        assert!(!ceph::image(&volumes::disk(&vm, 0)).unwrap().snapshots.is_empty());
        snapshots_are_gone(&vm).await;
    });
}

#[test]
fn a_repeated_change_of_the_seed_writes_it_once() {
    on_cluster(23, async || {
        let seed = volumes::seed(&origin().await);
        for writes in [true, false] {
            let before = ceph::image(&seed).unwrap().content;
            change("PATCH", "/v1/vms/web/seed", Some(json!({"user_data": "#!/bin/sh"}))).await;
            assert_eq!(ceph::image(&seed).unwrap().content != before, writes);
        }
    });
}
