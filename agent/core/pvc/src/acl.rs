//! Parses PVC's rules for nftables into typed rules. None of their text reaches nftables.

use trilith_types::names::{BadValue, NetName};
use trilith_types::networks::acl::{AclRule, Action, Direction, prefix};
use trilith_types::networks::rules::Protocol;

use crate::names::label;

/// The name for the description of a rule: `Allow_SSH` becomes `allow-ssh`.
pub fn name(description: &str) -> Result<NetName, BadValue> {
    label(description).try_into()
}

/// Parses a rule, which may be in quotes.
///
/// # Errors
/// The rule has a part that an ACL cannot express. No part is ever left out.
pub fn parse(name: NetName, direction: Direction, text: &str) -> Result<AclRule, BadValue> {
    let text = text.trim().trim_matches(['\'', '"']).replace(&Protocol::Icmp.nftables(), "ICMP");
    let words: Vec<&str> = text.split_whitespace().collect();
    let (action, conditions) = match words[..] {
        [ref rest @ .., "accept"] => (Action::Accept, rest),
        [ref rest @ .., "drop"] => (Action::Drop, rest),
        [.., "counter"] => (Action::Count, &words[..]),
        _ => return Err(unknown(words.last().unwrap_or(&""))),
    };
    let mut rule =
        AclRule { name, direction, protocol: Protocol::Any, from: None, to: None, action };
    let mut families = Vec::new();
    for condition in conditions.strip_suffix(&["counter"]).unwrap_or(conditions).chunks(3) {
        let is_open = rule.protocol == Protocol::Any;
        match *condition {
            ["ip" | "ip6", "saddr", net] if rule.from.is_none() => rule.from = Some(prefix(net)?),
            ["ip" | "ip6", "daddr", net] if rule.to.is_none() => rule.to = Some(prefix(net)?),
            [it @ ("tcp" | "udp"), "dport", ports] if is_open => {
                rule.protocol = format!("{it}:{ports}").try_into()?;
            }
            ["ip", "protocol", it @ ("tcp" | "udp" | "icmp")]
            | ["meta", "l4proto", it @ ("tcp" | "udp")]
            | [it @ "ICMP"]
                if is_open =>
            {
                rule.protocol = it.try_into()?;
            }
            _ => return Err(unknown(&condition.join(" "))),
        }
        families.extend(condition[0].strip_prefix("ip").map(str::is_empty));
    }
    if !families.is_empty() && rule.from.or(rule.to).is_none() {
        rule.from = Some(prefix("0.0.0.0/0")?);
    }
    families.extend(rule.from.iter().chain(&rule.to).map(|it| it.addr().is_ipv4()));
    families.dedup();
    (families.len() < 2)
        .then_some(rule)
        .ok_or_else(|| BadValue("the rule mixes IPv4 and IPv6".into()))
}

fn unknown(part: &str) -> BadValue {
    BadValue(format!(
        "the rule cannot have {part:?} there: use `ip saddr`, `ip daddr` (or `ip6`) and one of `tcp dport`, `udp dport` and \
         `ip protocol`, then `counter`, `accept` or `drop`. Answers to open connections always pass"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(text: &str) -> Option<String> {
        parse(name("Allow_SSH").unwrap(), Direction::In, text).ok().map(|it| it.nftables())
    }

    #[test]
    fn a_rule_keeps_its_meaning_and_can_be_parsed_again() {
        for (text, expected) in [
            ("'ip daddr 10.0.0.0/8 counter'", "ip daddr 10.0.0.0/8 counter"),
            (
                "tcp  dport 20-22 ip6 saddr fd00::1 accept",
                "ip6 saddr fd00::1/128 tcp dport 20-22 counter accept",
            ),
            (
                "ip protocol icmp drop",
                "ip saddr 0.0.0.0/0 meta l4proto { icmp, ipv6-icmp } counter drop",
            ),
            ("meta l4proto udp counter", "meta l4proto udp counter"),
            ("drop", "counter drop"),
        ] {
            assert_eq!(shown(text).as_deref(), Some(expected));
            assert_eq!(shown(expected).as_deref(), Some(expected));
        }
    }

    #[test]
    fn a_rule_with_an_unknown_or_repeated_part_is_refused() {
        for text in [
            "",
            "tcp dport 22",
            "tcp dport 70000 drop",
            "tcp sport 22 accept",
            "ip saddr != 10.0.0.1 drop",
            "ip saddr 10.0.0.1 ip saddr 10.0.0.2 accept",
            "tcp dport 1 udp dport 1 accept",
            "ip saddr fd00::1 drop",
            "counter; flush ruleset; drop",
            "drop accept",
        ] {
            assert_eq!(shown(text), None, "{text}");
        }
    }
}
