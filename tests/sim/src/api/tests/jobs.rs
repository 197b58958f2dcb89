//! Jobs of backups that involve several nodes, records or installations.

use trilith_cluster::backups::copies::LANES;

use super::*;

async fn get(path: &str) -> Value {
    until(async || request(id(4), "GET", path, None, None).await).await.1
}

async fn post(path: &str, body: Value) -> (u16, Value) {
    request(id(1), "POST", path, Some(body), None).await.unwrap()
}

async fn back_up_all() -> Value {
    job(&format!("/v1/targets/{TARGET}/backups"), json!({"vms": []})).await
}

/// The path that restores the newest backup with a name.
fn restore_of(name: &str) -> String {
    let (id, _) = backups::stored().into_iter().rfind(|(_, it)| it.backup.name == name).unwrap();
    format!("{}/restore", path(TARGET, &id))
}

/// Creates the volume `data`, and returns its name in Ceph.
async fn volume() -> String {
    let (_, new) = post("/v1/volumes", json!({"name": "data", "size": 1 << 20})).await;
    volumes::separate(&serde_json::from_value(new["id"].clone()).unwrap())
}

fn content(volume: &str) -> u64 {
    ceph::image(volume).unwrap().content
}

#[test]
fn all_coordinators_copy_the_vms_and_volumes_of_one_job() {
    on_cluster(6, async || {
        // The lanes race for the items, so there must be more than two coordinators can claim.
        let items = 2 * LANES + 1;
        for number in 2..items {
            create(&format!("web{number}")).await;
        }
        ceph::set_content(&volume().await, 77_777);
        let done = back_up_all().await;
        let made = backups::stored().into_keys().filter(|it| done["id"] == it.job.as_str()).count();
        assert_eq!((&done["state"], made, backups::senders().len()), (&json!("done"), items, 3));
        assert_eq!(job(&restore_of("volume/data"), json!({"name": "old"})).await["state"], "done");
        let id = serde_json::from_value(get("/v1/volumes/old").await["id"].clone()).unwrap();
        assert_eq!(content(&volumes::separate(&id)), 77_777);
    });
}

#[test]
fn a_target_with_another_owner_is_only_read_until_it_is_taken_over() {
    on_cluster(7, async || {
        create("web").await;
        backups::set_owner(None);
        assert_eq!(back_up_all().await["state"], "done", "an upgraded cluster keeps its target");
        backups::set_owner(Some("production"));
        let before = backups::stored().into_keys();
        assert!(back_up_all().await["problems"].to_string().contains("take-over"));
        assert_eq!(job(&restore_of("web"), json!({"name": "copy"})).await["state"], "done");
        assert!(backups::stored().into_keys().eq(before));
        assert_eq!(get("/v1/targets").await["targets"][0]["foreign"], true);
        let owner = format!("/v1/targets/{TARGET}/owner");
        assert_eq!(request(id(2), "PUT", &owner, None, None).await.unwrap().0, 204);
        assert_eq!(back_up_all().await["state"], "done");
    });
}

#[test]
fn a_vm_is_restored_in_place_although_zookeeper_loses_answers() {
    on_cluster(8, async || {
        let disks = [volumes::disk(&create("web").await, 0), volume().await];
        change("PUT", "/v1/vms/web/volumes/data", None).await;
        let replace = json!({"replace": true});
        assert_eq!(post(&restore_of("web"), replace.clone()).await.0, 409, "the VM runs");
        change("PATCH", "/v1/vms/web", Some(json!({"power": "cut"}))).await;
        for round in 1..=3 {
            let (saved, later) = (round * 1_000_000, round * 1_000_000 + 1);
            let write = |content| disks.each_ref().map(|it| ceph::set_content(it, content));
            write(saved);
            assert_eq!(back_up("web").await["state"], "done");
            write(later);
            let (_, begun) = post(&restore_of("web"), replace.clone()).await;
            let start = request(id(1), "PATCH", "/v1/vms/web", Some(json!({"power": "on"})), None);
            assert_eq!(start.await.unwrap().0, 409, "{begun}");
            zookeeper::lose_answers(0.1);
            let done = ended(&format!("/v1/jobs/{}", begun["id"].as_str().unwrap())).await;
            zookeeper::lose_answers(0.0);
            assert_eq!(done["state"], "done", "{done}");
            assert_eq!(disks.each_ref().map(|it| content(it)), [saved; 2]);
            assert_eq!(ceph::images().values().filter(|it| it.content == later).count(), 2);
            all_is_well().await;
        }
        for former in get("/v1/trash").await["vms"].as_array().unwrap() {
            change("DELETE", &format!("/v1/trash/{}", former["id"].as_str().unwrap()), None).await;
        }
        assert_eq!(ceph::images().keys().filter(|it| it.ends_with("disk0")).count(), 1);
        change("PATCH", "/v1/vms/web", Some(json!({"power": "on"}))).await;
    });
}

#[test]
fn a_schedule_proves_a_vm_and_leaves_nothing() {
    let mut config = cluster::config(4);
    config.settings.backups.schedules.values_mut().for_each(|it| it.prove = true);
    with_config(config, 9, async || {
        let vm = create("web").await;
        let proof = until(async || {
            let jobs = get("/v1/jobs").await;
            let found =
                jobs["jobs"].as_array().unwrap().iter().find(|it| it["action"] == "prove web");
            found.filter(|it| it["state"] != "running").cloned().ok_or_else(|| jobs.to_string())
        })
        .await;
        assert_eq!(proof["state"], "done", "{proof}");
        assert!(ceph::images().keys().all(|it| it.starts_with(&volumes::all(&vm))));
        assert_eq!(node::qemus().len(), 1);
    });
}
