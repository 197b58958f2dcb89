//! Names and values of Network UPS Tools (NUT). They need no quotes in its protocols and files.

use super::{require, text_value};

text_value! {
    /// A name in NUT: of a UPS, a user, a driver or an option.
    NutName: "string" like "^[A-Za-z0-9_][A-Za-z0-9._-]{0,47}$",
    str::to_owned,
    |name| require(
        (1..=48).contains(&name.len())
            && !name.starts_with(['.', '-'])
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c)),
        "this name has 1 to 48 letters, digits, '.', '_' and '-', and does not begin with '.' or '-'",
    )
}

text_value! {
    /// A command of NUT. A value can follow after a space.
    NutCommand: "string" like "^[A-Za-z0-9_][A-Za-z0-9._-]{0,47}( [A-Za-z0-9_][A-Za-z0-9._-]{0,47})?$",
    str::to_owned,
    |text| require(
        text.splitn(2, ' ').all(|word| NutName::try_from(word.to_owned()).is_ok()),
        "a command is a name such as `shutdown.return`, or a name and a value such as `shutdown.reboot 1`",
    )
}

text_value! {
    /// The value of an option of a NUT driver.
    NutValue: ["string", "number"] like r#"^[^"\\#]{0,200}$"#,
    str::to_owned,
    |text| require(
        text.len() <= 200 && text.chars().all(|c| (' '..='~').contains(&c) && !"\"\\#".contains(c)),
        "this value has up to 200 ASCII characters, without '\"', '\\' and '#'",
    )
}
