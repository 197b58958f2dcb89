//! Plans images and volumes. Images have no trash and never change, so all files share them and none deletes them.

use trilith_cluster::records::format::FORMAT;
use trilith_cluster::vms::Image;
use trilith_cluster::vms::api::Fault;
use trilith_cluster::vms::api::check::no_image;
use trilith_cluster::vms::file::{ImageEntry, VolumeEntry};
use trilith_cluster::vms::volume::{CreateVolume, VolumeState, VolumeView, wrong_size};
use trilith_types::names::{ByteSize, Sha256, VolumeName};
use trilith_types::vms::volumes::POOL;

use super::{Planner, Request};

impl Planner<'_> {
    pub(super) fn add_images(&mut self) {
        for (name, (at, (entry, source))) in &self.wanted.images {
            if let Some(old) = self.state.images.get(name) {
                self.compare_image(at, old, entry, source);
                continue;
            }
            self.step(name.as_str(), Request::AddImage(entry.clone(), source.clone())).probed(at);
            // The size and the digest are known only after the upload.
            let Ok(sha256) = Sha256::try_from("0".repeat(64)) else { continue };
            let (name, creator) = (name.clone(), String::new());
            let image =
                Image { format: FORMAT, name, size: 0, sha256, created: 0, creator, source: None };
            self.images.insert(image.name.clone(), image);
        }
    }

    fn compare_image(&mut self, at: &str, old: &Image, entry: &ImageEntry, source: &str) {
        let advice = format!("choose another name, or accept it with `content: {}`", old.sha256);
        match (&entry.content, &old.source) {
            (Some(content), _) if *content != old.sha256 => {
                let reason = format!("the image of this name has another digest: {advice}");
                self.refuse(&format!("{at}/content"), reason);
            }
            (None, Some(was)) if was.as_str() != source => {
                let reason = format!("the image of this name has another source: {advice}");
                self.refuse(&format!("{at}/from"), reason);
            }
            (None, None) => {
                self.plan.notes.push(format!("image {} has an unknown source: {advice}", old.name));
            }
            _ => {}
        }
    }

    pub(super) fn volumes(&mut self) {
        for (name, (at, entry)) in &self.wanted.volumes {
            let least = match self.state.volumes.get(name) {
                Some(old) => self.change_volume(at, old, entry),
                None => self.add_volume(at, name, entry),
            };
            let fault = wrong_size(entry.size, least);
            self.plan.faults.extend(fault.map(|it| Fault { pointer: format!("{at}/size"), ..it }));
        }
    }

    /// Returns the least size of the volume.
    fn add_volume(&mut self, at: &str, name: &VolumeName, entry: &VolumeEntry) -> u64 {
        let VolumeEntry { size, pool, image } = entry.clone();
        let file = Some(self.wanted.name.clone());
        let request =
            CreateVolume { name: name.clone(), size: Some(size), pool, from: None, image, file };
        let probe = Request::AddVolume(CreateVolume { image: None, ..request.clone() });
        self.step(name.as_str(), Request::AddVolume(request)).probe = Some((at.to_owned(), probe));
        let Some(image) = &entry.image else { return 0 };
        if !self.images.contains_key(image) {
            self.refuse(&format!("{at}/image"), no_image(image));
        }
        self.images.get(image).map_or(0, |it| it.size)
    }

    /// Returns the least size of the volume.
    fn change_volume(&mut self, at: &str, old: &VolumeView, entry: &VolumeEntry) -> u64 {
        let (name, first) = (old.name.as_str(), self.plan.steps.len());
        match old.state {
            VolumeState::Ready => {}
            VolumeState::Trash => self.step(name, Request::RestoreVolume).probed(at),
            state @ (VolumeState::Incomplete | VolumeState::Deleting) => {
                let reason = format!(
                    "the volume is {state}: wait, or run `trilith volume delete --purge {name}`"
                );
                self.refuse(at, reason);
            }
        }
        if entry.pool.as_deref().unwrap_or(POOL) != old.pool {
            let reason = format!("a volume stays in its pool; write `pool: {}`", old.pool);
            self.refuse(&format!("{at}/pool"), reason);
        }
        if entry.size > old.size {
            let [was, now] = [old.size, entry.size].map(ByteSize::of);
            let step = self.step(name, Request::ResizeVolume(entry.size));
            step.details.push(format!("size: {was} -> {now}"));
        }
        self.guard(at, old.file.as_ref(), first);
        old.size
    }

    pub(super) fn prune_volumes(&mut self) {
        for (name, old) in &self.state.volumes {
            let is_left =
                old.state == VolumeState::Ready && !self.wanted.volumes.contains_key(name);
            let user = self.users.get(name).map(|vm| format!("the VM {vm}"));
            if is_left && self.owns(old.file.as_ref()) && self.prunes("volume", name.as_str(), user)
            {
                self.step(name.as_str(), Request::TrashVolume);
            }
        }
    }
}
