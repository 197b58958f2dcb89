//! File names of UKIs, with the boot counter of systemd-boot: `trilith_2.0+2-1.efi` has two tries left and one used
//! (UAPI group, UAPI.1 Boot Loader Specification, "Boot counting"; systemd-boot(7)).

use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_types::version::Version;

/// How often the boot loader tries an activated release before it falls back to another one.
pub const TRIES: u32 = 3;

/// File name extension of UKIs. FAT ignores case.
const ENDING: &str = ".efi";

/// The file name of a UKI.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Name {
    /// The name without counter and extension.
    pub stem: String,
    /// The boot counter; `None`: the release has passed its health check.
    pub tries: Option<Tries>,
}

/// A boot counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tries {
    /// Tries left.
    pub left: u32,
    /// Tries used.
    pub done: u32,
}

impl Name {
    /// The name of a release that has passed its health check.
    pub fn proven(version: &Version) -> Self {
        Self { stem: version.label(), tries: None }
    }

    /// The name of a release that was never booted.
    pub fn fresh(version: &Version) -> Self {
        Self { stem: version.label(), tries: Some(Tries { left: TRIES, done: 0 }) }
    }

    /// The name of a release without tries left.
    pub fn bad(version: &Version) -> Self {
        Self { stem: version.label(), tries: Some(Tries { left: 0, done: TRIES }) }
    }

    /// Parses a file name. Returns `None` if the boot loader ignores such a file.
    pub fn of(file: &str) -> Option<Self> {
        let at = file.len().checked_sub(ENDING.len())?;
        let (stem, ending) = (file.get(..at)?, file.get(at..)?);
        if stem.is_empty() || !ending.eq_ignore_ascii_case(ENDING) {
            return None;
        }
        // Kernel versions contain a `+` as well: a suffix that is not a counter is part of the name.
        let counted = stem.rsplit_once('+').filter(|(name, _)| !name.is_empty());
        let counted = counted.and_then(|(name, counter)| {
            Some(Self { stem: name.to_owned(), tries: Some(Tries::of(counter)?) })
        });
        Some(counted.unwrap_or_else(|| Self { stem: stem.to_owned(), tries: None }))
    }

    /// The same name without a counter: a release gets it once it has passed its health check.
    #[must_use]
    pub fn blessed(&self) -> Self {
        Self { stem: self.stem.clone(), tries: None }
    }

    /// Whether all tries are used up. The boot loader then takes this entry last.
    pub fn is_bad(&self) -> bool {
        self.tries.is_some_and(|tries| tries.left == 0)
    }

    /// The version in the name; `None`: the file is not from a Trilith release.
    pub fn version(&self) -> Option<Version> {
        Version::of_label(&self.stem)
    }
}

impl Tries {
    /// Parses a counter: `3`, `2-1`.
    fn of(text: &str) -> Option<Self> {
        let number = |text: &str| {
            let plain = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
            plain.then(|| text.parse().ok())?
        };
        Some(match text.split_once('-') {
            Some((left, done)) => Self { left: number(left)?, done: number(done)? },
            None => Self { left: number(text)?, done: 0 },
        })
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.stem)?;
        match self.tries {
            None => {}
            Some(Tries { left, done: 0 }) => write!(f, "+{left}")?,
            Some(Tries { left, done }) => write!(f, "+{left}-{done}")?,
        }
        f.write_str(ENDING)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_carry_the_boot_counter() {
        for (file, stem, tries) in [
            ("trilith_1.0-1.efi", "trilith_1.0-1", None),
            ("trilith_1.0-1+3.efi", "trilith_1.0-1", Some((3, 0))),
            ("trilith_1.0-1+2-1.efi", "trilith_1.0-1", Some((2, 1))),
            ("trilith_1+0-3.EFI", "trilith_1", Some((0, 3))),
            ("trilith-6.12+deb13-0ddd.efi", "trilith-6.12+deb13-0ddd", None),
            ("a++3.efi", "a+", Some((3, 0))),
            ("a+.efi", "a+", None),
            ("a+3-.efi", "a+3-", None),
            ("a+-1.efi", "a+-1", None),
            ("+3.efi", "+3", None),
            ("a+99999999999.efi", "a+99999999999", None),
        ] {
            let name = Name::of(file).unwrap();
            let tries = tries.map(|(left, done)| Tries { left, done });
            assert_eq!((name.stem.as_str(), name.tries), (stem, tries), "{file}");
            assert_eq!(name.to_string(), file.replace("EFI", "efi"));
        }
        for other in ["trilith_1.part", ".efi", "efi", "trilith_1.efi.part"] {
            assert_eq!(Name::of(other), None, "{other}");
        }
        let version = "1.0-1".parse().unwrap();
        assert_eq!(Name::fresh(&version).to_string(), "trilith_1.0-1+3.efi");
        assert_eq!(Name::bad(&version).to_string(), "trilith_1.0-1+0-3.efi");
        assert_eq!(Name::proven(&version).version(), Some(version));
    }

    #[test]
    fn a_name_without_tries_left_is_bad() {
        let name = |text: &str| Name::of(text).unwrap();
        assert!(name("trilith_2+0-3.efi").is_bad());
        assert!(!name("trilith_2+1-2.efi").is_bad());
        assert!(!name("trilith_2.efi").is_bad());
        assert_eq!(name("trilith_2+1-2.efi").blessed(), name("trilith_2.efi"));
        assert_eq!(name("debian.efi").version(), None);
    }
}
