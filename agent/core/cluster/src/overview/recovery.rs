//! A recovery code that is missing, or that the owner has never typed back.

use trilith_config::edition::Edition;
use trilith_types::problem::Urgency;
use trilith_types::status::Recovery;

use super::{Answers, Asked};
use crate::problems::{Attention, Cause};

/// The problem. The coordinator with the newest bundle decides; those of older releases report nothing.
pub(super) fn problem(answers: &Answers) -> Option<Attention> {
    let reported = |asked: &Asked| {
        let bundle = &asked.status()?.bundle;
        Some((bundle.edition.as_deref().and_then(Edition::parse), bundle.recovery?))
    };
    let coordinators = answers.nodes.values().filter(|asked| asked.coordinator);
    let (text, command) = match coordinators.filter_map(reported).max()?.1 {
        Recovery::Missing => ("the cluster has no recovery code", "cluster recovery-code"),
        Recovery::Unconfirmed => {
            ("the recovery code is not confirmed", "cluster recovery-code --confirm")
        }
        Recovery::Confirmed => return None,
    };
    let help = answers.command(command);
    let problem =
        Attention::new("recovery code", Urgency::Later, Cause::Backups, text.into(), help);
    Some(problem.so("the loss of the operator's computer may lock you out for good"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::overview::tests::answers;
    use crate::overview::{Answer, overview};

    /// The help for coordinators with these editions and states.
    fn help(nodes: [(u64, Option<Recovery>); 3]) -> Option<String> {
        let mut answers = answers("{nodes: 3}");
        for (asked, (edition, recovery)) in answers.nodes.values_mut().zip(nodes) {
            let Answer::Status { status, .. } = &mut asked.answer else { panic!("it is silent") };
            status.bundle.edition = Some(edition.to_string());
            status.bundle.recovery = recovery;
        }
        let all = overview(&answers).attention;
        all.into_iter().find(|it| it.id == "recovery-code").map(|it| it.help)
    }

    #[test]
    fn the_status_asks_for_a_code_and_then_for_its_confirmation() {
        let [missing, unconfirmed, confirmed] =
            [Recovery::Missing, Recovery::Unconfirmed, Recovery::Confirmed].map(Some);
        assert_eq!(help([(1, None); 3]), None, "an older release");
        let make = help([(1, None), (1, missing), (1, missing)]).unwrap();
        assert!(make.contains("recovery-code") && !make.contains("--confirm"), "{make}");
        let replaced = help([(9, confirmed), (10, unconfirmed), (9, confirmed)]).unwrap();
        assert!(replaced.contains("recovery-code --confirm"), "{replaced}");
        assert_eq!(help([(1, unconfirmed), (2, confirmed), (2, confirmed)]), None);
    }
}
