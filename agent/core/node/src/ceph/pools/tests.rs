//! Golden plans.

use trilith_types::yaml;

use super::target::Rule;
use super::*;

#[test]
fn golden_plans() {
    trilith_golden::check_plans::<Pools>("pools", 17);
}

#[test]
fn pool_steps_become_monitor_commands() {
    let rule = Rule { domain: "rack".into(), class: Some("ssd".into()) };
    let make = Step::Make { pool: "machines".into(), rule: rule.clone(), size: 2, groups: 64 };
    assert_eq!(make.command()["rule"], "by-rack-ssd");
    assert_eq!(make.command()["size"], 2);
    assert_eq!(make.command()["bulk"], true);
    assert_eq!(Step::MakeRule(rule.clone()).command()["class"], "ssd");
    let every = Step::MakeRule(Rule { class: None, ..rule }).command();
    assert!(every.get("class").is_none(), "{every}");
    let set = Step::Set { pool: "machines".into(), key: "size", value: "3".into() };
    assert_eq!(set.command()["val"], "3");
}

#[test]
fn more_copies_wait_until_they_fit() {
    let plan = |size: u8, used: u64| {
        let desired = format!("pools: {{machines: {{size: {size}, min_size: 2, domain: osd}}}}");
        let pool = "{size: 2, min_size: 1, rule: by-host, applications: [rbd], bulk: true}";
        let pools = format!("{{machines: {pool}, .mgr: {pool}}}");
        let observed = format!("cluster: {{space: {{of: {used}, all: 100}}, pools: {pools}}}");
        let desired: Desired = yaml::from_str(&desired).unwrap();
        let observed: Observed = yaml::from_str(&observed).unwrap();
        Pools::plan(&desired, &observed)
    };
    let held = plan(4, 43);
    assert!(held.steps.is_empty(), "{:?}", held.steps);
    assert!(held.problems[0].reason.contains("would take 86 %"), "{:?}", held.problems);
    let raise = Step::Set { pool: "machines".into(), key: "size", value: "4".into() };
    assert!(plan(4, 42).steps.contains(&raise));
    assert!(plan(2, 90).problems.is_empty(), "the copies stay as they are");
}

#[test]
fn osds_that_appear_after_an_empty_cluster_has_formed_get_a_way_back() {
    let desired = Desired { monitors: ["hv1".to_owned()].into(), ..Desired::default() };
    let problems = |has_open_osd, all| {
        let cluster = Cluster { osds: Share { of: 0, all }, ..Cluster::default() };
        Pools::plan(&desired, &Observed { cluster: Some(cluster), has_open_osd, libraries: 18 })
            .problems
    };
    assert!(problems(true, 0)[0].reason.ends_with("run: trilith node hv1 rebuild"));
    assert!(problems(false, 0).is_empty(), "a new cluster");
    assert!(problems(true, 1).is_empty(), "its first OSD");
}
