//! Golden plans: `plans/SUBJECT/CASE.txtar` has the sections `desired.yaml`, `observed.yaml` and `steps.txt`.

use std::fmt::Write as _;

use serde::de::DeserializeOwned;
use trilith_types::status::Details;
use trilith_types::subject::{Plan, Subject};
use trilith_types::yaml;

/// Checks the plan of each case in plans/`subject`, which has at least `least` cases.
pub fn check_plans<S>(subject: &str, least: usize)
where
    S: Subject,
    S::Desired: DeserializeOwned,
    S::Observed: DeserializeOwned,
{
    crate::check_cases(subject, least, "steps.txt", |case| {
        let desired =
            yaml::from_str(case.section("desired.yaml")).map_err(|e| format!("desired: {e}\n"));
        let observed =
            yaml::from_str(case.section("observed.yaml")).map_err(|e| format!("observed: {e}\n"));
        match (desired, observed) {
            (Ok(desired), Ok(observed)) => {
                render(&S::plan(&desired, &observed), &S::details(&desired, &observed))
            }
            (Err(error), _) | (_, Err(error)) => error,
        }
    });
}

/// Steps as people see them, then problems behind a `!`, then details behind a `=`.
fn render<S: std::fmt::Display>(plan: &Plan<S>, details: &Details) -> String {
    let mut text = String::new();
    for step in &plan.steps {
        let _ = writeln!(text, "{step}");
    }
    for problem in &plan.problems {
        let _ = writeln!(text, "! {}: {}", problem.object, problem.reason);
    }
    for line in details.lines() {
        let _ = writeln!(text, "= {line}");
    }
    text
}
