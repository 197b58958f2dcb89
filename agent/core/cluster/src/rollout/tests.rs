use std::fmt::Write as _;

use trilith_types::yaml;

use super::command::{Command, Operator, command};
use super::*;
use crate::vms::placement::rollout::Vms;

mod rollouts; // rollouts with random disturbances
mod world; // a simulated cluster

/// `plans/rollout`: from a view of the cluster, the next step of each node, and the order of the nodes with the reasons
/// against each restart.
#[test]
fn golden_answers() {
    trilith_golden::check_cases("rollout", 30, "answers.txt", |case| {
        match read_view(case.section("view.yaml")) {
            Ok(view) => answers(&view),
            Err(error) => format!("{error}\n"),
        }
    });
}

/// `plans/placement`: from the VMs on each node, the target node of each VM, or the reason why it cannot move.
#[test]
fn golden_places() {
    trilith_golden::check_cases("placement", 13, "answers.txt", |case| {
        let view: View = match yaml::from_str(case.section("view.yaml")) {
            Ok(view) => view,
            Err(error) => return format!("{error}\n"),
        };
        let health = view.with_all_vms(&Records::default()).health;
        let mut text = String::new();
        for (id, Vms { running, stuck, moves, .. }) in health.vms {
            writeln!(text, "node {id}: {running} running").unwrap();
            for Move { vm: machine, name, to, .. } in moves {
                writeln!(text, "  {name} ({machine}) to {to}").unwrap();
            }
            for (name, why) in stuck {
                writeln!(text, "  {name} stays: {why}").unwrap();
            }
        }
        text
    });
}

/// Reads YAML with enums as maps, which is their form in the stored JSON.
fn read_view(text: &str) -> Result<View, yaml::Error> {
    yaml::from_str_with_enums_as_maps(text)
}

fn answers(view: &View) -> String {
    let without_ceph =
        View { health: Health { ceph: None, ..view.health.clone() }, ..view.clone() };
    let mut text = String::new();
    for (id, member) in &view.nodes {
        if !needs_ceph(*id, &without_ceph) {
            assert_eq!(
                next(*id, &without_ceph),
                next(*id, view),
                "node {id} needs the state of Ceph"
            );
        }
        if !needs_vms(view) {
            let health = Health { vms: BTreeMap::new(), ..view.health.clone() };
            let without_vms = View { health, ..view.clone() };
            assert_eq!(next(*id, &without_vms), next(*id, view), "node {id} needs its VMs");
        }
        let nodes = BTreeMap::from([(*id, member.clone())]);
        let alone = View { nodes, health: Health::default(), ..view.clone() };
        if !part::needs_others(*id, &alone) {
            assert_eq!(next(*id, &alone), next(*id, view), "node {id} needs the others");
        }
        match &member.silent {
            Some(silent) => writeln!(text, "node {id} is silent: {}", silent.why).unwrap(),
            None => writeln!(text, "node {id}: {}", next(*id, view)).unwrap(),
        }
    }
    writeln!(text, "order:").unwrap();
    for Place { node, why, against } in order(view) {
        writeln!(text, "  node {node}, {why}").unwrap();
        for reason in against {
            writeln!(text, "    {reason}").unwrap();
        }
    }
    text
}

/// The session of a node that hangs can stay open, and would keep its lock for ever.
#[test]
fn node_that_cannot_read_its_own_state_releases_the_lock() {
    let id = |n: u16| NodeId::try_from(n).unwrap();
    assert_eq!(blind(id(4), Some(id(4))), Next::Do(Step::Unlock));
    assert_eq!(blind(id(4), Some(id(1))), Next::Rest);
    assert_eq!(blind(id(4), None), Next::Rest);
}

fn view(case: &str) -> View {
    let name = match case {
        "going" => "first_hypervisor_begins",
        "failed" => "failed_on_one",
        "paused" => "paused",
        "restarting" => "it_restarts",
        _ => "all_over",
    };
    read_view(&trilith_golden::section(&format!("rollout/{name}"), "view.yaml")).unwrap()
}

fn say(view: &View, said: &Command) -> Result<Request, String> {
    let speaker = Operator { who: "operator:bob".into(), at: 7 };
    command(view, said, speaker).map_err(|refusal| refusal.to_string())
}

fn upgrade(version: &str, again: bool) -> Command {
    let version = version.parse().unwrap();
    Command::Upgrade { version, again, without: BTreeSet::new() }
}

#[test]
fn rollout_waits_while_a_node_lacks_cpu_features_with_its_release() {
    let mut view = view("going");
    let (upgraded, next) = (NodeId::try_from(4_u16).unwrap(), NodeId::try_from(5_u16).unwrap());
    view.nodes.get_mut(&upgraded).unwrap().report.as_mut().unwrap().running = "2".parse().unwrap();
    let step = |view: &View| format!("{:?}", decision::next(next, view));
    assert!(!step(&view).contains("Wait"), "{}", step(&view));
    view.health.missing_features.insert(upgraded, ["avx2"].into_iter().collect());
    assert!(step(&view).contains("it lacks avx2 with this release"), "{}", step(&view));
    assert_eq!(safety::lost_features(&view, &"1".parse().unwrap()), [], "the way back");
}

#[test]
fn commands_change_the_request() {
    let request = say(&view("going"), &Command::Pause).unwrap();
    assert_eq!(
        (request.state, request.who.as_str(), request.at),
        (RequestState::Paused, "operator:bob", 7)
    );
    assert_eq!(request.number, view("going").request.unwrap().number);
    assert_eq!(say(&view("paused"), &Command::Resume).unwrap().state, RequestState::Running);
    assert_eq!(say(&view("paused"), &Command::Abort).unwrap().state, RequestState::Aborted);
    let before = view("over").request.unwrap().number;
    let request = say(&view("over"), &upgrade("3", false)).unwrap();
    assert_eq!((request.number, request.state), (before + 1, RequestState::Running));
    let request = say(&view("failed"), &upgrade("2", true)).unwrap();
    assert!(request.again);
}

#[test]
fn commands_that_do_not_fit_the_rollouts_state_are_refused() {
    let mut aborted = view("going");
    aborted.request.as_mut().unwrap().state = RequestState::Aborted;
    let nothing = View { request: None, ..view("going") };
    let unknown = Command::Upgrade {
        version: "2".parse().unwrap(),
        again: false,
        without: [NodeId::try_from(99).unwrap()].into(),
    };
    for (view, said, expected) in [
        (&nothing, Command::Pause, "there is no rollout"),
        (&aborted, Command::Resume, "the rollout to 2 is aborted: begin another one"),
        (&view("going"), Command::Resume, "the rollout to 2 is not paused"),
        (&view("paused"), Command::Pause, "the rollout to 2 is paused: resume it"),
        (&view("going"), upgrade("3", false), "the rollout to 2 is under way: abort it first"),
        (&view("going"), upgrade("2", false), "the rollout to 2 is already under way"),
        (&view("paused"), upgrade("2", false), "the rollout to 2 is paused: resume it"),
        (
            &nothing,
            upgrade("0.9", false),
            "n1 runs 1, which is newer than 0.9: a rollout only goes to newer releases",
        ),
        (&nothing, unknown, "the cluster has no node 99"),
    ] {
        assert_eq!(say(view, &said).unwrap_err(), expected);
    }
    let failed = View { request: None, ..view("failed") };
    let error = say(&failed, &upgrade("2", false)).unwrap_err();
    assert!(error.contains("2 has failed on n4") && error.contains("--again"), "{error}");
    let mut restarting = view("restarting");
    restarting.request.as_mut().unwrap().state = RequestState::Aborted;
    let error = say(&restarting, &upgrade("3", false)).unwrap_err();
    assert!(error.contains("is being upgraded to 2"), "{error}");
}

#[test]
fn stored_view_is_read_back_and_rejects_unknown_keys() {
    let view = view("restarting");
    let text = serde_json::to_string(&view).unwrap();
    assert_eq!(serde_json::from_str::<View>(&text).unwrap(), view);
    let text = text.replace("\"number\"", "\"nummer\"");
    assert!(serde_json::from_str::<View>(&text).is_err(), "an unknown key is an error");
}
