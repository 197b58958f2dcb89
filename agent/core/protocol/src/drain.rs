//! Moves of running VMs to other nodes. Defines the request of `trilith-controller`, the state that the drain program
//! (`trilith-drain`) reports, and the choice of the VM that moves next.
//!
//! There are two reasons for a move: the node restarts in a rollout, or a person has requested it
//! (`trilith_cluster::vms::moves`). One request file serves both, and the rollout has priority:
//! while any node prepares its restart, only its VMs move.
//!
//! The request file exists as long as VMs should leave the node. `trilith-drain` looks at the VMs that run on the node
//! before each step, so either program can stop at any time: a VM is always complete on one of two nodes, and the next
//! look finds it there.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trilith_types::names::NodeName;
use trilith_types::vms::is_default;
use utoipa::ToSchema;

pub mod convergence; // brings the migration of a busy VM to an end
pub mod relay; // live migration by a coordinator

/// The request, in YAML. It lies in the runtime directory of the rollout's unit: systemd removes it
/// when `trilith-controller` ends, and `trilith-controller` writes it again after its start.
pub const REQUEST: &str = "/run/trilith-controller/drain.yaml";
/// The state of the drain, in YAML.
pub const STATE: &str = "/run/trilith-drain/state.yaml";
/// The [`Orders`], in YAML. Like the request, the file is missing while `trilith-controller` restarts.
pub const ORDERS: &str = "/run/trilith-controller/moves.yaml";

/// The orders for migrations that have begun. The [`Request`] only says which ones may begin: it also disappears for a
/// rollout, and without ZooKeeper. `trilith-controller` adds a move here before it adds it to the request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Orders {
    /// The highest speed of a migration, in MiB per second; `None`: no limit.
    pub bandwidth: Option<u64>,
    /// All moves from this node that the records of VMs ask for.
    pub requested: Vec<Move>,
}

impl Orders {
    /// Whether a person has taken this move back. A repeated request for the same node lets the migration continue.
    pub fn cancels(&self, it: &Move) -> bool {
        it.number.is_some()
            && !self.requested.iter().any(|open| open.vm == it.vm && open.to == it.to)
    }
}

/// The request to move VMs off this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    /// The number of the rollout that restarts this node. The first failure ends its moves; the
    /// next rollout tries again. `None`: people have requested the moves. A failure then ends only
    /// the move of that VM.
    #[serde(rename = "wave", default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<u64>,
    /// The moves, in this order.
    pub moves: Vec<Move>,
}

/// A VM and the node that it moves to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Move {
    /// The UUID of the VM, which is the same in libvirt on every node.
    #[serde(rename = "machine")]
    pub vm: String,
    /// The name of the VM, for display.
    pub name: String,
    /// The target node.
    pub to: NodeName,
    /// The number of a person's request; `None`: the move is part of a rollout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub number: Option<u64>,
    /// Whether the CPUs of the VM must keep their speed, even if the move fails because of it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub steady: bool,
    /// Whether a rollout continues if the move fails, because the VM may restart.
    #[serde(default, skip_serializing_if = "is_default")]
    pub optional: bool,
}

impl Move {
    /// A move without the settings of its VM, which the controller adds last.
    pub fn new(vm: String, name: String, to: NodeName, number: Option<u64>) -> Self {
        Self { vm, name, to, number, steady: false, optional: false }
    }

    /// The text for [`State::doing`]. A shutdown takes only a new text for progress, and the percentages return in each
    /// round of a busy VM. So the text also has the bytes that were sent.
    pub fn doing(&self, percent: u64, sent: u64) -> String {
        let text = format!("moving {} to {}: {percent} %", self.name, self.to);
        match sent >> 30 {
            0 => text,
            sent => format!("{text}, {sent} GiB sent"),
        }
    }

    /// The text for [`State::failed`].
    pub fn failure(&self, why: &str) -> String {
        format!("{} could not be moved to {}: {why}", self.name, self.to)
    }
}

/// The progress of the drain program.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// The number of the rollout whose request this state is about; `None`: it is about a request of people.
    #[serde(rename = "wave", skip_serializing_if = "Option::is_none")]
    pub rollout: Option<u64>,
    /// The current action.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub doing: Option<String>,
    /// Why a VM could not be moved. The drain then stops for the rest of this rollout.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed: Option<String>,
    /// Why [optional](Move::optional) moves of this rollout have failed, by the UUID of the VM.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub refused: BTreeMap<String, String>,
    /// The moves that people have requested, by the UUID of the VM.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub moves: BTreeMap<String, Progress>,
}

/// The progress of a move that a person has requested.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Progress {
    /// The number of the request.
    pub number: u64,
    /// The part of the VM that is copied, in steps of 10 %.
    pub percent: u64,
    /// Why the VM could not be moved. Only a request with another number tries again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed: Option<String>,
}

impl State {
    /// The state with another activity. `None`: there is none.
    #[must_use]
    pub fn with_activity(&self, request: &Request, doing: Option<String>) -> Self {
        let failed = self.failed.clone().filter(|_| self.rollout == request.rollout);
        let (refused, moves) = (self.refused_in(request.rollout), self.open_moves(request, None));
        Self { rollout: request.rollout, doing, failed, refused, moves }
    }

    /// The state while a VM is copied. `sent` is in bytes.
    #[must_use]
    pub fn with_progress(&self, request: &Request, it: &Move, percent: u64, sent: u64) -> Self {
        let doing = Some(it.doing(percent, sent));
        let number = it.number.unwrap_or_default();
        let progress = Progress { number, percent: percent / 10 * 10, failed: None };
        let moves = self.open_moves(request, Some((it, progress)));
        Self {
            rollout: request.rollout,
            doing,
            failed: None,
            refused: self.refused_in(request.rollout),
            moves,
        }
    }

    /// The state after a VM could not be moved.
    #[must_use]
    pub fn with_failure(&self, request: &Request, it: &Move, why: &str) -> Self {
        let number = it.number.unwrap_or_default();
        let progress = Progress { number, percent: 0, failed: Some(why.to_owned()) };
        let (rollout, moves) = (request.rollout, self.open_moves(request, Some((it, progress))));
        let (mut refused, mut failed) =
            (self.refused_in(rollout), rollout.map(|_| it.failure(why)));
        refused.extend(failed.take_if(|_| it.optional).map(|why| (it.vm.clone(), why)));
        Self { rollout, doing: None, failed, refused, moves }
    }

    /// [`Self::refused`], if it is about this rollout.
    pub fn refused_in(&self, rollout: Option<u64>) -> BTreeMap<String, String> {
        if self.rollout == rollout { self.refused.clone() } else { BTreeMap::new() }
    }

    /// The progress of the moves that people have requested, with a new one.
    fn open_moves(
        &self,
        request: &Request,
        new: Option<(&Move, Progress)>,
    ) -> BTreeMap<String, Progress> {
        let is_open = |vm: &str| request.moves.iter().any(|it| it.vm == vm && it.number.is_some());
        let mut moves = self.moves.clone();
        moves.extend(new.map(|(it, progress)| (it.vm.clone(), progress)));
        moves.retain(|vm, _| is_open(vm));
        moves
    }

    /// Whether a move that a person has requested has failed.
    fn has_failed(&self, it: &Move) -> bool {
        let progress = self.moves.get(&it.vm).filter(|progress| Some(progress.number) == it.number);
        progress.is_some_and(|progress| progress.failed.is_some())
    }
}

/// Whether a VM moves because a person has requested it, or may begin to. The request must be read before the state:
/// the drain program first shows a move in its state, and then begins it only if the request still exists.
pub fn serves_people(request: Option<&Request>, state: Option<&State>) -> bool {
    request.is_some_and(|request| request.rollout.is_none())
        || state.is_some_and(|state| state.rollout.is_none() && state.doing.is_some())
}

/// Where a VM of the request is, as seen on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Seen {
    /// The VM does not run on this node.
    Away,
    /// The VM runs on this node.
    Here,
    /// The VM runs on this node and libvirt has a job for it, such as a move, which continues without the program that
    /// started it.
    Busy,
}

/// The next action of the drain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next<'a> {
    /// Move this VM.
    Go(&'a Move),
    /// Wait until libvirt has finished its job for this VM.
    Wait(&'a Move),
    /// Do nothing.
    Rest,
}

/// Chooses the next action. Only one VM moves at a time: two moves would share the same network.
pub fn next<'a>(request: &'a Request, state: &State, seen: &BTreeMap<String, Seen>) -> Next<'a> {
    if request.rollout.is_some() && state.rollout == request.rollout && state.failed.is_some() {
        return Next::Rest;
    }
    let refused = state.refused_in(request.rollout);
    let first = |wanted: Seen| {
        let is_open = |it: &&Move| !state.has_failed(it) && !refused.contains_key(&it.vm);
        let mut open = request.moves.iter().filter(is_open);
        open.find(|it| seen.get(&it.vm) == Some(&wanted))
    };
    first(Seen::Busy)
        .map(Next::Wait)
        .or_else(|| first(Seen::Here).map(Next::Go))
        .unwrap_or(Next::Rest)
}

#[cfg(test)]
mod tests {
    use trilith_types::yaml;

    use super::*;

    fn moves(name: &str) -> Move {
        let to = "n5".to_owned().try_into().unwrap();
        Move::new(format!("u-{name}"), name.into(), to, None)
    }

    #[test]
    fn a_rollout_continues_after_the_failed_move_of_a_vm_that_may_restart() {
        let (a, b) = (Move { optional: true, ..moves("a") }, moves("b"));
        let request = Request { rollout: Some(4), moves: vec![a.clone(), b.clone()] };
        let seen = [("u-a".to_owned(), Seen::Here), ("u-b".to_owned(), Seen::Here)].into();
        let state = State::default().with_failure(&request, &a, "no");
        let state = state.with_progress(&request, &b, 0, 0).with_activity(&request, None);
        assert_eq!((&state.failed, next(&request, &state, &seen)), (&None, Next::Go(&b)));
        assert!(
            state.refused_in(Some(4)).contains_key("u-a") && state.refused_in(Some(5)).is_empty()
        );
        assert!(state.with_failure(&request, &b, "no").failed.is_some());
    }

    #[test]
    fn vms_move_one_at_a_time_and_a_running_move_ends_first() {
        let request = Request { rollout: Some(4), moves: vec![moves("a"), moves("b")] };
        let seen = |a, b| [("u-a".to_owned(), a), ("u-b".to_owned(), b)].into();
        let (a, b) = (&request.moves[0], &request.moves[1]);
        let idle = State::default();
        for (first, second, expected) in [
            (Seen::Here, Seen::Here, Next::Go(a)),
            (Seen::Away, Seen::Here, Next::Go(b)),
            (Seen::Here, Seen::Busy, Next::Wait(b)),
            (Seen::Busy, Seen::Here, Next::Wait(a)),
            (Seen::Away, Seen::Away, Next::Rest),
        ] {
            assert_eq!(next(&request, &idle, &seen(first, second)), expected);
        }
        assert_eq!(
            next(&request, &idle, &BTreeMap::new()),
            Next::Rest,
            "the VMs on this node are not known"
        );
        let failed = State { rollout: Some(4), failed: Some("no".into()), ..State::default() };
        let both = seen(Seen::Here, Seen::Here);
        assert_eq!(next(&request, &failed, &both), Next::Rest);
        let before = State { rollout: Some(3), ..failed };
        assert_eq!(next(&request, &before, &both), Next::Go(a), "a new rollout tries again");
    }

    #[test]
    fn after_a_requested_move_has_failed_the_others_continue() {
        let numbered = |name| Move { number: Some(7), ..moves(name) };
        let request = Request { rollout: None, moves: vec![numbered("a"), numbered("b")] };
        let seen = [("u-a".to_owned(), Seen::Here), ("u-b".to_owned(), Seen::Here)].into();
        let after = |number| {
            let failed = Progress { number, percent: 0, failed: Some("no".into()) };
            let state = State { moves: [("u-a".to_owned(), failed)].into(), ..State::default() };
            next(&request, &state, &seen)
        };
        assert_eq!(after(7), Next::Go(&request.moves[1]));
        assert_eq!(after(6), Next::Go(&request.moves[0]), "the failure of an earlier request");
    }

    #[test]
    fn requested_moves_are_over_when_request_and_activity_are_gone() {
        let request = |rollout| Request { rollout, moves: Vec::new() };
        let state = |rollout, doing: Option<&str>| State {
            rollout,
            doing: doing.map(Into::into),
            ..State::default()
        };
        for (request, state, expected) in [
            (None, None, false),
            (Some(request(None)), None, true),
            (Some(request(Some(4))), Some(state(None, Some("moving a"))), true),
            (None, Some(state(Some(4), Some("moving a"))), false),
            (None, Some(state(None, None)), false),
        ] {
            assert_eq!(serves_people(request.as_ref(), state.as_ref()), expected, "{request:?}");
        }
    }

    #[test]
    fn request_survives_yaml_and_rejects_unknown_keys_and_node_names() {
        let request = Request { rollout: Some(4), moves: vec![moves("a")] };
        let text = yaml::to_string(&request).unwrap();
        assert_eq!(yaml::from_str::<Request>(&text).unwrap(), request);
        assert!(yaml::from_str::<Request>(&text.replace("wave", "wag")).is_err());
        let wrong = text.replace("n5", "'n5/system?socket=/tmp/x'");
        assert!(
            yaml::from_str::<Request>(&wrong).is_err(),
            "a node name cannot hold parts of a URI"
        );
    }

    #[test]
    fn only_a_move_that_the_records_no_longer_ask_for_is_cancelled() {
        let numbered = |name, number| Move { number: Some(number), ..moves(name) };
        let orders = Orders { bandwidth: None, requested: vec![numbered("a", 8)] };
        assert!(orders.cancels(&numbered("b", 8)));
        assert!(
            orders.cancels(&Move { to: "n6".to_owned().try_into().unwrap(), ..numbered("a", 7) })
        );
        assert!(!orders.cancels(&numbered("a", 7)), "the request was repeated");
        assert!(!orders.cancels(&moves("b")), "a rollout moves it");
    }

    #[test]
    fn later_rounds_of_a_busy_vm_have_new_texts() {
        assert_eq!(moves("a").doing(40, 1 << 20), "moving a to n5: 40 %");
        assert_eq!(moves("a").doing(40, 3 << 30), "moving a to n5: 40 %, 3 GiB sent");
    }
}
