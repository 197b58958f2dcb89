//! Golden verdicts, and the files of the health check.

use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

use trilith_golden::reworded;
use trilith_types::problem::Problem;
use trilith_types::status::trial::{
    Failed, FailedList, NO_REASON, Spent, TrialFailure, TrialReport, TrialState, Verdict,
};
use trilith_types::status::{Faults, ServiceRole, State};
use trilith_types::yaml;

use super::*;

#[test]
fn golden_verdicts() {
    trilith_golden::check_cases("health_check", 20, "verdict.txt", |case| {
        let before: Result<Before, _> = yaml::from_str(case.section("before.yaml"));
        let now: Result<Now, _> = yaml::from_str(case.section("now.yaml"));
        match (before, now) {
            (Ok(before), Ok(now)) => {
                is_proven_by_itself(&now);
                let verdict = evaluate(&before, &now);
                let status = now.status.as_ref().map(reworded);
                assert_eq!(
                    evaluate(&before, &Now { status, ..now.clone() }),
                    verdict,
                    "the verdict depends on texts"
                );
                shown(&verdict)
            }
            (Err(error), _) => format!("before: {error}\n"),
            (_, Err(error)) => format!("now: {error}\n"),
        }
    });
}

#[test]
fn the_verdict_of_a_coordinator_without_its_thousand_sessions_is_short() {
    let now = trilith_golden::section("health_check/session_not_established", "now.yaml");
    let mut now: Now = yaml::from_str(&now).unwrap();
    let status = now.status.as_mut().unwrap();
    let mut parts = Parts::of(status, &now.links);
    parts.bgp = (0..1000).map(|number| format!("hv{number}")).collect();
    let problem = |name: &String| Problem { object: name.clone(), reason: "is down".into() };
    let problems = parts.bgp.iter().map(problem).collect();
    status.subjects.get_mut("frr").unwrap().state = State::Degraded { problems };
    let text = evaluate(&Before { parts, ..Before::unknown(version("2.0")) }, &now).to_string();
    assert!(text.len() < 1000, "{} bytes", text.len());
    assert!(text.ends_with("and 997 more); frr: 1000 sessions are missing in all"), "{text}");
}

/// A healthy node, except for its services.
fn with_services(state: State, faults: Option<Faults>) -> Now {
    let now = trilith_golden::section("health_check/all_back", "now.yaml");
    let mut now: Now = yaml::from_str(&now).unwrap();
    let services = now.status.as_mut().unwrap().subjects.get_mut("services").unwrap();
    (services.state, services.last_faults) = (state, faults);
    now
}

fn retrying(problems: &[&str], steps: &[&str]) -> Now {
    let state = State::Retry { error: "refused".into(), at: 0 };
    with_services(state, Some(trilith_golden::faults(problems, steps)))
}

/// The record of a state, as the next boot reads it.
fn recorded(now: &Now) -> Before {
    let parts = Parts::of(now.status.as_ref().unwrap(), &now.links);
    Before::parse(&Before { parts, ..Before::unknown(version("2.0")) }.text().unwrap()).unwrap()
}

#[test]
fn a_step_that_failed_before_hides_no_new_fault() {
    let failing = retrying(&[], &["/etc/a"]);
    let busy = with_services(State::Running, Some(trilith_golden::faults(&[], &["/etc/a"])));
    for before in [&failing, &busy].map(recorded) {
        assert_eq!(evaluate(&before, &failing), Verdict::Proven);
        let text = shown(&evaluate(&before, &retrying(&["ssh.service"], &["/etc/a"])));
        assert!(text.contains("ssh.service: fails; this problem did not exist"), "{text}");
    }
}

#[test]
fn a_step_that_failed_before_does_not_hide_steps_whose_effect_is_unknown() {
    let faults = Faults { is_provisional: true, ..trilith_golden::faults(&[], &["/etc/a"]) };
    let now = with_services(State::Retry { error: "refused".into(), at: 0 }, Some(faults));
    assert_ne!(evaluate(&recorded(&retrying(&[], &["/etc/a"])), &now), Verdict::Proven);
}

#[test]
fn a_release_that_repairs_a_step_is_not_blamed_for_the_problem_behind_it() {
    let problems = trilith_golden::faults(&["a.service"], &[]).problems;
    let now = with_services(State::Degraded { problems }, None);
    assert_eq!(evaluate(&recorded(&retrying(&[], &["/etc/a"])), &now), Verdict::Proven);
    let both = recorded(&retrying(&[], &["/etc/a", "/etc/b"]));
    assert_eq!(evaluate(&both, &retrying(&["a.service"], &["/etc/b"])), Verdict::Proven);
    let busy = with_services(State::Running, Some(Faults::default()));
    assert_ne!(evaluate(&recorded(&busy), &now), Verdict::Proven);
}

#[test]
fn an_old_problem_of_a_unit_does_not_excuse_a_failing_step() {
    let problems = trilith_golden::faults(&["a.service"], &[]).problems;
    let before = recorded(&with_services(State::Degraded { problems }, None));
    assert_ne!(evaluate(&before, &retrying(&[], &["a.service"])), Verdict::Proven);
}

/// On the way back, 511b983 and 800ff9b3 reject every retry of the services if this field is set.
#[test]
fn older_releases_are_not_asked_to_repair_a_failing_step() {
    assert_eq!(recorded(&retrying(&[], &["/etc/a"])).parts.services, None);
}

fn shown(verdict: &Verdict) -> String {
    match verdict {
        Verdict::Proven => "proven\n".into(),
        Verdict::Inconclusive { reason } => format!("inconclusive: {reason}\n"),
        Verdict::Waiting { reasons } => format!("waiting\n  {}\n", reasons.join("\n  ")),
    }
}

fn version(text: &str) -> Version {
    text.parse().unwrap()
}

fn root(digit: &str) -> RootHash {
    RootHash::try_from(digit.repeat(64)).unwrap()
}

/// Compares a node's state with itself: the result must be healthy, whatever the state is.
fn is_proven_by_itself(now: &Now) {
    let Some(status) = &now.status else { return };
    let parts = Parts::of(status, &now.links);
    let settled = parts.network.is_some() && now.booted;
    let before = Before { parts, ..Before::unknown(version("2.0")) };
    assert_eq!(evaluate(&before, now) == Verdict::Proven, settled);
    assert_eq!(Before::parse(&before.text().unwrap()).unwrap(), before);
}

#[test]
fn records_of_older_and_newer_releases_are_readable() {
    let least = "{version: '2.0', from: '1.0', limit: 900}";
    assert_eq!(Before::parse(least).unwrap().parts, Parts::default());
    let more = "{version: '2.0', from: '1.0', limit: 900, tea: hot, parts: {ceph: peon, cake: 3}}";
    assert_eq!(Before::parse(more).unwrap().parts.ceph, Some(ServiceRole::Peon));
    assert!(Before::parse("").is_err());
}

#[test]
fn failed_releases_are_kept_by_version_and_root() {
    let mut list = FailedList::parse("").unwrap();
    let failed = |text: &str, root: Option<RootHash>, why: &str| Failed {
        version: version(text),
        root,
        why: why.into(),
        at: 1_795_264_175,
    };
    list.add(failed("2.0", Some(root("a")), NO_REASON));
    list.add(failed("2.1", None, "it did"));
    assert!(list.has(&version("2.0"), Some(&root("a"))).is_some());
    assert!(list.has(&version("2.0"), None).is_some(), "the version is all that is known");
    assert!(list.has(&version("2.0"), Some(&root("b"))).is_none(), "another build");
    assert!(list.has(&version("2.1"), Some(&root("b"))).is_some());
    assert!(list.has(&version("2.2"), None).is_none());
    assert_eq!(FailedList::parse(&list.text().unwrap()).unwrap(), list);
    let lines = [
        "2.0 has failed on this node (2026-11-21T12:29:35Z): its tries are used up, and no boot reported a reason",
        "2.1 has failed on this node (2026-11-21T12:29:35Z): it did",
    ];
    assert_eq!(list.lines(), lines);

    list.add(failed("2.0", Some(root("b")), "again"));
    assert_eq!(list.lines().len(), 2);
    assert_eq!(list.has(&version("2.0"), None).unwrap().why, "again");
    list.forget(&version("2.0"));
    list.forget(&version("2.1"));
    assert!(list.is_empty());
    list.add(Failed { at: u64::MAX, ..failed("3", None, "x") });
    assert!(list.lines()[0].contains("9999-12-31"), "{:?}", list.lines());
}

#[test]
fn a_trial_report_is_readable_text() {
    let trial = |verdict| TrialReport {
        version: "2.0".into(),
        stand: TrialState::Trial { number: 2, limit: LIMIT, spent: Spent::new(), verdict },
        failed: FailedList::default(),
    };
    let reasons = vec!["agent: it does not answer".to_owned(), "ceph: gone".into()];
    let said = trial(Verdict::Waiting { reasons });
    let lines = [
        "trial: 2.0, try 2: not proven yet; after 15 min it reboots",
        "  agent: it does not answer",
        "  ceph: gone",
    ];
    assert_eq!(said.lines(), lines);
    let gone = trial(Verdict::Inconclusive { reason: "no other node answers".into() });
    let lines = [
        "trial: 2.0, try 2: no result is possible now, and the time limit is paused",
        "  no other node answers",
    ];
    assert_eq!(gone.lines(), lines);
    let proven = TrialReport { stand: TrialState::Proven, ..gone.clone() };
    assert_eq!(proven.lines(), ["trial: 2.0 has passed the health check in this boot"]);
    assert!(TrialReport { stand: TrialState::Old, ..gone.clone() }.lines().is_empty());
    for said in [said, gone, proven] {
        let text = said.text().unwrap();
        assert_eq!(TrialReport::parse(&text).unwrap(), said, "{text}");
        let json = serde_json::to_string(&said).unwrap();
        assert_eq!(serde_json::from_str::<TrialReport>(&json).unwrap(), said, "{json}");
    }
}

#[test]
fn a_trial_failure_tells_a_timeout_from_an_early_end() {
    let why =
        TrialFailure { version: version("2.0"), root: None, why: "ceph: gone".into(), over: true };
    assert_eq!(why.sentence(), "it did not pass the health check in time: ceph: gone");
    let early = TrialFailure { over: false, ..why };
    let expected = "a boot ended before the time limit; last reported reason: ceph: gone";
    assert_eq!(early.sentence(), expected);
}

/// Times are seconds since the start of a trial during which the whole site fails and returns.
#[test]
fn a_site_outage_does_not_count_as_trial_time() {
    let at = Duration::from_secs;
    let parts = Parts { peers: BTreeSet::from(["n2".to_owned()]), ..Parts::default() };
    let before = Before { parts, ..Before::unknown(version("2.0")) };
    let status = |silent: &str| {
        format!(
            "{{booted: true, status: {{version: '2.0', node: null, bundle: {{source: null, problems: []}},
              peers: {{n2: {{since: 1{silent}}}}}, subjects: {{network: {{state: converged, since: 1,
              has_converged: true, has_settled: true, steps_applied: 0, passes: 0, last_pass_us: 0}}}}}}}}"
        )
    };
    let verdict = |text: &str| evaluate(&before, &yaml::from_str(text).unwrap());
    let (gone, back) = (verdict(&status(", silent: 'no answer'")), verdict(&status("")));
    assert_matches!(gone, Verdict::Inconclusive { .. });
    assert_eq!(back, Verdict::Proven);
    let mut spent = Spent::new();
    spent.hear(at(60), &gone);
    spent.hear(at(36_000), &gone);
    assert_eq!(spent.left(at(before.limit), at(36_000)), at(840));
}
