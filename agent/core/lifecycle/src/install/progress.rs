//! The reports of the installer in [`super::STATE`], as the agent and `trilith apply` read them.

use trilith_config::edition::fingerprint;
use trilith_types::status::NodeStatus;

use super::REFUSED;

/// The beginning of the report of a step. The disk follows.
pub const INSTALLING: &str = "installing on ";
/// The beginning of the report of a failed try. The reason follows.
pub const FAILED: &str = "not installed yet: ";
/// The step after the last one that the disk needs to boot.
pub const ENTRIES: &str = "creating boot entries";
/// The last step.
pub const INSTALLED: &str = "installed; the machine boots from it now";

/// The kind of a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The installer refuses the request.
    Refusal,
    /// A try has failed, and another one follows.
    Failure,
    /// The installation continues, or is complete.
    Progress,
}

impl Kind {
    /// Parses the beginning of a report.
    pub fn of(report: &str) -> Self {
        if report.starts_with(REFUSED) {
            Self::Refusal
        } else if report.starts_with(FAILED) {
            Self::Failure
        } else {
            Self::Progress
        }
    }
}

/// The last line of a refusal or a failure, which names its request.
pub fn mark(request: &str) -> String {
    format!("  request {}\n", fingerprint(request))
}

/// The report without its [`mark`]. `None`: it is the refusal or the failure of an earlier request.
pub fn current<'a>(report: &'a str, request: &str) -> Option<&'a str> {
    match Kind::of(report) {
        Kind::Refusal | Kind::Failure => report.strip_suffix(&mark(request)),
        Kind::Progress => Some(report),
    }
}

/// Whether a report shows that the installation is complete.
pub fn is_complete(report: &str) -> bool {
    report.starts_with(INSTALLING) && [ENTRIES, INSTALLED].iter().any(|it| report.ends_with(it))
}

/// Whether a new server accepts a node bundle: it has none, or its installation is not complete.
pub fn accepts_bundle(status: &NodeStatus) -> bool {
    status.bundle.source.is_none() || is_pending(status.installation.as_deref())
}

fn is_pending(report: Option<&str>) -> bool {
    report.is_some_and(|report| !is_complete(report))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_refusal_of_an_earlier_request_is_not_shown() {
        let refusal = format!("{REFUSED}  sda: used\n");
        let report = format!("{refusal}{}", mark("first"));
        assert_eq!(current(&report, "first"), Some(refusal.as_str()));
        assert_eq!(current(&report, "second"), None);
        let failure = format!("{FAILED}sda is in use\n{}", mark("first"));
        assert_eq!(current(&failure, "first"), Some("not installed yet: sda is in use\n"));
        assert_eq!(current(&failure, "second"), None);
        assert_eq!(current("installing on sda", "second"), Some("installing on sda"));
    }

    #[test]
    fn a_bundle_can_be_corrected_until_the_installation_is_complete() {
        for report in ["the installation is starting", REFUSED, "not installed yet: no disk"] {
            assert!(is_pending(Some(report)), "{report}");
        }
        assert!(is_pending(Some("installing on sda (1 TB): dividing it into partitions")));
        assert!(!is_pending(Some("installing on sda (1 TB): creating boot entries")));
        assert!(!is_pending(None));
    }

    /// Servers with an older image send these texts too.
    #[test]
    fn only_the_last_steps_show_a_complete_installation() {
        for (report, expected) in [
            ("", false),
            ("installing on sda (1 TB): writing loader and kernel", false),
            ("not installed yet: creating boot entries", false),
            ("installing on sda (1 TB): creating boot entries", true),
            ("installing on sda (1 TB): installed; the machine boots from it now", true),
        ] {
            assert_eq!(is_complete(report), expected, "{report}");
        }
    }
}
