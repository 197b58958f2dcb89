//! The releases of Debian that an image can be built from, and the packages that a build treats specially.

/// The source package of which each image gets the newest version in both releases, because Debian 13 leaves its vulnerabilities open.
pub const ZOOKEEPER: &str = "zookeeper";

/// The package from which the Java of the nodes is made.
pub const JDK: &str = "openjdk-21-jdk-headless";
/// The package with the Java of ZooKeeper. It has the version of the [`JDK`] from which it is made.
pub const JRE: &str = "trilith-jre";
/// The empty package that provides those that are left out.
pub const OMITS: &str = "trilith-omits";

/// A release of Debian.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Debian {
    /// The stable release.
    #[default]
    #[value(name = "13")]
    Trixie,
    /// The next release, which has no security support from Debian yet.
    #[value(name = "14")]
    Forky,
}

impl Debian {
    /// The number of the release.
    pub fn number(self) -> u8 {
        match self {
            Self::Trixie => 13,
            Self::Forky => 14,
        }
    }

    /// The name of the release in Debian's archive.
    pub const fn suite(self) -> &'static str {
        match self {
            Self::Trixie => "trixie",
            Self::Forky => "forky",
        }
    }

    /// The release whose Ceph the image contains as well.
    #[must_use]
    pub fn other(self) -> Self {
        match self {
            Self::Trixie => Self::Forky,
            Self::Forky => Self::Trixie,
        }
    }

    /// The major version of Ceph in this release, as far as Trilith is made for it.
    pub fn ceph(self) -> u8 {
        match self {
            Self::Trixie => 18,
            Self::Forky => 20,
        }
    }

    /// Returns apt's preferences (`apt_preferences(5)`). Debian 13 takes nothing but [`ZOOKEEPER`] from Debian 14.
    pub fn preferences(self) -> String {
        let pin = |packages: &str, priority: i16| {
            let suite = Self::Forky.suite();
            format!("Package: {packages}\nPin: release n={suite}*\nPin-Priority: {priority}\n\n")
        };
        match self {
            Self::Trixie => pin(&format!("src:{ZOOKEEPER}"), 500) + &pin("*", -1),
            Self::Forky => String::new(),
        }
    }

    /// The beginning of the names of cached results, so that those of each release are kept.
    pub fn prefix(self) -> String {
        if self == Self::default() { String::new() } else { format!("{}-", self.number()) }
    }

    /// The path below `overlays/` of a file that only this release uses. It need not exist.
    pub fn own(self, name: &str) -> String {
        format!("debian{}/{name}", self.number())
    }
}
