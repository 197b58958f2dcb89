//! Options whose value `on` or `off` may be left out. clap needs `=` before it, and would take a separate word for a VM.

use std::ffi::OsString;

const OPTIONS: [&str; 3] = ["--protect", "--release-memory", "--secure-boot"];

/// The command line with `--protect=off` in place of `--protect off`.
pub(super) fn joined(words: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut all: Vec<OsString> = Vec::new();
    for word in words {
        let is_value = (word.eq_ignore_ascii_case("on") || word.eq_ignore_ascii_case("off"))
            && all.get(1).is_some_and(|it| it == "vm" || it == "template")
            && all.iter().all(|it| it != "--");
        let is_option =
            all.last().and_then(|it| it.to_str()).is_some_and(|it| OPTIONS.contains(&it));
        if let Some(option) = all.last_mut().filter(|_| is_value && is_option) {
            option.push("=");
            option.push(word);
        } else {
            all.push(word);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_on_and_off_are_values_of_switches() {
        let words = |line: &str| line.split(' ').map(OsString::from).collect::<Vec<_>>();
        let line = joined(words("trilith vm set --secure-boot web1 --protect off on"));
        assert_eq!(line, words("trilith vm set --secure-boot web1 --protect=off on"));
        let foreign = words("trilith vm ssh web1 -- tool --protect off");
        assert_eq!(joined(foreign.clone()), foreign);
    }
}
