//! Changes of running VMs, each with the calls of libvirt that the agent makes for it.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use trilith_node::vms::live::{self, Action, Edit, Hardware};
use trilith_types::names::VmId;
use trilith_types::vms::live::Done;

use super::emulator::{Emulator, Guest, LOOK};
use super::{Answer, Libvirt, NOT_RUNNING, Run};
use crate::node::vms::Guests;
use crate::world::world;

/// The time for which a call waits for the job of a VM (`VIR_JOB_WAIT_TIME`).
const LOCK: Duration = Duration::from_secs(30);

impl Libvirt {
    /// Asks the OS to shut down. One that is booting ignores the request.
    pub(crate) async fn shutdown(self, vm: VmId) -> Answer<()> {
        let emulator = self.emulator(&vm)?;
        emulator.idle().await?;
        emulator.thawed().await?;
        if !emulator.executes() {
            return Err(NOT_RUNNING.to_owned());
        }
        let world = world();
        let range = world.model::<Guests>().shutdown.with(|range| range.clone());
        let end = Instant::now() + world.millis(range);
        emulator.change(|it| it.guest.ends = it.guest.ends.or(it.guest.has_agent().then_some(end)))
    }

    /// Carries out a change, and stores that it is done.
    pub(crate) async fn change(self, vm: VmId, action: Action, done: Done) -> Answer<()> {
        let emulator = self.emulator(&vm)?;
        match action {
            Action::Edit(edits) => {
                let mut error = None;
                for edit in &edits {
                    error = error.or(emulator.edit(edit).await.err());
                }
                emulator.store(Done { error, ..done }).await
            }
            Action::Reset => {
                emulator.store(done).await?;
                emulator.thawed().await?;
                emulator.change(|it| it.guest = Guest::booting())
            }
            Action::Suspend => {
                emulator.store(done).await?;
                emulator.switch(Run::Running, Run::Suspended).await
            }
            Action::Resume => {
                emulator.switch(Run::Suspended, Run::Running).await?;
                emulator.take_guest()?;
                emulator.store(done).await
            }
            Action::Mirror(call, _) => emulator.mirror(call, done).await,
            Action::Wake => Err("the guest is not suspended to RAM".to_owned()),
            Action::Freeze => {
                emulator.store(Done { freeze: None, ..done.clone() }).await?;
                let frozen = emulator.freeze(true).await;
                emulator.store_result(Done { held: frozen.is_err().then_some(false), ..done })?;
                frozen.map(drop)
            }
            Action::Thaw => {
                let thawed = emulator.freeze(false).await;
                let held = done.held.map(|held| held && thawed == Ok(true));
                emulator.store_result(Done { frozen: thawed.is_err(), held, ..done })?;
                thawed.map(drop)
            }
        }
    }
}

impl Emulator {
    /// Waits until the VM does not move.
    async fn idle(&self) -> Answer<()> {
        let end = Instant::now() + LOCK;
        while self.with(|it| it.job.is_some())? {
            if Instant::now() >= end {
                return Err("cannot acquire state change lock".to_owned());
            }
            sleep(LOOK).await;
        }
        Ok(())
    }

    pub(super) async fn store(&self, done: Done) -> Answer<()> {
        self.idle().await?;
        self.with(|it| it.done = done)
    }

    /// Like [`Self::store`], but does nothing while the VM moves.
    fn store_result(&self, done: Done) -> Answer<()> {
        self.with(|it| {
            if it.job.is_none() {
                it.done = done;
            }
        })
    }

    /// Stops or continues the CPUs.
    pub(super) async fn switch(&self, from: Run, to: Run) -> Answer<()> {
        self.idle().await?;
        self.thawed().await?;
        self.change(|it| {
            if it.run == from {
                it.run = to;
            }
        })
    }

    /// Has the guest agent freeze or thaw the file systems, and returns whether they were frozen before.
    async fn freeze(&self, is_frozen: bool) -> Answer<bool> {
        sleep(world().millis(10..=1_500)).await;
        if !(self.executes() && self.with(|it| it.guest.has_agent())?) {
            return Err("Guest agent is not responding".to_owned());
        }
        self.with(|it| std::mem::replace(&mut it.guest.is_frozen, is_frozen))
    }

    async fn edit(&self, edit: &Edit) -> Answer<()> {
        self.idle().await?;
        self.thawed().await?;
        let before = self.with(|it| it.hardware.clone())?;
        self.with(|it| apply(&mut it.hardware, edit))?;
        let opened = self.open_disks().await;
        self.with(|it| {
            if opened.is_err() {
                it.hardware = before;
            }
            (it.summary.memory, it.summary.cpus) = (it.hardware.memory, it.hardware.cpus);
        })?;
        self.plug_cards().and(opened)
    }
}

fn apply(hardware: &mut Hardware, edit: &Edit) {
    match edit {
        Edit::Attach(xml) => {
            let Hardware { disks, cards, interfaces, .. } = device(xml);
            hardware.disks.extend(disks);
            hardware.cards.extend(cards);
            hardware.interfaces.extend(interfaces);
            hardware.memory += dimm(xml).unwrap_or_default();
        }
        Edit::Detach { mark, definition: _ } => {
            hardware.disks.remove(mark);
            hardware.cards.remove(mark);
            hardware.interfaces.remove(mark);
        }
        Edit::Cpus(number) => hardware.cpus = usize::from(*number),
        Edit::Quota(quota) => hardware.quota = *quota,
        Edit::Medium(xml) => hardware.media.extend(device(xml).media),
        Edit::Link(xml) => hardware.interfaces.extend(device(xml).interfaces),
        // No observation shows the size or the limits of a disk.
        Edit::Disk { .. } => {}
    }
}

/// The hardware of a VM that has only this device.
fn device(xml: &str) -> Hardware {
    let vm = format!("<domain><memory>0</memory><vcpu>1</vcpu><devices>{xml}</devices></domain>");
    live::read(&vm).map_or_default(|(_, hardware)| hardware)
}

/// The bytes of a memory module; `None`: it is another device.
fn dimm(xml: &str) -> Option<u64> {
    let (size, _) = xml.split_once("<size unit='MiB'>")?.1.split_once('<')?;
    size.parse::<u64>().ok().map(|size| size << 20)
}
