//! Finds the CVE names in the changelog of a Debian package (`deb-changelog(5)`).

use std::collections::BTreeSet;

use trilith_lifecycle::packages::compare;

/// The CVE names that each version mentions.
#[derive(Debug)]
pub(super) struct Changelog(Vec<(String, BTreeSet<String>)>);

impl Changelog {
    /// Parses a changelog. Lines before the first version are ignored.
    pub(super) fn parse(text: &str) -> Self {
        let mut versions: Vec<(String, BTreeSet<String>)> = Vec::new();
        for line in text.lines() {
            if let Some(version) = heading(line) {
                versions.push((version.to_owned(), BTreeSet::new()));
            } else if let Some((_, found)) = versions.last_mut() {
                found.extend(names(line));
            }
        }
        Self(versions)
    }

    /// Whether it has an entry for this version.
    pub(super) fn has(&self, version: &str) -> bool {
        self.0.iter().any(|(it, _)| it == version)
    }

    /// The names that this version or an older one mentions.
    pub(super) fn until(&self, installed: &str) -> BTreeSet<&str> {
        self.named(|version| compare(version, installed).is_le())
    }

    /// The names that newer versions mention. An incomplete fix is mentioned again by the version that completes it.
    pub(super) fn since(&self, installed: &str) -> BTreeSet<&str> {
        self.named(|version| compare(version, installed).is_gt())
    }

    fn named(&self, is_wanted: impl Fn(&str) -> bool) -> BTreeSet<&str> {
        let versions = self.0.iter().filter(|(version, _)| is_wanted(version));
        versions.flat_map(|(_, names)| names).map(String::as_str).collect()
    }
}

/// Returns the version of a line such as `ceph (18.2.7+ds-1) unstable; urgency=medium`.
fn heading(line: &str) -> Option<&str> {
    let (name, rest) = line.split_once(" (")?;
    let (version, rest) = rest.split_once(") ")?;
    (!name.is_empty() && !name.contains(char::is_whitespace) && rest.contains(';'))
        .then_some(version)
}

/// Returns the CVE names in a line.
fn names(line: &str) -> impl Iterator<Item = String> {
    line.split("CVE-").skip(1).filter_map(|rest| {
        let (year, rest) = rest.split_once('-')?;
        let number = rest.split(|it: char| !it.is_ascii_digit()).next()?;
        let is_year = year.len() == 4 && year.bytes().all(|it| it.is_ascii_digit());
        (is_year && number.len() >= 4).then(|| format!("CVE-{year}-{number}"))
    })
}
