use serde_json::json;

use super::*;
use crate::vms::changes::tests::{World, vm};

/// `web01` has the volume `used`, and there is a volume in each other state.
fn world() -> World {
    let mut world = World::new(3);
    let all = [("used", None), ("free", None), ("old", Some(9)), ("gone", Some(PURGED))];
    for (number, (name, kept_until)) in all.into_iter().chain([("new", None)]).enumerate() {
        let record = json!({
            "format": 1, "id": format!("00000000-0000-4000-8000-{number:012}"), "name": name, "size": 1024,
            "pool": "machines", "complete": name != "new", "created": 7, "creator": "admin", "kept_until": kept_until,
        });
        world.commit(&create(&world.records, &serde_json::from_value(record).unwrap()).unwrap());
    }
    world.commit(&Transaction::create(&attached(&vm(), &volume(&world, "used")).unwrap()));
    world
}

fn volume(world: &World, name: &str) -> Volume {
    find(&world.records, name).unwrap().value.clone()
}

#[test]
fn changes_depend_on_the_state_of_the_volume() {
    let world = world();
    let records = &world.records;
    let renamed = |old, new: &str| rename(records, old, &new.to_owned().try_into().unwrap());
    let resized = |size| resize(world.cluster(), &Volume { size, ..volume(&world, "free") });
    let other = Volume { id: volume(&world, "used").id, ..volume(&world, "new") };
    for (result, reason) in [
        (renamed("none", "data"), "there is no volume"),
        (renamed("used", "data"), "web01 has the volume"),
        (renamed("new", "data"), "is incomplete"),
        (renamed("old", "data"), "is in the trash"),
        (renamed("free", "old"), "there is a volume old already"),
        (keep_until(records, "used", Some(9)), "web01 has the volume"),
        (keep_until(records, "gone", None), "is being removed"),
        (resized(512), "needs more space"),
        (create(records, &other), "there is a volume new already"),
        (edit(records, &other, Volume::clone), "there is no volume"),
        (edit(records, &volume(&world, "gone"), Volume::clone), "there is no volume"),
    ] {
        let refusal = result.unwrap_err().to_string();
        assert!(refusal.contains(reason), "{refusal}");
    }
}

#[test]
fn volumes_are_extended_renamed_and_restored() {
    let mut world = world();
    let larger = Volume { size: 2048, ..volume(&world, "used") };
    world.commit(&resize(world.cluster(), &larger).unwrap());
    assert_eq!(user(&world.records, &larger).unwrap().attached[0].size, 2048);
    assert_eq!(volume(&world, "used"), larger);
    world.commit(&keep_until(&world.records, "old", None).unwrap());
    world.commit(&rename(&world.records, "old", &"data".to_owned().try_into().unwrap()).unwrap());
    assert!(ready(&world.records, "data").is_ok() && find(&world.records, "old").is_err());
}

#[test]
fn clone_is_at_least_as_large_as_its_origin() {
    let world = world();
    for (request, size) in [
        (json!({"name": "a", "from": "used"}), Some(1024)),
        (json!({"name": "a", "from": "used", "size": 512}), None),
        (json!({"name": "a", "from": "used", "image": "debian"}), None),
        (json!({"name": "a", "image": "debian", "size": 512}), None),
        (json!({"name": "a", "size": 512}), Some(512)),
        (json!({"name": "a"}), None),
    ] {
        let found = source(&world.records, &serde_json::from_value(request.clone()).unwrap());
        assert_eq!(found.ok().map(|(_, size)| size), size, "{request}");
    }
}
