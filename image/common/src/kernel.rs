//! The kernels that an image can have.

use anyhow::{Result, ensure};
use trilith_types::architecture::Architecture;

use crate::debian::Debian;
use crate::sources::RELEASE;

/// The archive that the kernel and its firmware come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Kernel {
    /// The kernel of Debian's release.
    Stable,
    /// The newest kernel and firmware of Debian 13's backports, for newer hardware.
    Backports,
}

impl Kernel {
    /// Checks that this kernel exists for the other options of the build.
    ///
    /// # Errors
    /// It does not.
    pub fn check(self, debian: Debian, point_release: bool) -> Result<()> {
        ensure!(
            self == Self::Stable || debian == Debian::Trixie,
            "Debian {} has no backports, and its own kernel is at least as new: leave out --kernel",
            debian.number()
        );
        ensure!(
            self == Self::Stable || !point_release,
            "backports have no point releases: leave out --point-release or --kernel"
        );
        Ok(())
    }

    /// Returns apt's preferences (`apt_preferences(5)`), which select kernel and firmware. Debian's backports have a low
    /// priority by default, so all other packages stay those of the release.
    pub fn preferences(self, architecture: Architecture) -> String {
        match self {
            Self::Stable => String::new(),
            Self::Backports => format!(
                "Package: src:linux src:linux-signed-{architecture} src:linux-base src:firmware-nonfree\n\
                 Pin: release n={RELEASE}-backports\nPin-Priority: 990\n"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backports_exist_only_for_the_current_debian_13() {
        assert!(Kernel::Backports.check(Debian::Trixie, false).is_ok());
        assert!(Kernel::Backports.check(Debian::Trixie, true).is_err());
        assert!(Kernel::Backports.check(Debian::Forky, false).is_err());
        assert!(Kernel::Stable.check(Debian::Forky, true).is_ok());
    }

    #[test]
    fn only_backports_change_the_preferences() {
        assert_eq!(Kernel::Stable.preferences(Architecture::Amd64), "");
        let text = Kernel::Backports.preferences(Architecture::Arm64);
        assert!(text.contains(" src:linux-signed-arm64 "), "{text}");
        assert!(text.contains("\nPin: release n=trixie-backports\n"), "{text}");
    }
}
