//! Carries out the steps for a mirror.

use std::path::Path;

use anyhow::{Context as _, Result};
use trilith_disks::block::{self, Device, Devices};
use trilith_disks::efi::Variables;
use trilith_disks::table::{self, areas};
use trilith_disks::{booted, erase, esp, exec, raid, slot, state, trial};
use trilith_lifecycle::boot::{self, Boot};
use trilith_lifecycle::mirror::{Observed, State, Step, USED_UP, sole_mark};
use trilith_lifecycle::slots::{Layout, Part, Release, Slot};
use trilith_types::yaml;

use super::{report, root};
use crate::boot_entries;
use crate::install::request::device;

/// A disk with the partitions of the mirror.
struct Half<'a> {
    disk: Device,
    layout: &'a Layout,
}

/// Carries out a step.
pub(super) fn apply(devices: &Devices, observed: &Observed, step: &Step) -> Result<()> {
    let half = |name: &str| {
        let layout = observed.disks.get(name).and_then(|disk| disk.layout.as_ref());
        let layout = layout.with_context(|| format!("the partitions of {name} cannot be read"))?;
        anyhow::Ok(Half { disk: devices.named(name)?, layout })
    };
    match step {
        Step::Promote(disk) => {
            let boot = Boot { disk: disk.clone(), ..booted::record()? };
            state::put(&Path::new(boot::FOLDER).join(boot::FILE), &yaml::to_string(&boot)?)
        }
        Step::ReadFrom(slots) => {
            let slots = slots.iter().map(|(disk, slot)| half(disk)?.slot(*slot));
            root::read_from(&slots.collect::<Result<Vec<_>>>()?)
        }
        Step::UseUp(names) => {
            let lines: Vec<&str> = names.iter().map(String::as_str).collect();
            state::put(Path::new(USED_UP), &lines.join("\n"))
        }
        Step::MarkSole(disk) => {
            mark_sole(observed, disk.as_deref());
            Ok(())
        }
        Step::Detach => raid::detach(),
        Step::Partition(disk) => partition(&half(&observed.primary)?.disk, &devices.named(disk)?),
        Step::Join(disk) => half(disk).and_then(|it| raid::add(&it.device(&it.layout.var)?)),
        Step::CopyRelease(disk, slot) => {
            copy_release(observed, &half(&observed.primary)?, &half(disk)?, *slot)
        }
        Step::CopyEsp(disk) => {
            let to = half(disk).and_then(|it| it.device(&it.layout.esp))?;
            trial::with_esp(|from| esp::mirror(from, &to, &observed.running))
        }
        Step::BootEntries(second) => {
            let esp = |disk: &String| boot_entries::esp(disk, &half(disk)?.layout.esp.uuid);
            let (first, second) = (esp(&observed.primary)?, second.as_ref().map(esp).transpose()?);
            // Firmware without entries finds the boot loader at its default path.
            if let Err(error) = boot_entries::ensure_both(first, second) {
                eprintln!("{error:#}");
            }
            Ok(())
        }
    }
}

impl Half<'_> {
    fn device(&self, part: &Part) -> Result<String> {
        device(&self.disk, part.number)
    }

    /// The devices of a slot: root and hash tree.
    fn slot(&self, slot: Slot) -> Result<[String; 2]> {
        let (root, tree) = &self.layout.slots[slot.0];
        Ok([self.device(root)?, self.device(tree)?])
    }
}

/// Firmware that stores no variables must not stop the repair of the mirror, so a failure is only logged.
fn mark_sole(observed: &Observed, disk: Option<&str>) {
    let layout = disk.and_then(|name| observed.disks.get(name)?.layout.as_ref());
    if disk.is_some() && layout.is_none() {
        return;
    }
    let mark = layout.map(|it| sole_mark(&it.var.label, &it.var.uuid));
    if let Err(error) = Variables::here().set_sole_mark(mark.as_deref()) {
        eprintln!("{error:#}");
    }
}

fn partition(primary: &Device, disk: &Device) -> Result<()> {
    erase::all(disk)?;
    block::settle()?;
    areas::copy_system(primary, disk)?;
    block::settle()?;
    // udev has the kernel read the new table, but not if a program has the disk open at that moment.
    exec::run("partx", &["--update", &format!("/dev/{}", disk.name)])?;
    block::settle()
}

fn copy_release(observed: &Observed, from: &Half<'_>, to: &Half<'_>, slot: Slot) -> Result<()> {
    let hash = &observed.running;
    let source = from.layout.slot_running(hash).context("the primary disk lacks the release")?;
    let label = from.layout.slots[source.0].0.label.clone();
    let [root, tree] = to.slot(slot)?;
    table::empty(&to.disk, slot)?;
    slot::copy(&[(&root::ROOT.into(), &root), (&root::TREE.into(), &tree)], |done| {
        report(&State::fine(format!("copying the release to {}: {done} %", to.disk.name)))
    })?;
    slot::verify(&root, &tree, hash)?;
    table::name(&to.disk, slot, &Release { label, data: hash.data(), tree: hash.tree() })
}
