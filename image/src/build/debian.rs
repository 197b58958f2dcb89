//! The releases of Debian that an image can be built from.

/// A release of Debian.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Debian {
    /// The stable release.
    #[default]
    #[value(name = "13", alias = "trixie")]
    Trixie,
    /// The next release, which has no security support from Debian yet.
    #[value(name = "14", alias = "forky")]
    Forky,
}

impl Debian {
    /// The number of the release.
    pub(crate) fn number(self) -> u8 {
        match self {
            Self::Trixie => 13,
            Self::Forky => 14,
        }
    }

    /// The name of the release in Debian's archive.
    pub(crate) const fn suite(self) -> &'static str {
        match self {
            Self::Trixie => "trixie",
            Self::Forky => "forky",
        }
    }

    /// The release whose Ceph and Postgres the image contains as well, for clusters that are upgraded from it.
    pub(crate) fn previous(self) -> Option<Self> {
        match self {
            Self::Trixie => None,
            Self::Forky => Some(Self::Trixie),
        }
    }

    /// The beginning of the names of cached results, so that those of each release are kept.
    pub(crate) fn prefix(self) -> String {
        if self == Self::default() { String::new() } else { format!("{}-", self.number()) }
    }

    /// The path below `overlays/` of a file that only this release uses. It need not exist.
    pub(crate) fn own(self, name: &str) -> String {
        format!("debian{}/{name}", self.number())
    }
}
