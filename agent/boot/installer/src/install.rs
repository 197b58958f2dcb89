//! The installation of a node, as a loop: observe → plan → apply → observe again, until the machine reboots.
//! [`trilith_lifecycle::install`] plans the steps; this module runs them.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use nix::unistd;
use trilith_lifecycle::disks::{System, Var};
use trilith_lifecycle::install::{FOLDER, FOLLOWED, Install, Observed, Step};
use trilith_lifecycle::slots::Slot;
use trilith_types::subject::{Plan, Subject as _};

use crate::boot_entries;
use trilith_disks::block::{self, Device, Devices, News};
use trilith_disks::mounted::{Mounted, Way};
use trilith_disks::state::{self, State};
use trilith_disks::{encrypted, erase, esp, exec, raid, repart, slot, table};

mod again; // boots the installed disk from a medium without bundles
pub(crate) mod backoff; // backoff between tries
mod look; // all disks, and their contents
pub(crate) mod request; // the agent's request
mod tell; // progress for agent and journal
mod told; // how often the firmware was told to boot a disk
mod tries; // failed tries, and corrections of the request

pub use again::boot_installed;
use request::Request;
use tell::ProgressReporter;
use tries::Tries;

/// Partition definitions for an installed disk: `overlays/install`, as the image has them.
const DEFINITIONS: &str = "/usr/lib/trilith/install";

/// The longest delay of the reboot for an operator who follows the installation. The command may have been ended.
const LAST_REPORT: Duration = Duration::from_secs(30);

/// Installs the node, with as many tries as that takes. The machine reboots at the end, so this returns only with
/// an error, or if the request is withdrawn.
///
/// # Errors
/// The kernel's device events cannot be followed. Other errors are reported, and the installation is tried again.
pub fn run() -> Result<()> {
    let devices = Devices::here();
    let news = News::listen(&devices)?.and(Path::new(FOLDER))?;
    let teller = ProgressReporter::new()?;
    let mut tries = Tries::new();
    while let Some(text) = Request::present() {
        tries.begin(&text);
        match pass(&devices, &teller, &news, &mut tries) {
            // systemd ends this process when the machine goes down.
            Ok(Outcome::Rebooting) => unistd::pause(),
            Ok(Outcome::GoneOn) => tries.went_on(),
            Ok(Outcome::Refused) => news.wait()?,
            Err(error) => {
                let (reason, pause) = tries.failed(&error);
                teller.failed(&reason, &text)?;
                rest(&news, &text, pause)?;
            }
        }
    }
    eprintln!("there is no request for an installation");
    Ok(())
}

/// Waits for this time, or until the request no longer has this text. Device events do not end the pause, because most
/// of them come from the failed try.
fn rest(news: &News, request: &str, pause: Duration) -> Result<()> {
    let end = Instant::now() + pause;
    while Instant::now() < end && Request::present().as_deref() == Some(request) {
        news.wait_until(end)?;
    }
    Ok(())
}

/// The result of a pass.
enum Outcome {
    /// All steps are done, and the machine reboots.
    Rebooting,
    /// All steps are done, and the disks must be observed again.
    GoneOn,
    /// Nothing can be installed until something changes.
    Refused,
}

/// Runs one pass.
fn pass(
    devices: &Devices,
    teller: &ProgressReporter,
    news: &News,
    tries: &mut Tries,
) -> Result<Outcome> {
    block::settle()?;
    let request = Request::read(devices)?;
    // A correction may have arrived during the wait for udev.
    tries.begin(&request.text);
    let observed = look::observe(devices, &request)?;
    let Plan { steps, problems } = Install::plan(&request.desired, &observed);
    if !problems.is_empty() {
        teller.refused(&problems, &request.text)?;
        return Ok(Outcome::Refused);
    }
    let steps = tries.completed(steps);
    let work = Work { devices, request: &request, observed: &observed, teller, news };
    carry_out(&steps, |step| work.apply(step))?;
    Ok(if steps.last() == Some(&Step::Reboot) { Outcome::Rebooting } else { Outcome::GoneOn })
}

/// Runs the steps in order, and stops at the first failure of a step that must not fail.
fn carry_out(steps: &[Step], apply: impl Fn(&Step) -> Result<()>) -> Result<()> {
    for step in steps {
        match apply(step).with_context(|| step.to_string()) {
            Err(error) if step.may_fail() => eprintln!("{error:#}; the installation goes on"),
            done => done?,
        }
    }
    Ok(())
}

/// Everything that a step needs.
struct Work<'a> {
    devices: &'a Devices,
    request: &'a Request,
    observed: &'a Observed,
    teller: &'a ProgressReporter,
    news: &'a News,
}

impl Work<'_> {
    fn apply(&self, step: &Step) -> Result<()> {
        // A bundle that has arrived during the pass may name another disk, or no longer have this one in `wipe`.
        ensure!(self.request.is_current(), "the node bundle has changed");
        if let Some((disk, words)) = tell::doing(step) {
            self.teller.doing(&tell::subject(disk, self.observed), words)?;
        }
        let network_first = self.request.desired.network_first;
        match step {
            Step::Erase(disk) => erase::all(&self.disk(disk)?),
            Step::Partition(disk) => self.partition(&self.disk(disk)?),
            Step::EmptySlot(disk, slot) => {
                table::empty(&self.disk(disk)?, *slot)?;
                block::settle()
            }
            Step::CopySlot(disk, slot) => self.copy(disk, self.parts(disk, *slot)?),
            Step::VerifySlot(disk, slot) => self.verify(disk, self.parts(disk, *slot)?),
            Step::NameSlot(disk, slot) => {
                table::name(&self.disk(disk)?, *slot, &self.request.desired.release)?;
                block::settle()
            }
            Step::WriteState(disk) => {
                let var = self.device(disk, self.system(disk)?.layout.var.number)?;
                let Request { bundle, text, desired, .. } = self.request;
                let state = State { bundle, text: Some(text), prepared: &desired.medium };

                raid::with(&self.system(disk)?.layout.var, &var, |var| {
                    // One half of a mirror may look empty while the other has data.
                    let is_empty = state::read(var, bundle).0 == Var::Empty;
                    encrypted::prepare(&self.esp(disk)?, var, bundle, is_empty)?;
                    state::write(var, &state)
                })
            }
            Step::WriteKernel(disk) => self.write_kernel(disk),
            Step::Remember(disk) => {
                let esp = Mounted::esp(&self.esp(disk)?, Way::Write)?;
                let Request { bundle, desired, .. } = self.request;
                esp::remember(esp.path(), &desired.medium, bundle.edition)?;
                esp.close()
            }
            Step::BootEntries(disk) => boot_entries::ensure(disk, self.uuid(disk)?, network_first),
            Step::Count(disk) => self.count(disk),
            Step::BootNext(disk) => boot_entries::next(disk, self.uuid(disk)?, network_first),
            Step::Reboot => self.reboot(),
        }
    }

    /// Reboots once the operator has read the last report: otherwise a reboot looks like a broken connection.
    fn reboot(&self) -> Result<()> {
        let (followed, end) = (Path::new(FOLDER).join(FOLLOWED), Instant::now() + LAST_REPORT);
        while followed.exists() && Instant::now() < end {
            self.news.wait_until(end)?;
        }
        exec::run("systemctl", &["reboot"])
    }

    fn partition(&self, disk: &Device) -> Result<()> {
        let cluster = &self.request.bundle.secrets.ceph.fsid;
        match self.request.desired.var_size() {
            Some(var) => repart::divide_with_osd(disk, DEFINITIONS, var, cluster),
            None => repart::divide(disk, DEFINITIONS),
        }
    }

    fn disk(&self, name: &str) -> Result<Device> {
        self.devices.named(name)
    }

    fn system(&self, disk: &str) -> Result<&System> {
        let system = self.observed.disks.get(disk).and_then(|disk| disk.system.as_ref());
        system.with_context(|| format!("{disk} has no partitions of an installation"))
    }

    /// The device of a partition.
    fn device(&self, disk: &str, number: u32) -> Result<String> {
        let device = self.disk(disk)?.partition(number);
        let device =
            device.with_context(|| format!("partition {number} of {disk} is not there"))?;
        Ok(device.display().to_string())
    }

    fn esp(&self, disk: &str) -> Result<String> {
        self.device(disk, self.system(disk)?.layout.esp.number)
    }

    /// The UUID of the ESP.
    fn uuid(&self, disk: &str) -> Result<&str> {
        Ok(&self.system(disk)?.layout.esp.uuid)
    }

    /// Counts one more request to the firmware to boot the disk.
    fn count(&self, disk: &str) -> Result<()> {
        let var = self.device(disk, self.system(disk)?.layout.var.number)?;
        told::count(&self.esp(disk)?, &var)
    }

    /// The devices of a slot: root and hash tree.
    fn parts(&self, disk: &str, slot: Slot) -> Result<[String; 2]> {
        let Some((root, tree)) = self.system(disk)?.layout.slots.get(slot.0) else {
            bail!("{disk} has no {slot}")
        };
        Ok([self.device(disk, root.number)?, self.device(disk, tree.number)?])
    }

    fn copy(&self, disk: &str, [root, tree]: [String; 2]) -> Result<()> {
        let subject = tell::subject(disk, self.observed);
        let pairs = [(&self.request.root, &root), (&self.request.tree, &tree)];
        slot::copy(&pairs, |percent| {
            self.teller.doing(&subject, &format!("copying the release: {percent} %"))
        })
    }

    fn verify(&self, disk: &str, [root, tree]: [String; 2]) -> Result<()> {
        let verified = slot::verify(&root, &tree, &self.request.hash);
        verified.with_context(|| format!("the data written to {disk} does not match the release"))
    }

    /// Writes boot loader and kernel to the ESP. Removes kernels whose root was overwritten, or that would boot
    /// instead.
    fn write_kernel(&self, disk: &str) -> Result<()> {
        let release = Mounted::esp(&self.request.esp, Way::Read)?;
        let esp = Mounted::esp(&self.esp(disk)?, Way::Write)?;
        esp::place(esp.path(), release.path())?;
        let layout = table::layout(&self.disk(disk)?)?;
        let layout =
            layout.with_context(|| format!("{disk} has no partitions of an installation"))?;
        esp::retire(esp.path(), &layout.may_start(&self.request.desired.release))?;
        esp.close()?;
        release.close()
    }
}

#[cfg(test)]
mod tests;
