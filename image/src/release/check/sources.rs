//! Compares the packages of a release with the indexes of the archive, and groups them by source package.

use std::collections::{BTreeMap, HashMap};

use clap::ValueEnum as _;
use serde::Serialize;
use trilith_common::debian::{Debian, JDK, JRE, OMITS, ZOOKEEPER};
use trilith_lifecycle::packages::{Packages, compare as order};

use crate::release::package_list::is_backport;

/// The most bytes that are downloaded in search of one changelog.
const DOWNLOAD: u64 = 20 << 20;

/// The list of the binary packages in one part of the archive.
pub(super) struct Index {
    /// The suite, such as `trixie-security`.
    pub(super) suite: String,
    /// The file `Packages`.
    pub(super) text: String,
}

/// A binary package in the archive.
#[derive(Debug, Clone, Copy)]
pub(super) struct Offer<'a> {
    pub(super) name: &'a str,
    pub(super) version: &'a str,
    pub(super) architecture: &'a str,
    /// Name and version of its source package.
    source: (&'a str, &'a str),
    size: u64,
    suite: &'a str,
}

/// A binary package with a newer version in the archive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct Newer {
    pub(super) name: String,
    pub(super) installed: String,
    pub(super) available: String,
}

/// A source package from which the release has binary packages.
#[derive(Debug)]
pub(super) struct Source<'a> {
    /// Its name. In the root of the other Ceph, that is like `debian14/ceph`.
    pub(super) name: String,
    /// Its version in the release; `None`: its binary packages have versions of their own.
    pub(super) installed: Option<&'a str>,
    /// Its newest version in the archive.
    pub(super) available: &'a str,
    /// Whether the security archive has a newer version than the release.
    pub(super) security: bool,
    /// The binary packages that a build would replace.
    pub(super) newer: Vec<Newer>,
    /// All binary packages of the newest version, the smallest first.
    offers: Vec<Offer<'a>>,
}

impl<'a> Source<'a> {
    /// Whether it only serves the Ceph from Debian's testing. Some of these change every day.
    pub(super) fn is_minor(&self) -> bool {
        self.name.strip_prefix("debian14/").is_some_and(|name| name != "ceph")
    }

    /// Whether a build would replace one of its packages.
    pub(super) fn is_outdated(&self) -> bool {
        !self.newer.is_empty()
    }

    /// The packages in which to look for the changelog. The kernel's own package is far too large for that.
    pub(super) fn carriers(&self) -> impl Iterator<Item = &Offer<'a>> {
        let mut total = 0;
        self.offers.iter().take_while(move |offer| {
            total += offer.size;
            total <= DOWNLOAD
        })
    }

    /// Adds a package of the release, with the newest version that the archive has of it.
    fn add(&mut self, installed: &'a str, best: &Offer<'a>) {
        if order(best.source.1, self.available).is_gt() {
            self.available = best.source.1;
        }
        if without_rebuild(best.version) == best.source.1 {
            let both = self.installed.into_iter().chain([without_rebuild(installed)]);
            self.installed = both.min_by(|a, b| order(a, b));
        }
        if order(best.version, installed).is_gt() {
            let [name, installed, available] = [best.name, installed, best.version].map(From::from);
            self.newer.push(Newer { name, installed, available });
        }
    }
}

/// Returns the source packages of the release, and the names of the binary packages that the archive does not have, or only in
/// older versions.
pub(super) fn compare<'a>(
    packages: &'a Packages,
    debian: Debian,
    indexes: &'a [Index],
) -> (Vec<Source<'a>>, Vec<String>) {
    let (mut by_name, mut by_source) = (HashMap::<_, Vec<_>>::new(), HashMap::<_, Vec<_>>::new());
    for index in indexes {
        for offer in index.text.split("\n\n").filter_map(|it| offer(it, &index.suite)) {
            by_name.entry(offer.name).or_default().push(offer);
            by_source.entry(offer.source).or_default().push(offer);
        }
    }
    let (mut sources, mut unchecked) = (BTreeMap::new(), Vec::new());
    for (path, installed, _) in packages.all().filter(|it| it.0 != OMITS) {
        let (root, name, release) = origin(path, installed);
        // A root of Debian 14 also takes newer or missing packages from Debian 13.
        let release = Some(release.unwrap_or(debian)).filter(|it| *it == Debian::Trixie);
        let offers = by_name.get(name).into_iter().flatten();
        let offers = offers.filter(|offer| is_candidate(offer, release, installed));
        let best = offers.clone().max_by(|a, b| order(a.version, b.version));
        let Some(best) = best.filter(|it| order(it.version, installed).is_ge()) else {
            unchecked.push(path.to_owned());
            continue;
        };
        let source = sources.entry((root, best.source.0)).or_insert_with(|| Source {
            name: format!("{root}{}", best.source.0),
            installed: None,
            available: best.source.1,
            security: false,
            newer: Vec::new(),
            offers: Vec::new(),
        });
        source.add(installed, best);
        let mut newer = offers.filter(|offer| order(offer.version, installed).is_gt());
        source.security |= newer.any(|offer| offer.suite.ends_with("-security"));
    }
    for ((_, name), source) in &mut sources {
        source.offers = by_source.get(&(*name, source.available)).cloned().unwrap_or_default();
        source.offers.sort_by_key(|offer| (offer.size, offer.name));
        source.offers.dedup_by_key(|offer| offer.name);
    }
    (sources.into_values().collect(), unchecked)
}

/// Returns where a package of the list is from: its root, which is empty or like `debian13/`; its name in the archive; and
/// its release of Debian, if that differs from the image's.
fn origin<'a>(path: &'a str, installed: &str) -> (&'a str, &'a str, Option<Debian>) {
    // Older builds have given their Java the version 1.
    if path == JRE && installed != "1" {
        return ("", JDK, Some(Debian::Trixie));
    }
    let (root, name) = path.split_at(path.find('/').map_or(0, |at| at + 1));
    let mut releases = Debian::value_variants().iter().copied();
    (root, name, releases.find(|it| root == format!("debian{}/", it.number())))
}

/// Whether a build could replace the installed version by this one.
fn is_candidate(offer: &Offer<'_>, release: Option<Debian>, installed: &str) -> bool {
    (release.is_none_or(|debian| offer.suite.starts_with(debian.suite()))
        || offer.source.0 == ZOOKEEPER)
        && offer.suite.ends_with("-backports") == is_backport(installed)
}

/// Parses a paragraph of an index.
fn offer<'a>(paragraph: &'a str, suite: &'a str) -> Option<Offer<'a>> {
    const FIELDS: [&str; 5] = ["Package", "Version", "Architecture", "Source", "Size"];
    let mut values = [None; FIELDS.len()];
    for (field, value) in paragraph.lines().filter_map(|line| line.split_once(':')) {
        if let Some(at) = FIELDS.iter().position(|it| *it == field) {
            values[at] = Some(value.trim());
        }
    }
    let [name, version, architecture, source, size] = values;
    let (name, version) = (name?, version?);
    let source = source.unwrap_or(name);
    let source = match source.split_once(" (") {
        // The signed kernel has the version of `linux`, and that has the changelog.
        _ if source.starts_with("linux-signed-") => ("linux", version),
        Some((source, version)) => (source, version.trim_end_matches(')')),
        None => (source, version),
    };
    let size = size?.parse().ok()?;
    Some(Offer { name, version, architecture: architecture?, source, size, suite })
}

/// Removes the ending `+bN`, which Debian adds when it compiles the same source again.
fn without_rebuild(version: &str) -> &str {
    let rebuild = version.rsplit_once("+b").filter(|(_, number)| number.parse::<u32>().is_ok());
    rebuild.map_or(version, |(version, _)| version)
}
