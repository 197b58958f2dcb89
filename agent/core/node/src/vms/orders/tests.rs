//! Golden plans, each with the states that the node reports.

use std::fmt::Write as _;

use trilith_types::yaml;

use super::*;

/// `plans/vm_orders`: the steps, then the states behind a `=`.
#[test]
fn golden_plans() {
    trilith_golden::check_cases("vm_orders", 15, "steps.txt", |case| {
        let desired: Desired = yaml::from_str(case.section("desired.yaml")).unwrap();
        let observed: Observed = match yaml::from_str(case.section("observed.yaml")) {
            Ok(observed) => observed,
            Err(error) => return format!("{error}\n"),
        };
        let plan = Vms::plan(&desired, &observed);
        assert!(plan.problems.is_empty(), "{plan:?}");
        let mut text = String::new();
        for step in &plan.steps {
            writeln!(text, "{step}").unwrap();
        }
        let values = Vms::details(&desired, &observed).values.unwrap();
        for (vm, seen) in values.vms.iter().flatten() {
            writeln!(text, "= {vm}: {}", serde_json::to_string(seen).unwrap()).unwrap();
        }
        text
    });
}

const VM: &str = "00000000-0000-4000-8000-000000000001";

fn observed(text: &str) -> Observed {
    yaml::from_str(&text.replace("VM", VM)).unwrap()
}

#[test]
fn only_the_qemu_of_an_outdated_start_is_ended() {
    for (start, steps) in [(3, vec![Step::Cut(VM.to_owned().try_into().unwrap())]), (2, vec![])] {
        let seen = "{VM: {start: 3, state: running}}";
        let orders = format!("{{boot: b, vms: {{}}, outdated: {{VM: {start}}}}}");
        let node =
            observed(&format!("{{boot: b, orders: {orders}, domains: {seen}, starts: {seen}}}"));
        assert_eq!(Vms::plan(&Desired::default(), &node).steps, steps);
    }
}

#[test]
fn a_node_denies_a_vm_only_if_libvirt_has_no_qemu_of_it() {
    let answer = |domains: &str| {
        let orders = "{boot: b, vms: {}, inquiries: {VM: {start: 3, number: 8}}}";
        let node = observed(&format!("{{boot: b, orders: {orders}, domains: {domains}}}"));
        node.states()?.pop_first()?.1.live.answered
    };
    assert_eq!(
        ["{}", "{VM: {start: 3, state: paused}}", "null"].map(answer),
        [Some(8), None, None]
    );
}
