//! Changes between the packages of two releases, with those that matter for security marked.
//!
//! The package list of a release has one line for each package: NAME VERSION ARCHITECTURE.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;

/// Packages that matter for security: attackers can reach them from outside the node or from inside a VM. Each entry is
/// a source package, as CVEs name it, with the prefixes of its binary packages.
const RELEVANT: &[(&str, &[&str])] = &[
    ("kernel", &["linux-image-", "linux-base", "linux-binary-", "linux-modules-"]),
    ("microcode", &["amd64-microcode", "intel-microcode"]),
    ("glibc", &["libc6", "libc-bin"]),
    ("openssl", &["openssl", "libssl3"]),
    ("gnutls", &["libgnutls", "gnutls-"]),
    ("openssh", &["openssh-"]),
    ("qemu", &["qemu-"]),
    ("edk2", &["ovmf"]),
    ("swtpm", &["swtpm", "libtpms"]),
    ("libvirt", &["libvirt"]),
    (
        "ceph",
        &[
            "ceph",
            "librados",
            "librbd",
            "libcephfs",
            "python3-ceph",
            "python3-rados",
            "python3-rbd",
        ],
    ),
    ("postgresql", &["postgresql-", "libpq5"]),
    ("zookeeper", &["zookeeper", "libzookeeper"]),
    ("frr", &["frr"]),
    ("systemd", &["systemd", "libsystemd", "libudev", "udev", "libnss-systemd", "libpam-systemd"]),
];

/// The packages of one release: versions by name and architecture.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Packages(BTreeMap<(String, String), String>);

/// Error for a malformed line of a package list.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: expected NAME VERSION ARCHITECTURE, found: {text}")]
pub struct BadLine {
    /// Number of the line, from 1.
    pub line: usize,
    /// The line.
    pub text: String,
}

/// A change to one package.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// Name.
    pub name: String,
    /// Architecture.
    pub architecture: String,
    /// The version before; `None`: the package is added.
    pub from: Option<String>,
    /// The version after; `None`: the package is removed.
    pub to: Option<String>,
    /// The source package, if it matters for security.
    pub relevant: Option<&'static str>,
}

impl Packages {
    /// Parses a package list.
    ///
    /// # Errors
    /// A line is malformed.
    pub fn parse(text: &str) -> Result<Self, BadLine> {
        let mut packages = BTreeMap::new();
        for (at, text) in text.lines().enumerate().filter(|(_, text)| !text.trim().is_empty()) {
            let words: Vec<&str> = text.split_whitespace().collect();
            let &[name, version, architecture] = words.as_slice() else {
                return Err(BadLine { line: at + 1, text: text.to_owned() });
            };
            packages.insert((name.to_owned(), architecture.to_owned()), version.to_owned());
        }
        Ok(Self(packages))
    }

    /// Number of packages.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the list is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Name, version and architecture of each package, sorted by name.
    pub fn all(&self) -> impl Iterator<Item = (&str, &str, &str)> {
        self.0.iter().map(|((name, architecture), version)| (&**name, &**version, &**architecture))
    }

    /// The changes from this list to `to`: those that matter for security first, then by name. A kernel package has the
    /// version in its name, so a new kernel is one removal and one addition.
    pub fn changes(&self, to: &Self) -> Vec<Change> {
        let keys = self.0.keys().chain(to.0.keys().filter(|key| !self.0.contains_key(*key)));
        let mut changes: Vec<Change> =
            keys.filter_map(|key| change(key, self.0.get(key), to.0.get(key))).collect();
        changes.sort_by(|a, b| {
            let key =
                |it: &Change| (it.relevant.is_none(), it.name.clone(), it.architecture.clone());
            key(a).cmp(&key(b))
        });
        changes
    }
}

fn change(key: &(String, String), from: Option<&String>, to: Option<&String>) -> Option<Change> {
    let (name, architecture) = key.clone();
    let relevant = relevance(&name);
    let changed = Change { name, architecture, from: from.cloned(), to: to.cloned(), relevant };
    (from != to).then_some(changed)
}

/// The source package of a binary package, if it matters for security.
fn relevance(name: &str) -> Option<&'static str> {
    let belongs = |(_, begins): &&(&str, &[&str])| begins.iter().any(|it| name.starts_with(it));
    RELEVANT.iter().find(belongs).map(|(what, _)| *what)
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, architecture: _ /* nearly always the same */, from, to, relevant } = self;
        match (from, to) {
            (Some(from), Some(to)) if compare(from, to).is_gt() => {
                write!(f, "{name} {from} -> {to} (older)")?;
            }
            (Some(from), Some(to)) => write!(f, "{name} {from} -> {to}")?,
            (None, Some(to)) => write!(f, "{name} {to} added")?,
            (Some(from), None) => write!(f, "{name} {from} removed")?,
            (None, None) => f.write_str(name)?,
        }
        relevant.map_or(Ok(()), |what| write!(f, " [CVE-relevant: {what}]"))
    }
}

/// Compares two versions of a Debian package (Debian Policy 5.6.12, deb-version(7)): epoch, then upstream version, then
/// Debian revision.
pub fn compare(left: &str, right: &str) -> Ordering {
    let (left, right) = (split(left), split(right));
    let epochs = numbers(left.0, right.0);
    epochs.then_with(|| parts(left.1, right.1)).then_with(|| parts(left.2, right.2))
}

/// Splits a version into epoch, upstream version and revision. A missing revision counts as `0`.
fn split(version: &str) -> (&str, &str, &str) {
    let (epoch, rest) = version.split_once(':').unwrap_or(("0", version));
    let (upstream, revision) = rest.rsplit_once('-').unwrap_or((rest, "0"));
    (epoch, upstream, revision)
}

/// Compares the parts without digits by character order and the parts with digits by value, alternately (dpkg's
/// `verrevcmp`).
fn parts(mut left: &str, mut right: &str) -> Ordering {
    while !left.is_empty() || !right.is_empty() {
        let order = words(take(&mut left, false), take(&mut right, false))
            .then_with(|| numbers(take(&mut left, true), take(&mut right, true)));
        if order.is_ne() {
            return order;
        }
    }
    Ordering::Equal
}

/// Removes and returns the digits at the start of the text, or everything before the first digit.
fn take<'a>(text: &mut &'a str, digits: bool) -> &'a str {
    let end = text.find(|c: char| c.is_ascii_digit() != digits).unwrap_or(text.len());
    let (taken, rest) = text.split_at(end);
    *text = rest;
    taken
}

/// Compares parts without digits: `~` sorts before the end, the end before letters, letters before all else.
fn words(left: &str, right: &str) -> Ordering {
    let weight = |c: char| match c {
        '~' => (0, c),
        c if c.is_ascii_alphabetic() => (2, c),
        c => (3, c),
    };
    let end = (1, '\0');
    let longest = left.len().max(right.len());
    let side = |text: &str| -> Vec<(u8, char)> {
        text.chars().map(weight).chain(std::iter::repeat(end)).take(longest).collect()
    };
    side(left).cmp(&side(right))
}

/// Compares numbers of any length by value. An empty text is 0.
fn numbers(left: &str, right: &str) -> Ordering {
    let (left, right) = (left.trim_start_matches('0'), right.trim_start_matches('0'));
    left.len().cmp(&right.len()).then_with(|| left.cmp(right))
}

#[cfg(test)]
mod tests;
