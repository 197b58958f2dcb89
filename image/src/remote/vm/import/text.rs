//! Formats descriptions. Text from a file must not control the terminal.

use std::fmt::Debug;

use anyhow::Result;
use serde::Serialize;
use trilith_types::names::size;

use super::model::{Card, Drive, Vm};
use super::plan::Plan;
use crate::remote::show;

/// The most characters in a line for people.
const LONGEST: usize = 1000;

/// Escapes control characters, and those that change the direction of text, as JSON does.
fn escape(text: &str) -> String {
    let mut safe = String::new();
    for letter in text.chars() {
        if letter.is_control()
            || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
        {
            let code = format!("\\u{:04x}", u32::from(letter));
            safe.push_str(&code);
        } else {
            safe.push(letter);
        }
    }
    safe
}

/// Returns a text as one safe line of limited length.
pub(super) fn escaped(text: &str) -> String {
    match text.char_indices().nth(LONGEST) {
        Some((end, _)) => escape(&text[..end]) + "…",
        None => escape(text),
    }
}

/// Formats VMs or their plans as a list in JSON.
pub(super) fn json<T: Serialize>(vms: &[T]) -> Result<String> {
    Ok(serde_json::to_string_pretty(vms)?.lines().map(|line| escape(line) + "\n").collect())
}

/// Formats VMs for people.
pub(super) fn all(vms: &[Vm]) -> String {
    vms.iter().map(one).collect::<Vec<_>>().join("\n")
}

/// Formats a plan for people.
pub(super) fn plan(plan: &Plan) -> String {
    let rows = plan.settings.iter().map(|it| {
        [word(it.result), shortened(&it.setting, 60), shortened(&it.source, 40), escaped(&it.note)]
    });
    let mut text = format!("VM {}\n", plan.name);
    text.push_str(&show::list(["result", "setting", "source", "in Trilith"], rows, ""));
    for (kind, lines) in [("warning: ", &plan.warnings), ("needed: ", &plan.needs)] {
        text.extend(lines.iter().map(|it| [kind, escaped(it).as_str(), "\n"].concat()));
    }
    text
}

/// Returns a safe text with at most so many characters of its beginning and its end.
fn shortened(text: &str, longest: usize) -> String {
    let letters: Vec<char> = text.chars().collect();
    if letters.len() <= longest {
        return escape(text);
    }
    let first = &letters[..longest / 3];
    let last = &letters[letters.len() - (longest - first.len() - 1)..];
    escape(&first.iter().chain(&['…']).chain(last).collect::<String>())
}

fn one(vm: &Vm) -> String {
    let switch = |on: bool| if on { "yes" } else { "no" }.to_owned();
    let other = match vm.other.len() {
        0 => String::new(),
        count => format!("{count}, which --json lists"),
    };
    show::fields([
        ("name", escaped(vm.name.as_deref().unwrap_or_default())),
        ("CPUs", vm.cpus.to_string()),
        ("memory", size(vm.memory)),
        ("firmware", word(vm.firmware)),
        ("Secure Boot", switch(vm.secure_boot)),
        ("TPM", switch(vm.tpm)),
        ("OS", vm.os.map_or_default(word)),
        ("UUID", vm.uuid.clone().unwrap_or_default()),
        ("disks", vm.disks.iter().map(drive).collect()),
        ("CDs", vm.cds.iter().map(drive).collect()),
        ("cards", vm.cards.iter().map(card).collect()),
        ("other settings", other),
    ])
}

/// Returns the name of a variant in lower case.
pub(super) fn word(variant: impl Debug) -> String {
    format!("{variant:?}").to_lowercase()
}

fn drive(drive: &Drive) -> String {
    let file = drive.file.as_deref().unwrap_or("no file").to_owned();
    device(&drive.id, [Some(file), drive.size.map(size), drive.bus.map(word)], drive.boot)
}

fn card(card: &Card) -> String {
    let vlan = card.vlan.map(|it| format!("VLAN {it}"));
    let link = (card.connected == Some(false)).then(|| "link down".to_owned());
    let parts =
        [card.model.clone(), card.address.map(String::from), card.network.clone(), vlan, link];
    device(&card.id, parts, card.boot)
}

fn device<const N: usize>(id: &str, parts: [Option<String>; N], boot: Option<u32>) -> String {
    let boot = boot.map(|it| format!("boot order {it}"));
    let parts: Vec<String> = parts.into_iter().flatten().chain(boot).collect();
    escaped(&format!("{id}: {}", parts.join(", "))) + "\n"
}
