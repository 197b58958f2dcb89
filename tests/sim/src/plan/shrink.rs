//! Removes the steps of a plan that a violation does not need, by delta debugging.

use std::time::{Duration, Instant};

use super::Plan;

/// The shortest plan that still `fails`, as far as it is found within `limit` of real time.
pub fn shrink(mut plan: Plan, limit: Duration, mut fails: impl FnMut(&Plan) -> bool) -> Plan {
    let (begin, mut size) = (Instant::now(), plan.steps.len().div_ceil(2));
    while size > 0 {
        let before = plan.steps.len();
        // Late steps go first: their removal leaves the run before them as it is.
        let mut end = before;
        while end > 0 && begin.elapsed() < limit {
            let (start, mut shorter) = (end.saturating_sub(size), plan.clone());
            shorter.steps.drain(start..end);
            if fails(&shorter) {
                plan = shorter;
            }
            end = start;
        }
        if size > 1 || plan.steps.len() == before {
            size /= 2;
        }
    }
    plan
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::generate::generate;

    fn long_plan() -> Plan {
        let mut plans = (0..).map(|seed| generate(seed, 400));
        plans.find(|plan| plan.steps.len() > 100).unwrap()
    }

    #[test]
    fn only_the_planted_cause_remains() {
        let plan = long_plan();
        let cause = [3, 40, 41, 99].map(|index| plan.steps[index].clone());
        let fails = |plan: &Plan| cause.iter().all(|step| plan.steps.contains(step));
        assert_eq!(shrink(plan, Duration::MAX, fails).steps, cause);
    }

    #[test]
    fn no_run_begins_after_the_limit() {
        assert_eq!(shrink(long_plan(), Duration::ZERO, |_| true), long_plan());
    }
}
