//! Reports the progress of an installation: to the agent, which shows it on the consoles, and to the journal.

use std::cell::RefCell;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use trilith_lifecycle::install::progress::{ENTRIES, FAILED, INSTALLED, INSTALLING, mark};
use trilith_lifecycle::install::{Observed, REFUSED, STATE, Step};
use trilith_types::problem::Problem;

/// Reports each message once.
pub(super) struct ProgressReporter {
    said: RefCell<String>,
}

impl ProgressReporter {
    pub(super) fn new() -> Result<Self> {
        let folder = Path::new(STATE).parent().context("no folder")?;
        fs::create_dir_all(folder).with_context(|| format!("cannot make {}", folder.display()))?;
        Ok(Self { said: RefCell::default() })
    }

    /// Reports the present step.
    pub(super) fn doing(&self, subject: &str, words: &str) -> Result<()> {
        self.say(&format!("{INSTALLING}{subject}: {words}\n"))
    }

    /// Reports why nothing is installed for the request with this text.
    pub(super) fn refused(&self, problems: &[Problem], request: &str) -> Result<()> {
        let lines = problems.iter().map(|problem| format!("  {problem}\n"));
        self.say(&format!("{REFUSED}{}{}", lines.collect::<String>(), mark(request)))
    }

    /// Reports a failed try for the request with this text.
    pub(super) fn failed(&self, reason: &str, request: &str) -> Result<()> {
        self.say(&format!("{FAILED}{reason}\n{}", mark(request)))
    }

    fn say(&self, text: &str) -> Result<()> {
        if *self.said.borrow() == text {
            return Ok(());
        }
        text.clone_into(&mut self.said.borrow_mut());
        eprint!("{text}");
        let beside = format!("{STATE}.new");
        let put = fs::write(&beside, text).and_then(|()| fs::rename(&beside, STATE));
        put.with_context(|| format!("cannot write {STATE}"))
    }
}

/// Describes a disk for people: kernel name, size, model and serial number.
pub(super) fn subject(disk: &str, observed: &Observed) -> String {
    let Some(about) = observed.disks.get(disk) else { return disk.to_owned() };
    format!("{disk} ({})", about.block.describe())
}

/// The disk of a step, and the message for it; `None`: the step has no message.
pub(super) fn doing(step: &Step) -> Option<(&str, &'static str)> {
    match step {
        Step::Erase(disk) => Some((disk, "erasing its installation")),
        Step::Partition(disk) => Some((disk, "dividing it into partitions")),
        Step::CopySlot(disk, _) => Some((disk, "copying the release: 0 %")),
        Step::VerifySlot(disk, _) => Some((disk, "reading the release back")),
        Step::WriteState(disk) => Some((disk, "writing the node's identity")),
        Step::WriteKernel(disk) => Some((disk, "writing loader and kernel")),
        Step::BootEntries(disk) => Some((disk, ENTRIES)),
        Step::BootNext(disk) => Some((disk, INSTALLED)),
        Step::EmptySlot(..)
        | Step::NameSlot(..)
        | Step::Remember(_)
        | Step::Count(_)
        | Step::Reboot => None,
    }
}
