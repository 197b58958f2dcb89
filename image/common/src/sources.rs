//! The apt sources for Debian's packages. The repository names no mirror: the build uses the sources that mmdebstrap
//! writes into the tools tree by default, or the mirror of `--mirror`.

use std::process::Command;

use anyhow::{Result, bail};

use crate::debian::Debian;
use crate::exec;

/// The Debian release of the tools tree. Programs that are compiled there also run on later releases.
pub const RELEASE: &str = Debian::Trixie.suite();

/// The keys of Debian's archive, in the tools tree.
pub const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";

/// Returns the sources for `--mirror URL`, as arguments for mmdebstrap: the release, its updates, and the security
/// archive. Mirrors have the latter beside the main archive, under the same name with `-security`.
pub fn one_line(mirror: &str) -> [String; 3] {
    let mirror = mirror.trim_end_matches('/');
    [
        format!("deb {mirror} {RELEASE} main"),
        format!("deb {mirror} {RELEASE}-updates main"),
        format!("deb {mirror}-security {RELEASE}-security main"),
    ]
}

/// Adds Debian's backports to the tools tree's sources. They are in the same archive as the release.
pub fn with_backports(list: &str) -> String {
    let (release, backports) = (format!(" {RELEASE} "), format!(" {RELEASE}-backports "));
    let lines = list.lines().filter(|line| line.contains(&release));
    let added: Vec<_> = lines.map(|line| line.replace(&release, &backports)).collect();
    format!("{list}\n{}", added.join("\n"))
}

/// Whether the apt of this computer refuses expired indexes, as it does by default. Its owner switches that off for a mirror that
/// keeps one state of Debian's testing.
pub fn checks_expiry() -> Result<bool> {
    let question = ["shell", "CHECK", "Acquire::Check-Valid-Until/b"];
    Ok(exec::output(Command::new("apt-config").args(question))?.trim() != "CHECK='false'")
}

/// Converts the tools tree's sources to sources for mkosi: the same archives with firmware. They leave out the archive
/// of debug symbols, which mkosi's default sources have and some mirrors lack. With `point_release` they also leave out
/// the archives of updates since Debian's last point release. The archive and the security archive of Debian 14 are added; unless
/// `checks_expiry`, their indexes may have expired.
///
/// # Errors
/// A line is not `deb URL SUITE COMPONENT…`, or there is no line.
pub fn deb822(list: &str, point_release: bool, checks_expiry: bool) -> Result<String> {
    let lines =
        list.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let mut stanzas = Vec::new();
    for line in lines {
        let words: Vec<_> = line.split_whitespace().filter(|word| !word.starts_with('[')).collect();
        let ["deb", url, suite, _, ..] = words[..] else {
            bail!("the apt sources of the tools tree have an invalid line: {line}");
        };
        if point_release && suite != RELEASE {
            continue;
        }
        let stanza = |suite: &str| {
            format!(
                "Types: deb\nURIs: {url}\nSuites: {suite}\nComponents: main non-free-firmware\n\
                 Signed-By: {KEYRING}\n"
            )
        };
        stanzas.push(stanza(suite));
        if let Some(ending @ ("" | "-security")) = suite.strip_prefix(RELEASE) {
            let expiry = if checks_expiry { "" } else { "Check-Valid-Until: no\n" };
            stanzas.push(stanza(&format!("{}{ending}", Debian::Forky.suite())) + expiry);
        }
    }
    if stanzas.is_empty() {
        bail!("the tools tree has no apt sources");
    }
    Ok(stanzas.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The URL and the suite of each source.
    fn archives(text: &str) -> Vec<String> {
        let values = |name| text.lines().filter_map(move |line| line.strip_prefix(name));
        values("URIs: ")
            .zip(values("Suites: "))
            .map(|(url, suite)| format!("{url} {suite}"))
            .collect()
    }

    fn mirror() -> String {
        one_line("http://a/debian/").join("\n")
    }

    #[test]
    fn a_mirror_becomes_sources_of_both_releases_with_firmware() {
        let text = deb822(&mirror(), false, true).unwrap();
        let expected = [
            "http://a/debian trixie",
            "http://a/debian forky",
            "http://a/debian trixie-updates",
            "http://a/debian-security trixie-security",
            "http://a/debian-security forky-security",
        ];
        assert_eq!(archives(&text), expected);
        assert_eq!(text.matches("non-free-firmware").count(), 5);
    }

    #[test]
    fn only_the_indexes_of_testing_may_have_expired_and_only_on_request() {
        let unchecked = |checks_expiry| {
            let text = deb822(&mirror(), false, checks_expiry).unwrap();
            let stanzas = text.split("\n\n").filter(|it| it.contains("Check-Valid-Until"));
            stanzas.flat_map(archives).collect::<Vec<_>>()
        };
        assert!(unchecked(true).is_empty());
        assert_eq!(
            unchecked(false),
            ["http://a/debian forky", "http://a/debian-security forky-security"]
        );
    }

    #[test]
    fn backports_come_from_the_same_mirror() {
        let text = deb822(&with_backports(&mirror()), false, true).unwrap();
        assert_eq!(archives(&text)[5..], ["http://a/debian trixie-backports"]);
    }

    #[test]
    fn a_point_release_has_no_updates() {
        let text = deb822(&mirror(), true, true).unwrap();
        assert_eq!(archives(&text), ["http://a/debian trixie", "http://a/debian forky"]);
        assert!(deb822("deb http://a/debian-security trixie-security main", true, true).is_err());
    }

    #[test]
    fn options_and_comments_are_skipped_and_invalid_lines_refused() {
        let text = deb822("# c\n\ndeb [signed-by=/k] http://a/debian trixie main\n", false, true);
        assert_eq!(archives(&text.unwrap())[0], "http://a/debian trixie");
        assert!(deb822("rpm http://a b c", false, true).is_err());
        assert!(deb822("", false, true).is_err());
    }
}
