//! Copies of disks. A copy gets its content at the switch, and is ready after the next write of its guest.

use trilith_node::vms::mirror::{Call, Job, refused};
use trilith_types::vms::live::Done;

use super::emulator::Emulator;
use super::{Answer, Run, Why};
use crate::ceph;

impl Emulator {
    /// Carries out a step in the move of a disk.
    pub(super) async fn mirror(&self, call: Call, done: Done) -> Answer<()> {
        let to = done.mirror.as_ref().map_or_default(|it| it.to.clone());
        match call {
            Call::Begin(..) if ceph::image(&to).is_none() => {
                self.store(refused(done, "No such file or directory")).await
            }
            Call::Begin(disk, _) => {
                self.store(done).await?;
                self.thawed().await?;
                let is_ready = !self.executes();
                self.with(|it| it.hardware.mirror = Some(Job { disk, is_ready }))
            }
            Call::Switch(disk) => {
                self.store(done).await?;
                self.switch(Run::Running, Run::Suspended).await?;
                self.pivot(disk, to).await
            }
            Call::Abort(_) => self.with(|it| it.hardware.mirror = None),
            Call::Cut => {
                self.end(Why::Destroyed);
                Ok(())
            }
            Call::Note => self.store(done).await,
            Call::Resume => {
                self.switch(Run::Suspended, Run::Running).await?;
                self.take_guest()?;
                self.store(done).await
            }
        }
    }

    async fn pivot(&self, disk: String, to: String) -> Answer<()> {
        let mut disks = self.with(|it| it.hardware.disks.clone())?;
        let from = disks.extract_if(.., |_, name| *name == disk).next();
        let source = from.and_then(|(volume, _)| ceph::image(&volume));
        ceph::set_content(&to, source.ok_or("the disk has no volume")?.content);
        disks.insert(to, disk);
        self.with(|it| (it.hardware.disks, it.hardware.mirror) = (disks, None))?;
        self.open_disks().await
    }
}
