//! Golden plans, each with the states that the node reports.

use std::fmt::Write as _;

use super::*;
use crate::golden;

/// `plans/vm_orders`: the steps, then the states behind a `=`.
#[test]
fn golden_plans() {
    golden::check_cases("vm_orders", 15, "steps.txt", |read| {
        let desired: Desired = serde_yaml::from_str(&read("desired.yaml")).unwrap();
        let observed: Observed = match serde_yaml::from_str(&read("observed.yaml")) {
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
