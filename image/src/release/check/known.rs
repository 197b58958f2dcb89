//! Vulnerabilities that matter for a cluster, and that Debian may never fix. `docs/reference/security.md` describes them.

use serde::Serialize;
use trilith_lifecycle::packages::{Packages, compare};

use super::changelog::Changelog;
use super::sources::Source;

/// A vulnerability of a source package.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(super) struct Known {
    pub(super) cve: &'static str,
    pub(super) source: &'static str,
    pub(super) effect: &'static str,
    /// A package of that source in each image.
    #[serde(skip)]
    package: &'static str,
    /// The affected upstream versions: from the first, until before the second.
    #[serde(skip)]
    affected: &'static [(&'static str, &'static str)],
}

/// Ceph has fixed both in 19.2.6 and 20.2.4. Its version 18 had reached its end of life by then.
const CEPH: &[(&str, &str)] = &[("0", "19.2.6"), ("20", "20.2.4")];

/// ZooKeeper's advisories name these versions with the fixes.
const ZOOKEEPER_3_9_6: &[(&str, &str)] = &[("0", "3.9.6")];
const ZOOKEEPER_3_9_7: &[(&str, &str)] = &[("0", "3.9.7")];

const KNOWN: [Known; 6] = [
    Known {
        cve: "CVE-2025-30156",
        source: "ceph",
        effect: "in a cluster that still runs Ceph 18, the holder of any Ceph key can gain more rights",
        package: "ceph-mon",
        affected: CEPH,
    },
    Known {
        cve: "CVE-2026-50152",
        source: "ceph",
        effect: "in a cluster that still runs Ceph 18, a key with read access to the monitors gets their part of the passphrases of encrypted OSDs",
        package: "ceph-mon",
        affected: CEPH,
    },
    Known {
        cve: "CVE-2026-79993",
        source: "zookeeper",
        effect: "a client of ZooKeeper can delete entries despite their access lists",
        package: "zookeeper",
        affected: ZOOKEEPER_3_9_6,
    },
    Known {
        cve: "CVE-2026-100300",
        source: "zookeeper",
        effect: "a write below /zookeeper/quota keeps ZooKeeper from starting again",
        package: "zookeeper",
        affected: ZOOKEEPER_3_9_7,
    },
    Known {
        cve: "CVE-2026-100302",
        source: "zookeeper",
        effect: "one request of a client exhausts the memory of ZooKeeper",
        package: "zookeeper",
        affected: ZOOKEEPER_3_9_7,
    },
    Known {
        cve: "CVE-2026-115448",
        source: "zookeeper",
        effect: "a write below / keeps ZooKeeper from starting again",
        package: "zookeeper",
        affected: ZOOKEEPER_3_9_7,
    },
];

impl Known {
    fn affects(&self, version: &str) -> bool {
        let is_within = |(first, fixed): &(&str, &str)| {
            compare(version, first).is_ge() && compare(version, fixed).is_lt()
        };
        self.affected.iter().any(is_within)
    }
}

/// Whether the installed version may have a known vulnerability, so that its changelog is needed.
pub(super) fn concerns(source: &Source<'_>) -> bool {
    unfixed(source, None).next().is_some()
}

/// The known vulnerabilities of the installed version, except those that Debian has fixed in it.
pub(super) fn unfixed(
    source: &Source<'_>,
    changelog: Option<&Changelog>,
) -> impl Iterator<Item = Known> {
    KNOWN.into_iter().filter(move |known| {
        source.installed.is_some_and(|installed| {
            source.name.rsplit('/').next() == Some(known.source)
                && known.affects(installed)
                && changelog.is_none_or(|it| !it.until(installed).contains(known.cve))
        })
    })
}

/// The known vulnerabilities of packages that the archive does not have. No changelog can show that they are fixed.
pub(super) fn of_unchecked(packages: &Packages, unchecked: &[String]) -> Vec<Known> {
    let has = |known: &Known| {
        let mut named = packages.all().filter(|it| it.0.rsplit('/').next() == Some(known.package));
        named.any(|(path, version, _)| {
            unchecked.iter().any(|it| it == path) && known.affects(version)
        })
    };
    KNOWN.into_iter().filter(has).collect()
}
