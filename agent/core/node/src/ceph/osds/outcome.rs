//! The result of the request for a disk, as `trilith-osd` writes it: one fact on each line, such as `osd 3`.

use std::collections::BTreeSet;
use std::fmt;

/// The result of a request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The numbers of the OSDs that are ready to start.
    pub osds: BTreeSet<u32>,
    /// Their UUIDs.
    pub uuids: BTreeSet<String>,
    /// The kernel's names of the disks with their metadata.
    pub db: BTreeSet<String>,
    /// Those of them that are encrypted.
    pub encrypted: BTreeSet<u32>,
    /// Whether a new OSD waits for space for its metadata.
    pub waits: bool,
    /// Why the disk, or a part of it, has no OSD.
    pub foreign: Option<String>,
}

impl Outcome {
    /// Reads the lines, and skips unknown ones.
    pub fn parse(text: &str) -> Self {
        let values =
            |key: &'static str| text.lines().filter_map(move |line| line.strip_prefix(key));
        let numbers = |key| values(key).filter_map(|number| number.parse().ok()).collect();
        Self {
            osds: numbers("osd "),
            uuids: values("uuid ").map(Into::into).collect(),
            db: values("db ").map(Into::into).collect(),
            encrypted: numbers("encrypted "),
            waits: values("waits").next().is_some(),
            foreign: values("foreign ").next().map(Into::into),
        }
    }

    /// The result in one line for people.
    pub(super) fn summary(&self) -> String {
        let parts = [
            (!self.osds.is_empty()).then(|| format!("osd {}", listed(&self.osds))),
            (!self.encrypted.is_empty()).then(|| "encrypted".into()),
            self.foreign.as_ref().map(|reason| format!("foreign {reason}")),
        ];
        listed(parts.into_iter().flatten())
    }
}

/// The items, separated by commas.
pub(super) fn listed(items: impl IntoIterator<Item = impl ToString>) -> String {
    items.into_iter().map(|it| it.to_string()).collect::<Vec<_>>().join(", ")
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { osds, uuids, db, encrypted, waits, foreign } = self;
        osds.iter().try_for_each(|it| writeln!(f, "osd {it}"))?;
        uuids.iter().try_for_each(|it| writeln!(f, "uuid {it}"))?;
        db.iter().try_for_each(|it| writeln!(f, "db {it}"))?;
        encrypted.iter().try_for_each(|it| writeln!(f, "encrypted {it}"))?;
        foreign.iter().try_for_each(|it| writeln!(f, "foreign {it}"))?;
        f.write_str(if *waits { "waits\n" } else { "" })
    }
}
