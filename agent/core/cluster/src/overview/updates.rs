//! Reasons for an upgrade: Debian's security fixes, a newer release, and a release that has run for long.

use trilith_lifecycle::update::fixes::Fixes;
use trilith_types::problem::Urgency;
use trilith_types::version::Version;

use super::{Answers, Overview, RolloutState, counted};
use crate::problems::{Attention, Cause};
use crate::rollout::RequestState;

const DAY: u64 = 86_400;
/// The days after which a release is old.
const OLD: u64 = 45;
/// The most packages that are named.
const NAMED: usize = 3;

/// The reasons. There are none during a rollout, which has its own problems.
pub(super) fn problems(answers: &Answers, overview: &Overview) -> Vec<Attention> {
    let running = overview.nodes.iter().filter_map(|it| it.release.as_ref()?.parse().ok());
    let is_idle = matches!(overview.rollout.state, RolloutState::Idle | RolloutState::Aborted);
    let Some(oldest) = running.min().filter(|_| is_idle) else { return Vec::new() };
    let checks = answers.observed.vitals.values().filter_map(|it| it.fixes.as_ref());
    let check = checks.max_by_key(|it| it.checked);
    [pending(answers, check, &oldest), newer(answers, &oldest), old(answers, check, &oldest)]
        .into_iter()
        .flatten()
        .collect()
}

fn problem(name: &str, text: String, help: String) -> Attention {
    Attention::new(name, Urgency::Later, Cause::Updates, text, help)
}

/// The advice for a cluster that needs a new release. The nodes do not know whether the site builds or downloads.
fn new_release(answers: &Answers) -> String {
    format!("get a release with --download, or build one: {}", answers.command("upgrade --build"))
}

/// A release that is older than the checked one lacks its fixes as well.
fn pending(answers: &Answers, check: Option<&Fixes>, oldest: &Version) -> Option<Attention> {
    let Fixes { security, .. } =
        check.filter(|it| it.release >= *oldest && !it.security.is_empty())?;
    let (named, more) = security.split_at(security.len().min(NAMED));
    let more = if more.is_empty() { String::new() } else { format!(" and {} more", more.len()) };
    let text = format!("Debian has security fixes for {}{more}", named.join(", "));
    let found = problem("security fixes", text, new_release(answers));
    Some(found.so("the nodes have known vulnerabilities").about(security))
}

/// A release whose rollout a person has aborted is not offered again.
fn newer(answers: &Answers, oldest: &Version) -> Option<Attention> {
    let request = answers.view.as_ref().and_then(|it| it.request.as_ref());
    let aborted = request.filter(|it| it.state == RequestState::Aborted).map(|it| &it.version);
    let newest = answers
        .observed
        .newest_release
        .as_ref()
        .filter(|it| *it > oldest && Some(*it) != aborted)?;
    let text = format!("the release {newest} is available");
    Some(problem("newer release", text, answers.command(&format!("upgrade {newest}"))))
}

/// A check that has found no update makes a release new again.
fn old(answers: &Answers, check: Option<&Fixes>, oldest: &Version) -> Option<Attention> {
    let ages = answers.observed.vitals.values().filter_map(|it| it.release_age);
    let days = ages.max().map(|seconds| seconds / DAY).filter(|days| *days > OLD)?;
    let is_current = |it: &Fixes| {
        it.updates == 0 && it.release <= *oldest && answers.now < it.checked + OLD * DAY
    };
    let age = counted(usize::try_from(days).unwrap_or_default(), "day");
    let text = format!("the nodes have had no upgrade for {age}");
    (!check.is_some_and(is_current)).then(|| problem("old release", text, new_release(answers)))
}

#[cfg(test)]
mod tests {
    use crate::overview::tests::{answers, read_view};
    use crate::overview::{Answers, overview};
    use crate::problems::Cause;

    /// The IDs of the reasons for an upgrade.
    fn ids(answers: &Answers) -> Vec<String> {
        let all = overview(answers).attention.into_iter();
        all.filter(|it| it.cause == Cause::Updates).map(|it| it.id).collect()
    }

    /// The same for these observations of nodes that run 2026.12.1-0.
    fn reasons(observed: &str) -> Vec<String> {
        ids(&answers(&format!("{{nodes: 3, observed: {{{observed}}}}}")))
    }

    fn check(release: &str, checked: u64, security: &str) -> String {
        let updates = usize::from(!security.is_empty());
        format!(
            "fixes: {{release: {release}, checked: {checked}, updates: {updates}, security: [{security}]}}"
        )
    }

    #[test]
    fn the_newest_check_counts_until_the_nodes_run_a_newer_release() {
        let found = check("2026.12.1-0", 1, "openssl");
        assert_eq!(reasons(&format!("vitals: {{1: {{{found}}}}}")), ["security-fixes"]);
        let none = check("2026.12.1-0", 2, "");
        assert!(reasons(&format!("vitals: {{1: {{{found}}}, 2: {{{none}}}}}")).is_empty());
        let before = check("2026.11.1-0", 1, "openssl");
        assert!(reasons(&format!("vitals: {{1: {{{before}}}}}")).is_empty());
    }

    #[test]
    fn a_release_is_old_after_45_days_unless_debian_has_nothing_newer() {
        let age = |days: u64, more: &str| {
            reasons(&format!("vitals: {{1: {{release_age: {}, {more}}}}}", days * 86_400))
        };
        assert!(age(45, "").is_empty());
        assert_eq!(age(46, ""), ["old-release"]);
        assert!(age(46, &check("2026.12.1-0", 1_795_000_000, "")).is_empty());
        assert_eq!(age(46, &check("2026.12.1-0", 1_790_000_000, "")), ["old-release"]);
    }

    #[test]
    fn a_newer_release_is_no_problem_during_its_rollout_or_after_an_abort() {
        assert!(reasons("newest_release: 2026.12.1-0").is_empty());
        let mut answers = answers("{nodes: 3, observed: {newest_release: 2026.12.2-0}}");
        assert_eq!(ids(&answers), ["newer-release"]);
        for state in ["running", "aborted"] {
            answers.view = Some(read_view(&format!(
                "wish: {{number: 1, version: 2026.12.2-0, state: {state}, who: alice, at: 0}}\nnodes: {{1: {{name: n1}}}}"
            )));
            assert!(ids(&answers).is_empty(), "{state}");
        }
    }
}
