//! Names for updates of DNS.

use super::hosts::is_label;
use super::{require, text_value};

text_value! {
    /// The name of a TSIG key on a DNS server. Upper case and a final dot make no difference.
    DnsKeyName: "string" like r"^[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*\.?$",
    |name| name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase(),
    |name| require(
        name.len() <= 253 && name.replace(['_', '-'], "a").split('.').all(is_label),
        "the name of a key consists of labels of a-z, 0-9, '_' and '-', joined by dots",
    )
}

text_value! {
    /// The name of a zone or a record in DNS, which may contain `_`. Upper case and a final dot make no difference.
    DnsName: "string" like r"^[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*\.?$",
    |name| name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase(),
    |name| require(
        name.len() <= 253 && name.replace('_', "a").split('.').all(is_label),
        "a name in DNS consists of labels of a-z, 0-9, '_' and '-', joined by dots",
    )
}

text_value! {
    /// The ID of one installation of a cluster: 16 hexadecimal digits.
    InstallationId: "string" like "^[0-9A-Fa-f]{16}$",
    str::to_ascii_lowercase,
    |id| require(
        id.len() == 16 && id.chars().all(|c| c.is_ascii_hexdigit()),
        "the ID of an installation has 16 hexadecimal digits, as in its TXT records",
    )
}
