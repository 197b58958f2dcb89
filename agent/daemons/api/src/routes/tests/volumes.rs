use trilith_cluster::vms::volume::{Volume, attached};

use super::changes::{ANY, call};
use super::*;

/// Records in which `web01` has the volume `used`, `web02` has none, and there is a volume in each other state.
fn with_volumes() -> Records {
    let mut records = records();
    let states =
        [("used", None), ("free", None), ("old", Some(u64::MAX)), ("gone", Some(0)), ("new", None)];
    for (number, (name, kept_until)) in states.into_iter().enumerate() {
        let record = json!({
            "format": 1, "id": format!("00000000-0000-4000-8000-00000000000{number}"), "name": name, "size": 1024,
            "pool": "machines", "complete": name != "new", "created": 7, "creator": "admin", "kept_until": kept_until,
        });
        let value: Volume = serde_json::from_value(record).unwrap();
        records.snapshot.set(&Key::of(&value), &value, 0, 16);
    }
    let mut second = records.vm_named("web01").unwrap().value.clone();
    let first = attached(&second, &records.volumes["used"].value).unwrap();
    second.name = "web02".to_owned().try_into().unwrap();
    second.id = "00000000-0000-4000-8000-000000000009".to_owned().try_into().unwrap();
    for vm in [first, second] {
        records.snapshot.set(&Key::of(&vm), &vm, 3, 16);
    }
    records
}

#[tokio::test]
async fn a_volume_is_used_by_one_vm_and_only_while_it_is_ready() {
    for (line, body, expected) in [
        ("PUT /v1/vms/web02/volumes/free", json!(null), 200),
        ("PUT /v1/vms/web01/volumes/used", json!(null), 200),
        ("PUT /v1/vms/web02/volumes/used", json!(null), 409),
        ("PUT /v1/vms/web02/volumes/old", json!(null), 409),
        ("PUT /v1/vms/web02/volumes/new", json!(null), 409),
        ("DELETE /v1/vms/web01/volumes/used", json!(null), 200),
        ("DELETE /v1/vms/web02/volumes/used", json!(null), 404),
        ("DELETE /v1/volumes/used", json!(null), 409),
        ("DELETE /v1/volumes/new", json!(null), 200),
        ("GET /v1/volumes/used/content", json!(null), 409),
        ("POST /v1/volumes/used/trash", json!({"keep": 60}), 409),
        ("POST /v1/volumes/old/restore", json!(null), 200),
        ("POST /v1/volumes/gone/restore", json!(null), 409),
        ("PATCH /v1/volumes/used", json!({"size": 2048}), 200),
        ("PATCH /v1/volumes/used", json!({"size": 512}), 400),
        ("POST /v1/volumes", json!({"name": "copy", "from": "used"}), 200),
        ("POST /v1/volumes", json!({"name": "copy", "from": "used", "size": 512}), 400),
        ("POST /v1/volumes", json!({"name": "copy", "image": "none"}), 400),
        ("POST /v1/volumes", json!({"name": "empty"}), 400),
        ("POST /v1/volumes", json!({"name": "old", "size": 512}), 409),
    ] {
        let (code, _, answer) =
            call(with_volumes(), &format!("{line}?plan=true"), ANY, &body).await;
        assert_eq!(code, expected, "{line} {body}: {answer}");
    }
}
