use serde_json::{Value, json};

use super::sample::{SampleOsd, answers, osds, replies};
use super::*;
use crate::ceph::pools::answer::Reply;

const TWO: &[u32] = &[1000, 1000];
const ONE: &[u32] = &[1000];

fn space(osds: &[SampleOsd]) -> Space {
    Space::read(replies(osds)).unwrap()
}

fn edited(osds: &[SampleOsd], edit: impl FnOnce(&mut [Value; 3])) -> Space {
    let mut answers = answers(osds);
    edit(&mut answers);
    Space::read(answers.map(Reply::Answer)).unwrap()
}

fn room(space: &Space) -> Room {
    space.rooms().remove("machines").unwrap()
}

/// The free and the spare space in GiB.
fn gibibytes(space: &Space) -> [u64; 2] {
    let Room { free, spare, .. } = room(space);
    [free, spare].map(|bytes| (bytes + (1 << 29)) >> 30)
}

#[test]
fn free_space_is_what_is_left_after_the_worst_loss() {
    for (nodes, percent, expected) in [
        // No loss is rebuilt.
        (&[ONE; 3][..], 10, [750, 750]),
        (&[ONE; 2], 10, [750, 750]),
        // One disk must take the data of its node.
        (&[TWO; 3], 10, [650, 1500]),
        (&[TWO; 3], 55, [0, 600]),
        (&[&[3000, 1000][..]; 3], 10, [450, 3000]),
        // Three nodes must take the data of four.
        (&[ONE; 4], 30, [450, 733]),
        // The smallest node has a whole copy.
        (&[TWO, TWO, ONE], 0, [850, 850]),
        (&[], 0, [0, 0]),
    ] {
        assert_eq!(gibibytes(&space(&osds(nodes, percent))), expected, "{nodes:?} at {percent} %");
    }
}

#[test]
fn a_disk_does_not_fit_on_its_neighbour_above_45_percent() {
    assert_eq!(space(&osds(&[TWO; 3], 44)).shortage(&[5].into()), None);
    let space = space(&osds(&[TWO; 3], 50));
    let shortage = space.shortage(&[5].into()).unwrap();
    assert_eq!(shortage.to_string(), "osd.4 on n3 would be 100 % full, and must stay below 90 %");
    assert!(space.keeps_copies(&[5].into()));
    assert_eq!((room(&space).needed_disks.len(), room(&space).needed_nodes.len()), (3, 0));
}

#[test]
fn a_node_is_rebuilt_only_if_there_are_more_nodes_than_copies() {
    let three = space(&osds(&[TWO; 3], 91));
    assert_eq!(three.osds_of("n3"), [4, 5].into());
    assert_eq!(three.shortage(&three.osds_of("n3")), None);
    assert!(!three.keeps_copies(&three.osds_of("n3")));
    for (percent, fits) in [(67, true), (68, false)] {
        let four = space(&osds(&[TWO; 4], percent));
        assert!(four.keeps_copies(&four.osds_of("n4")));
        assert_eq!(four.shortage(&four.osds_of("n4")).is_none(), fits);
        assert_eq!(room(&four).needed_nodes.is_empty(), fits);
    }
}

#[test]
fn a_dead_disk_counts_with_its_data_although_a_new_manager_has_no_report() {
    let mut all = osds(&[TWO; 3], 55);
    all[5].is_up = false;
    let space = edited(&all, |[tree, ..]| {
        let last = tree["nodes"].as_array_mut().unwrap().last_mut().unwrap();
        last["kb"] = 0.into();
        last["kb_used"] = 0.into();
    });
    assert_eq!((space.down(), gibibytes(&space)), ([5].into(), [0, 600]));
    assert!(space.shortage(&space.down()).is_some());
}

#[test]
fn a_new_manager_without_reports_shows_no_empty_pool() {
    let silent = |count: usize| {
        let mut all = answers(&osds(&[TWO; 3], 94));
        let items = all[0]["nodes"].as_array_mut().unwrap().iter_mut();
        items.filter(|it| it["type"] == "osd").take(count).for_each(|it| it["kb"] = 0.into());
        Space::read(all.map(Reply::Answer)).map(|space| room(&space).pressure)
    };
    assert_eq!(silent(5).unwrap(), Pressure::Critical);
    assert!(silent(6).is_err());
    let partly = edited(&osds(&[TWO; 3], 50), |[tree, ..]| tree["nodes"][1]["kb"] = 0.into());
    assert_eq!(room(&partly).pressure, Pressure::High);
}

#[test]
fn the_data_of_a_node_that_retires_counts_before_it_has_moved() {
    let mut all = osds(&[ONE; 5], 60);
    all[4].is_in = false;
    let fill = json!({"pools": [{"name": "machines", "stats": {"bytes_used": 3000_u64 << 30}}]});
    let space = Space::read(replies(&all).into_iter().chain([Reply::Answer(fill)])).unwrap();
    assert!(space.shortage(&[3].into()).is_some_and(|it| it.percent >= 100));
}

#[test]
fn a_running_rebuild_counts_as_complete() {
    let mut all = osds(&[TWO; 3], 40);
    all[5].is_in = false;
    assert_eq!(gibibytes(&space(&all)), [50, 50]);
}

#[test]
fn a_new_disk_makes_room_for_the_data_of_a_dead_one() {
    let mut all = osds(&[TWO; 3], 55);
    all.push(SampleOsd { used: 0, ..all[5].clone() });
    assert_eq!(space(&all).shortage(&[5].into()), None);
}

#[test]
fn four_copies_on_four_disks_need_no_reserve() {
    let space = edited(&osds(&[TWO; 2], 60), |[_, rules, map]| {
        rules[0]["steps"][1]["type"] = "osd".into();
        map["pools"][0]["size"] = 4.into();
    });
    assert_eq!(gibibytes(&space), [250, 250]);
}

#[test]
fn an_erasure_code_stores_its_parts_of_data_and_other_classes_do_not_count() {
    let mut all = osds(&[ONE; 7], 10);
    all[6].used = 940;
    let space = edited(&all, |[tree, _, map]| {
        tree["nodes"][13]["device_class"] = "hdd".into();
        map["pools"][0]["size"] = 6.into();
        map["pools"][0]["stripe_width"] = 16384.into();
    });
    assert_eq!((gibibytes(&space), room(&space).pressure), ([3000, 3000], Pressure::Low));
}

#[test]
fn the_cluster_file_can_decline_the_reserve() {
    let space = edited(&osds(&[TWO; 3], 55), |[.., map]| {
        map["pools"][0]["application_metadata"]["rbd"] = json!({ RESERVE_KEY: "false" });
    });
    assert_eq!((gibibytes(&space), room(&space).needed_disks.len()), ([600, 600], 0));
    assert!(space.shortage(&[5].into()).is_some());
}

#[test]
fn the_fullest_working_osd_decides_about_the_pressure() {
    let pressure = |used, is_up| {
        let mut all = osds(&[TWO; 3], 50);
        all[0] = SampleOsd { used, is_up, ..all[0].clone() };
        room(&space(&all)).pressure
    };
    let expected = [Pressure::Low, Pressure::High, Pressure::Critical, Pressure::Full];
    assert_eq!([915, 925, 935, 950].map(|used| pressure(used, true)), expected);
    assert_eq!(pressure(950, false), Pressure::Low);
}

#[test]
fn imports_stop_first_and_restores_before_vms() {
    let writes = |percent| {
        let room = room(&space(&osds(&[TWO; 3], percent)));
        [Writer::Import, Writer::Restore].map(|writer| room.allowance("machines", writer).is_ok())
    };
    assert_eq!([42, 43, 84, 86].map(writes), [[true; 2], [false, true], [false, true], [false; 2]]);
    let room = Room { free: 1 << 30, spare: 1 << 40, ..Room::default() };
    assert_eq!(room.allowance("machines", Writer::Import), Ok(1 << 29));
}

#[test]
fn snapshots_stop_earlier_while_copies_are_missing() {
    let stops = |percent, is_up| {
        let mut all = osds(&[TWO; 3], percent);
        all[0].is_up = is_up;
        room(&space(&all)).stops_snapshots()
    };
    assert!(!stops(55, true) && stops(86, true));
    assert!(!stops(40, false) && stops(55, false));
}
