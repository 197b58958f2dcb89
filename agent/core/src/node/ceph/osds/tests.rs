//! Golden plans.

use super::*;

#[test]
fn golden_plans() {
    crate::golden::check::<Osds>("osds", 12);
}

/// `plans/disk_commands/CASE`: each line of `commands.jsonl`, with its steps or its refusal.
#[test]
fn golden_commands() {
    crate::golden::check_cases("disk_commands", 3, "steps.txt", |read| {
        let observed = serde_yaml::from_str(&read("observed.yaml")).unwrap();
        let answer = |line: &str| {
            let (disk, verb) = serde_json::from_str(line).unwrap();
            let lines = match (command::Command { disk, verb, dry_run: false }).plan(&observed) {
                Ok((_, steps)) => steps.iter().map(Step::to_string).collect(),
                Err(reason) => vec![format!("! {reason}")],
            };
            [line, "\n  ", &lines.join("\n  "), "\n"].concat()
        };
        read("commands.jsonl").lines().map(answer).collect()
    });
}
