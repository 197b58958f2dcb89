//! Labels of nodes, and release channels.

use super::{nearest, require, text_value};

text_value! {
    /// The key of a node's label, such as `rack` or `room`. Ceph failure domains and placement rules refer to it.
    LabelKey: "string" like r"^[a-z][a-z0-9_.-]{0,62}$",
    str::to_owned,
    |key| require(
        is_label_key(key),
        "a label's key has 1 to 63 characters of a-z, 0-9, '-', '_' and '.', and begins with a letter",
    )
    .map_err(|bad| bad.instead(nearest::word(key, "_.").filter(|key| is_label_key(key))))
}

text_value! {
    /// The value of a node's label.
    LabelValue: ["string", "number"] like "^[!-~]{1,63}$",
    str::to_owned,
    |value| require(
        is_label_value(value),
        "a label's value has 1 to 63 printable ASCII characters without blanks",
    )
    .map_err(|bad| bad.instead(Some(value.replace(' ', "-")).filter(|it| is_label_value(it))))
}

text_value! {
    /// A release channel of the update source: `stable`, `testing`.
    Channel: ["string", "number"] like r"^[a-z0-9_.-]{1,63}$",
    str::to_owned,
    |name| require(is_word(name), "a channel has 1 to 63 characters of a-z, 0-9, '-', '_' and '.'")
        .map_err(|bad| bad.instead(nearest::word(name, "_.")))
}

impl Channel {
    /// The default channel, which every release reaches in the end.
    pub fn stable() -> Self {
        Self("stable".to_owned())
    }
}

fn is_label_key(key: &str) -> bool {
    is_word(key) && key.starts_with(|c: char| c.is_ascii_lowercase())
}

fn is_label_value(value: &str) -> bool {
    (1..=63).contains(&value.len()) && value.chars().all(|c| c.is_ascii_graphic())
}

fn is_word(text: &str) -> bool {
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_.".contains(c);
    (1..=63).contains(&text.len()) && text.chars().all(allowed)
}
