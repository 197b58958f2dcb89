//! Names of people and tokens that use the API.

use super::hosts::is_label;
use super::{BadValue, nearest, require, text_value};

text_value! {
    /// The name of a token. It has no `_`, which separates the name from the secret in the text of a token.
    TokenName: "string" like "^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$",
    str::to_owned,
    |name| require(
        is_label(name),
        "the name of a token has 1 to 63 characters of a-z, 0-9 and '-', and neither begins nor ends with '-'",
    )
    .map_err(|bad| bad.instead(nearest::label(name)))
}

text_value! {
    /// The name of a person in an operator's certificate, such as `alice` in `admin:alice`. A common name has at most 64
    /// characters (RFC 5280, ub-common-name).
    PersonName: "string" like "^[A-Za-z0-9._-]{1,40}$",
    str::to_owned,
    check_person
}

fn check_person(name: &str) -> Result<(), BadValue> {
    let rule = "the name of a person is one word with 1 to 40 letters, digits, '.', '_' and '-'";
    // The log contains the whole name of the certificate.
    let person = name.split_once(':').map(|(_, person)| person).filter(|it| is_person(it));
    require(is_person(name), rule).map_err(|bad| bad.instead(person))
}

fn is_person(name: &str) -> bool {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    (1..=40).contains(&name.len()) && name.chars().all(allowed)
}
