use std::fs::{self, File};
use std::time::SystemTime;

use trilith_node::render::snmp::ROOT;

use super::objects::{Objects, Value, count, index, text};
use super::readings::{CELSIUS, Readings};
use super::{STALE, answer};

#[test]
fn a_walk_visits_each_known_value_of_1000_rows_once_and_in_order() {
    let row = |it: u32| {
        let cells = vec![Value::Absent, count((it < 10).then_some(it)), text("a\nb")];
        (index(&format!("vm{it}")), cells)
    };
    let rows = (0..1000).rev().chain([7]).map(row).collect();
    let all = Objects::new(vec![(vec![3, 1], Vec::new()), (vec![4, 1], rows)]);
    let (mut name, mut seen) = (".1.3".to_owned(), Vec::new());
    while let Some(reply) = all.after(&name) {
        assert_eq!(reply.lines().count(), 3, "{reply}");
        name = reply.lines().next().unwrap().into();
        assert_eq!(all.get(&name), Some(reply));
        let oid: Vec<u32> = name.split('.').skip(1).map(|it| it.parse().unwrap()).collect();
        assert!(seen.last() < Some(&oid), "{name}");
        seen.push(oid);
    }
    assert_eq!(seen.len(), 1010);
    assert_eq!(all.get(&format!(".{ROOT}.4.1.2")), None);
    let next = all.after(&format!(".{ROOT}.4.1.2.-1")).unwrap();
    assert_eq!(next, format!(".{ROOT}.4.1.3.3.118.109.48\noctet\n61 0a 62 \n"));
}

#[test]
fn long_names_have_different_indexes_that_fit_an_oid() {
    let [one, other] = ["a", "b"].map(|end| index(&("x".repeat(300) + end)));
    assert_ne!(one, other);
    assert_eq!((one[0], one.len()), (96, 97));
}

#[test]
fn the_state_is_unknown_unless_the_file_is_recent() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("objects");
    let state_is = |state: u8| {
        let (input, mut output) = (format!("PING\ngetnext\n.{ROOT}\nget\n.{ROOT}\n\n"), Vec::new());
        answer(path.to_str().unwrap(), input.as_bytes(), &mut output).unwrap();
        let expected = format!("PONG\n.{ROOT}.2.1.0\ninteger\n{state}\nNONE\n");
        assert_eq!(String::from_utf8(output).unwrap(), expected);
    };
    state_is(5);
    let well = Objects::new(vec![(vec![2], vec![(vec![0], vec![Value::Integer(1)])])]);
    fs::write(&path, serde_json::to_vec(&well).unwrap()).unwrap();
    state_is(1);
    for time in [SystemTime::now() - STALE, SystemTime::now() + 9 * STALE] {
        File::open(&path).unwrap().set_modified(time).unwrap();
        state_is(5);
    }
}

#[test]
fn sensors_and_pools_are_read_from_metrics() {
    let all = Readings::parse(
        r#"# TYPE trilith_sensor_celsius gauge
trilith_sensor_celsius{node="n1",sensor="a, \"b\""} -3.5
trilith_bmc_sensor_healthy{node="n1",sensor="PS 2"} 0
trilith_pool_bytes_total{node="n1",pool="machines",direction="read"} 5 1700
trilith_pool_free_bytes{node="n1",pool="machines"} 8
trilith_pool_used_bytes{node="n1",pool="machines"} 2"#,
    );
    assert_eq!(all.sensors["a, \"b\""].get(&CELSIUS), Some(&-3.5));
    assert!(all.sensors["PS 2"].is_empty() && !all.healthy["PS 2"]);
    assert_eq!(Vec::from_iter(all.pools), [("machines".to_owned(), (2.0, 8.0))]);
}
