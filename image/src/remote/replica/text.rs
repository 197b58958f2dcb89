//! Replicas as text.

use trilith_cluster::replicas::api::ReplicaView;
use trilith_types::names::size;
use trilith_types::status::text::span;

use crate::remote::api::time;
use crate::remote::show;

/// A table, followed by all that needs a person.
pub(super) fn list(all: &[ReplicaView]) -> String {
    let row = |it: &ReplicaView| {
        [
            it.name.to_string(),
            it.state.to_string(),
            it.peer.to_string(),
            span(it.every),
            age(it),
            detail(it),
        ]
    };
    let table = show::list(
        ["name", "state", "peer", "every", "age", "detail"],
        all.iter().map(row),
        "no replicated VMs",
    );
    let notes = all.iter().filter_map(|it| {
        it.alert.clone().or_else(|| Some(format!("{}: {}", it.name, it.problem.as_ref()?)))
    });
    notes.fold(table, |text, line| text + &line + "\n")
}

pub(super) fn full(it: &ReplicaView) -> String {
    show::fields([
        ("name", it.name.to_string()),
        ("id", it.id.to_string()),
        ("state", it.state.to_string()),
        ("detail", detail(it)),
        ("peer", it.peer.to_string()),
        ("epoch", it.epoch.to_string()),
        ("every", span(it.every)),
        ("rate", it.rate.map_or_default(|it| format!("{}/s", size(it)))),
        ("age", age(it)),
        ("last sent", size(it.sent)),
        ("copies", it.seals.iter().rev().map(|it| time(*it) + "\n").collect()),
        ("kept copies", it.kept.iter().rev().map(|it| time(*it) + "\n").collect()),
        ("problem", it.problem.clone().unwrap_or_default()),
        ("last move", it.refusal.clone().unwrap_or_default()),
        ("alert", it.alert.clone().unwrap_or_default()),
    ])
}

/// The present work.
pub(super) fn detail(ReplicaView { detail, progress, cloning, .. }: &ReplicaView) -> String {
    match cloning.first() {
        Some(name) if detail.is_empty() => format!("creating {name}"),
        _ if progress.total > 0 => {
            format!("{detail} ({} of {})", size(progress.done), size(progress.total))
        }
        _ => detail.clone(),
    }
}

fn age(it: &ReplicaView) -> String {
    if it.seals.is_empty() { "no copy yet".into() } else { span(it.age) }
}
