//! The lines that `trilith upgrade` prints while it follows a rollout.

use std::collections::BTreeMap;

/// The largest number of nodes with the same state that each get a line.
const SEPARATE: usize = 12;

/// Formats names with their new states. Many nodes with the same state share one line.
pub(super) fn text(changed: &[(String, String)]) -> String {
    let mut groups: BTreeMap<&str, (&str, usize)> = BTreeMap::new();
    for (name, state) in changed {
        groups.entry(state).or_insert((name, 0)).1 += 1;
    }
    let line = |(name, state): &(String, String)| match *groups.get(state.as_str())? {
        (_, ..=SEPARATE) => Some(format!("{name}: {state}\n")),
        (first, count) => {
            (first == name).then(|| format!("{name} and {} other nodes: {state}\n", count - 1))
        }
    };
    changed.iter().filter_map(line).collect()
}

#[cfg(test)]
mod tests {
    use trilith_cluster::rollout::Next;
    use trilith_types::problem::Problem;

    use super::*;

    #[test]
    fn a_few_nodes_have_a_line_each() {
        let changed = ["n1", "n2"].map(|name| (name.into(), "rests".into()));
        assert_eq!(text(&changed), "n1: rests\nn2: rests\n");
    }

    #[test]
    fn hundreds_of_nodes_that_wait_for_hundreds_share_a_short_line() {
        let stages = |number| Problem { object: format!("n{number}"), reason: "stages".into() };
        let waits = Next::Wait((501..=1000).map(stages).collect()).to_string();
        assert!(waits.ends_with("n512: stages; and 488 more"), "{waits}");
        let mut changed: Vec<_> = (1..=500).map(|it| (format!("n{it}"), waits.clone())).collect();
        changed.push(("n501".into(), "stages".into()));
        assert_eq!(text(&changed), format!("n1 and 499 other nodes: {waits}\nn501: stages\n"));
    }
}
