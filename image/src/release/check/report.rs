//! The result of `trilith release check`. Its JSON is output that scripts rely on.

use serde::Serialize;
use trilith_lifecycle::packages::Packages;
use trilith_lifecycle::update::fixes::Fixes;
use trilith_node::diagnosis::table;
use trilith_types::version::Version;

use super::changelog::Changelog;
use super::known::{self, Known};
use super::sources::{Newer, Source};

/// The most CVE names in a line of the table. An update of the kernel has hundreds.
const SHOWN: usize = 3;

/// The differences between a release and the archive.
#[derive(Debug, Serialize)]
pub(crate) struct Report {
    release: Version,
    /// The source packages with newer versions, security fixes first.
    updates: Vec<Update>,
    /// The known vulnerabilities of the release that none of the updates mentions.
    unfixed: Vec<Known>,
    /// The packages that the archive does not have, or only in older versions.
    unchecked: Vec<String>,
}

/// A source package with a newer version.
#[derive(Debug, Serialize)]
struct Update {
    source: String,
    /// Whether it is in the security archive, or its changelog mentions a CVE.
    security: bool,
    /// The CVE names in its changelog since the installed version; `None`: they are unknown.
    cves: Option<Vec<String>>,
    packages: Vec<Newer>,
}

impl Report {
    /// Combines source packages with their changelogs.
    pub(super) fn new(
        (release, packages): (Version, &Packages),
        sources: &[(Option<Changelog>, Source<'_>)],
        unchecked: Vec<String>,
    ) -> Self {
        let (mut updates, mut unfixed) = (Vec::new(), known::of_unchecked(packages, &unchecked));
        for (changelog, source) in sources {
            let complete = changelog.as_ref().filter(|it| it.has(source.available));
            let since = complete.zip(source.installed).map(|(it, installed)| it.since(installed));
            let is_pending = |cve| since.as_ref().is_some_and(|names| names.contains(cve));
            let open = known::unfixed(source, changelog.as_ref());
            let open: Vec<_> =
                open.filter(|it| !is_pending(it.cve) && !unfixed.contains(it)).collect();
            unfixed.extend(open);
            let security = source.security || since.as_ref().is_some_and(|it| !it.is_empty());
            if source.is_outdated() && (security || !source.is_minor()) {
                updates.push(Update {
                    source: source.name.clone(),
                    security,
                    cves: since.map(|names| names.into_iter().map(str::to_owned).collect()),
                    packages: source.newer.clone(),
                });
            }
        }
        updates.sort_by_key(|update| !update.security);
        Self { release, updates, unfixed, unchecked }
    }

    /// Whether a build would install newer packages.
    pub(crate) fn is_outdated(&self) -> bool {
        !self.updates.is_empty()
    }

    /// The summary that the cluster keeps.
    pub(crate) fn fixes(&self) -> Fixes {
        let security = self.updates.iter().filter(|it| it.security).map(|it| it.source.clone());
        Fixes {
            release: self.release.clone(),
            checked: jiff::Timestamp::now().as_second().cast_unsigned(),
            updates: self.updates.len(),
            security: security.collect(),
        }
    }

    /// Formats the report for people.
    pub(crate) fn text(&self) -> String {
        let Self { release, updates, unfixed, unchecked } = self;
        let mut lines = Vec::new();
        if !updates.is_empty() {
            let head = ["SOURCE", "INSTALLED", "AVAILABLE", "FIXES"].map(str::to_owned);
            let rows = updates.iter().filter_map(Update::row);
            lines = table::lines(&std::iter::once(head).chain(rows).collect::<Vec<_>>());
        }
        for Known { cve, source, effect, .. } in unfixed {
            lines.push(format!(
                "not fixed: {cve} in {source}: {effect} (see docs/reference/security.md)"
            ));
        }
        if !unchecked.is_empty() {
            lines.push(format!(
                "not checked, because the archive has no such or newer version: {}",
                unchecked.join(", ")
            ));
        }
        let security = updates.iter().filter(|update| update.security).count();
        lines.push(match updates.len() {
            0 if unchecked.is_empty() => format!("{release} has Debian's newest packages"),
            0 => format!("the other packages of {release} are Debian's newest"),
            all => format!("updates since {release}: {all}, with security fixes: {security}"),
        });
        lines.join("\n")
    }
}

impl Update {
    fn row(&self) -> Option<[String; 4]> {
        let Newer { installed, available, .. } = self.packages.first()?.clone();
        let fixes = match (self.cves.as_deref(), self.security) {
            (None | Some([]), true) => "security, without CVE names".to_owned(),
            (None, false) => "unknown".to_owned(),
            (Some([]), false) => "-".to_owned(),
            (Some(names), _) if names.len() <= SHOWN => names.join(", "),
            (Some(names), _) => {
                format!("{} and {} more", names[..SHOWN].join(", "), names.len() - SHOWN)
            }
        };
        Some([self.source.clone(), installed, available, fixes])
    }
}
