//! Names and addresses for alerts.

use super::hosts::is_label;
use super::{nearest, require, text_value};

text_value! {
    /// The name of a receiver of alerts.
    ReceiverName: "string" like "^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$",
    str::to_owned,
    |name| require(
        is_label(name),
        "this name has 1 to 63 characters of a-z, 0-9 and '-', and neither begins nor ends with '-'",
    )
    .map_err(|bad| bad.instead(nearest::label(name)))
}

text_value! {
    /// A mail address, without the name of a person.
    MailAddress: "string" like "^[A-Za-z0-9._%+='-]+@[A-Za-z0-9.-]+$",
    str::to_owned,
    |text| require(is_mail_address(text), "a mail address looks like ops@example.net, without a name before it")
}

text_value! {
    /// The name of a user of SNMP version 3.
    SnmpUser: "string" like "^[A-Za-z0-9._-]{1,32}$",
    str::to_owned,
    |name| require(
        (1..=32).contains(&name.len()) && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c)),
        "this name has 1 to 32 letters, digits, '.', '_' and '-'",
    )
}

fn is_mail_address(text: &str) -> bool {
    let is_word = |word: &str| {
        !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "_%+='-".contains(c))
    };
    text.split_once('@').is_some_and(|(user, domain)| {
        user.len() <= 64
            && user.split('.').all(is_word)
            && domain.to_ascii_lowercase().split('.').all(is_label)
    })
}
