//! Formats the live table of `trilith netboot`.

use std::fmt::Write as _;

use trilith_lifecycle::netboot::fingerprint;

use super::desk::{Stage, Visit};
use super::server::Ledger;

const MIB: u64 = 1 << 20;

/// Formats the whole screen: downloads, bundle requests, and the last events.
pub(crate) fn text(title: &str, ledger: &Ledger, last: &[String]) -> String {
    let mut text = format!("{title}\n\n");
    // Writing to a `String` cannot fail.
    for ((address, file), (sent, of)) in &ledger.sent {
        let _ = writeln!(
            text,
            "{address:<15} {file:<10} {:>5} of {} MiB",
            sent / MIB,
            of.div_ceil(MIB)
        );
    }
    let visits = ledger.desk.visits();
    if visits.is_empty() {
        text.push_str("no server has requested a bundle yet\n");
    }
    for (number, visit) in (1..).zip(visits) {
        text.push_str(&entry(number, visit));
    }
    text.push('\n');
    for line in last {
        let _ = writeln!(text, "{line}");
    }
    text
}

/// Formats a bundle request as two lines, which fit a terminal of 80 columns.
pub(crate) fn entry(number: usize, visit: &Visit) -> String {
    let Visit { asking, from, node, stage } = visit;
    let node = match node {
        Ok((id, name)) => format!("node {id} ({name})"),
        Err(reason) => format!("no node: {reason}"),
    };
    let state = match stage {
        _ if visit.node.is_err() => String::new(),
        Stage::Waiting => format!(": type y {number} or n {number}"),
        Stage::Approved => ": approved".to_owned(),
        Stage::Refused => ": refused".to_owned(),
        Stage::Given(_) => ": bundle sent".to_owned(),
        Stage::Reported => ": has its bundle".to_owned(),
        Stage::Late => ": another has it".to_owned(),
    };
    let macs: Vec<String> = asking.macs.iter().map(ToString::to_string).collect();
    let serial = asking.serial.as_deref().map_or_default(plain);
    format!(
        "{number:>3}  {from:<15} key {}  {node}{state}\n     {}  serial {serial}\n",
        fingerprint(&asking.key),
        macs.join(" "),
    )
}

/// Removes control characters from a text that a server has sent: they could change the operator's terminal.
fn plain(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(40).collect()
}

#[cfg(test)]
mod tests {
    use trilith_lifecycle::netboot::Asking;

    use super::*;

    #[test]
    fn a_request_is_shown_with_its_server_and_the_keys_to_type() {
        let asking = Asking {
            key: "age1example".into(),
            macs: vec![trilith_types::names::MacAddr([0x52, 0x54, 0, 0, 1, 0])],
            serial: Some("S\u{1b}[2J1".into()),
            uuid: None,
        };
        let from = "10.0.0.9".parse().unwrap();
        let node = Err("no node fits".to_owned());
        let mut visit = Visit { asking, from, node, stage: Stage::Waiting };
        let print = fingerprint("age1example");
        let expected = format!(
            "  1  10.0.0.9        key {print}  no node: no node fits\n     52:54:00:00:01:00  serial S[2J1\n"
        );
        assert_eq!(entry(1, &visit), expected);
        visit.node = Ok((1.try_into().unwrap(), "hv1".to_owned().try_into().unwrap()));
        assert!(entry(1, &visit).contains("node 1 (hv1): type y 1 or n 1\n"));
    }
}
