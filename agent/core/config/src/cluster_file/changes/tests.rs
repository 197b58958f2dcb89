use trilith_types::yaml;

use super::*;
use crate::cluster_file::load;

const LAB: &str = include_str!("../../../../../../tests/clusters/valid/lab.yaml");
const EVERY_KEY: &str = include_str!("../../../../../../image/src/manual/every-key.yaml");
const HOST: &str = "  failure_domain: host";

fn lines(before: &str, after: &str) -> Vec<String> {
    let [old, new] = [before, after].map(|text| load(text).unwrap());
    let all = keys(File { text: before, config: &old }, File { text: after, config: &new });
    all.iter().map(ToString::to_string).collect()
}

#[test]
fn added_key_has_its_default_as_the_old_value() {
    let one = LAB.replace(HOST, "  pool: {size: 1}");
    let expected = [
        "ceph.failure_domain: host -> host (default)",
        "ceph.pool.min_size: 2 (default) -> 1 (default)",
        "ceph.pool.size: 3 (default) -> 1",
    ];
    assert_eq!(lines(LAB, &one), expected);
    let more =
        format!("{LAB}history: {{events: 7d}}\nfrr: {{asn: 64999, bfd: {{multiplier: 5}}}}\n");
    let expected = [
        "frr.asn: none -> 64999",
        "frr.bfd.multiplier: none -> 5",
        "history.events: 365d (default) -> 7d",
    ];
    assert_eq!(lines(LAB, &more), expected);
}

#[test]
fn retention_shows_the_numbers_that_are_in_effect() {
    let with = |keep: &str| {
        let targets = "targets: {nas: {nfs: 'nas.example.net:/b'}}";
        format!("{LAB}backups: {{{targets}, schedules: {{night: {{to: nas{keep}}}}}}}\n")
    };
    let expected = [
        "backups.schedules.night.keep.daily: 7 (default) -> 0 (default)",
        "backups.schedules.night.keep.last: 3 (default) -> 1",
        "backups.schedules.night.keep.monthly: 6 (default) -> 0 (default)",
        "backups.schedules.night.keep.weekly: 4 (default) -> 0 (default)",
    ];
    assert_eq!(lines(&with(""), &with(", keep: {last: 1}")), expected);
}

#[test]
fn node_is_found_by_its_id_and_inherits_from_the_cluster() {
    let after = LAB
        .replace("name: n4", "name: last\n    osds: []\n    runs_vms: false")
        .replace("\"52:54:00:30:04:00\"}", "\"52:54:00:30:04:00\"}, mtu: 1500");
    let expected = [
        "nodes[last].links.wan.mtu: 1500 (inherited) -> 1500",
        "nodes[last].name: n4 -> last",
        "nodes[last].osds: [{class: ssd, disk: {id: lab-osd0}}] (inherited) -> []",
        "nodes[last].runs_vms: true (default) -> false",
    ];
    assert_eq!(lines(LAB, &after), expected);
}

#[test]
fn comments_quotes_and_the_order_of_keys_are_no_change() {
    let after =
        LAB.replace("{disk: {id: lab-osd0}, class: ssd}", "{class: 'ssd', disk: {id: lab-osd0}}");
    assert_eq!(lines(LAB, &format!("# more\n{after}")), [""; 0]);
}

/// The paths of all values in maps.
fn leaves(path: &str, value: &yaml::Value) -> Vec<String> {
    let Some(map) = value.as_mapping() else { return vec![path[1..].to_owned()] };
    let below = |(key, value): (&yaml::Value, _)| {
        leaves(&format!("{path}.{}", key.as_str().unwrap()), value)
    };
    map.iter().flat_map(below).collect()
}

#[test]
fn every_key_of_the_schema_is_compared() {
    let [all, lab] = [EVERY_KEY, LAB].map(|it| yaml::from_str::<yaml::Value>(it).unwrap());
    let (shown, shared) = (lines(LAB, EVERY_KEY), leaves("", &lab));
    let mut wanted = leaves("", &all);
    for node in all["nodes"].as_sequence().unwrap() {
        wanted.extend(leaves(&format!(".nodes[{}]", node["name"].as_str().unwrap()), node));
    }
    wanted.retain(|key| !shared.contains(key) && key.rsplit('.').next() != Some("id"));
    assert!(wanted.len() > 200);
    for key in wanted {
        assert!(shown.iter().any(|line| line.starts_with(&format!("{key}: "))), "{key}");
    }
}

#[test]
fn only_new_warnings_are_listed() {
    let one = LAB.replace(HOST, "  pool: {size: 1}");
    let new = new_warnings(LAB, &one);
    assert!(new.iter().any(|it| it.reason.contains("loses data")), "{new:?}");
    assert!(new_warnings(&one, &format!("# moved down\n{one}")).is_empty());
}
