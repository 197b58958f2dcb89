//! Plans in which the whole site goes off: the mains power fails and returns at any time, or the operator shuts it down.
//! Meanwhile the nodes that matter fail as well.

use fastrand::Rng;

use super::pick;
use crate::cluster::{Shape, Ups};
use crate::plan::{Action, Event, Fault, Plan, Step, Way, Who};

/// The first seed with such a plan.
pub const FIRST: u64 = 1_000_000_000;

pub(super) fn generate(seed: u64) -> Plan {
    let rng = &mut Rng::with_seed(seed);
    let nodes = pick(rng, &[1, 3, 3, 3, 4, 5]);
    let ups = pick(rng, &[Ups::Switches, Ups::Switches, Ups::Switches, Ups::Reports]);
    let cluster =
        Shape { ups: Some(ups), is_large: nodes > 3 && rng.bool(), ..Shape::plain(nodes) };
    let action = |at, action| Step { at, lasts: None, event: Event::Action(action) };
    let fault = |at, lasts, fault| Step { at, lasts: Some(lasts), event: Event::Fault(fault) };
    let mut steps = Vec::new();
    // With a full battery, the shutdown begins between these times.
    let mut busy = 180_000..480_000;
    if rng.u8(..4) == 0 {
        steps.extend([
            action(0, Action::Shutdown),
            action(rng.u64(200_000..600_000), Action::SwitchOn),
        ]);
        busy = 0..60_000;
    } else {
        let first = rng.u64(1000..800_000);
        steps.push(fault(0, first, Fault::Mains));
        if rng.bool() {
            steps.push(fault(first + rng.u64(1000..400_000), rng.u64(1000..600_000), Fault::Mains));
        }
    }
    for _ in 0..rng.u8(..3) {
        let node = pick(rng, &[Who::Decider, Who::Decider, Who::Primary, Who::Leader]);
        let kinds = [
            Fault::PowerCut { nodes: vec![node], boot: pick(rng, &[10, 180, 600]) },
            Fault::Kill { node, unit: "controller".into() },
            Fault::Stop { node, unit: "controller".into() },
            Fault::Cut { nodes: vec![node], network: None, way: Way::Both, stagger: 0 },
        ];
        let kind = kinds[rng.usize(..kinds.len())].clone();
        steps.push(fault(rng.u64(busy.clone()), rng.u64(1000..40_000), kind));
    }
    steps.sort_by_key(|step| step.at);
    Plan { seed, cluster, vms: rng.u16(1..=4), steps }
}
