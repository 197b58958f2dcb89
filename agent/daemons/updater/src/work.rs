//! Carries out the steps of an update.

use std::cell::Cell;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use trilith_disks::block::{self, Device};
use trilith_disks::efi::Variables;
use trilith_disks::mounted::Way;
use trilith_disks::{esp, exec, slot, table};
use trilith_lifecycle::release::{Data, Manifest, description, formats};
use trilith_lifecycle::slots::{Layout, Release, Slot};
use trilith_lifecycle::update::{Disk, Observed, Offer, Place as Where, Step};
use trilith_lifecycle::versions;
use trilith_types::names::RootHash;
use trilith_types::version::Version;
use trilith_types::yaml;

use crate::fetch::{Fetch, Neighbours, Old, Place};
use crate::look::{Machine, device};
use crate::memory::{self, FOLDER, Memory};
use crate::metadata::{Releases, Trust};
use crate::peers::Peers;
use crate::run::Session;
use crate::tell::ProgressReporter;
use crate::{Options, clock, firmware};

/// The program that records what the node is part of, for the health check.
const HEALTH_CHECK: &str = "/usr/lib/trilith/trilith-health-check";
/// The downloaded system (UKI), in [`FOLDER`].
const SYSTEM: &str = "uki";
/// The downloaded boot loader, in [`FOLDER`].
const LOADER: &str = "loader";

/// The context of a step.
pub(crate) struct Work<'a> {
    pub(crate) options: &'a Options,
    pub(crate) machine: &'a Machine,
    pub(crate) teller: &'a ProgressReporter,
    pub(crate) observed: &'a Observed,
    pub(crate) session: &'a mut Session,
}

impl Work<'_> {
    pub(crate) async fn apply(&mut self, step: &Step) -> Result<()> {
        self.teller.doing(&step.to_string())?;
        match step {
            Step::Look => self.look().await,
            Step::Retire(_) => {
                let keep = [self.running()?.clone()];
                self.on_esp(|esp| esp::retire(esp, &keep))
            }
            Step::EmptySlot(slot) => {
                Memory::forget(Path::new(FOLDER))?;
                table::empty(&self.device()?, *slot)?;
                block::settle()
            }
            Step::Fetch { slot, .. } => self.fetch(*slot).await,
            Step::VerifySlot(slot) => self.verify(*slot),
            Step::NameSlot(slot) => {
                table::name(&self.device()?, *slot, &Release::of(self.next()?))?;
                block::settle()?;
                // From now on the slot's partition names identify the release. The progress is removed because the
                // system's download uses the same file.
                self.teller.say(|state| state.fetching = None)?;
                Memory::forget(Path::new(FOLDER))
            }
            Step::Stage(version) => self.stage(version).await,
            Step::StageLoader(_) => self.stage_loader().await,
            Step::CopyLoader => self.on_esp(esp::copy_loader),
            Step::PlaceLoader(_) => self.on_esp(|esp| {
                firmware::drop_outdated_keys(esp, &esp::staged_loader(esp))?;
                esp::place_loader(esp)
            }),
            Step::Remember(version) => self.remember(version),
            Step::Activate(version) => {
                let sha256 = self.next()?.uki.sha256.clone();
                self.on_esp(|esp| esp::carry_out(&esp::activate(esp, version, &sha256)?))
            }
            Step::Demote(version) => {
                let root = self.running()?.clone();
                self.on_esp(|esp| esp::carry_out(&esp::demote(esp, version, &root)?))
            }
            Step::Reboot => exec::run("systemctl", &["reboot"]),
        }
    }

    async fn look(&mut self) -> Result<()> {
        let doubt = if self.options.trust_clock { None } else { clock::doubt() };
        let note = doubt
            .as_ref()
            .map(|why| format!("{why}, so expired signatures of the source are accepted"));
        let warning = self.disk()?.esp.loaders.warning();
        self.teller.say(|state| state.notes = note.into_iter().chain(warning).collect())?;
        let session = &mut *self.session;
        let trust = Trust {
            root: &session.request.trust,
            memory: Path::new(FOLDER),
            clock: doubt.is_none(),
        };
        let (source, request) = (&session.source, &session.request);
        session.releases = Releases::look(source, trust).await?;
        let next = session.releases.manifest(source, &request.version).await?;
        let (layout, root) = (&self.disk()?.layout, self.running()?);
        let here = layout.slot_running(root).and_then(|slot| layout.version(slot));
        let here = here.context("the running root is in no slot")?;
        let session = &mut *self.session;
        let base = session.releases.manifest(&session.source, &here).await.ok().flatten();
        session.base = base.filter(|it| Some(&it.root_hash) == self.observed.running.as_ref());
        let is_at_risk = session.request.version < here && !self.observed.disk_formats.is_empty();
        let sources_date = match &next {
            Some(next) if is_at_risk => {
                session.releases.sources_date(&session.source, next).await?
            }
            _ => None,
        };
        let running = in_use(here)?;
        let loader = next.as_ref().map(|next| session.releases.loader(next)).transpose()?;
        let loader = loader.map(|target| target.sha256.clone());
        session.offer = Some(Offer { next, running, sources_date, loader });
        Ok(())
    }

    async fn fetch(&mut self, slot: Slot) -> Result<()> {
        let disk = self.device()?;
        let here = self
            .layout()?
            .slot_running(self.running()?)
            .context("the running root is in no slot")?;
        let (next, running) = (self.next()?.clone(), self.running()?);
        // The partitions are larger than their content, and take longer to search for blocks.
        let sizes = self.session.base.as_ref().map(|it| (it.root.size, it.verity.size));
        let (old_root_size, old_tree_size) = sizes.unwrap_or(self.disk()?.room[here.0]);
        let parts = |slot: Slot| -> Result<[PathBuf; 2]> {
            let (root, tree) = &self.layout()?.slots[slot.0];
            Ok([device(&disk, root.number)?, device(&disk, tree.number)?])
        };
        let ([root, tree], [old_root, old_tree]) = (parts(slot)?, parts(here)?);
        let (root_room, tree_room) = self.disk()?.room[slot.0];
        let (root, tree) = (Place::device(&root, root_room)?, Place::device(&tree, tree_room)?);
        let (peers, root_hash) = (self.gather(&next).await?, &next.root_hash);
        for (name, part, to, above, path, size) in [
            ("hash tree", &next.verity, &tree, None, old_tree, old_tree_size),
            ("root", &next.root, &root, Some(&tree), old_root, old_root_size),
        ] {
            self.teller.doing(&format!("downloading the {name} of {}", next.version))?;
            let from = Old { root_hash: running.clone(), path, size, new_root: None };
            let neighbours = Neighbours { peers, root_hash, tree: above };
            let fetched =
                self.part((root_hash, Some(neighbours)), (name, part), to, Some(&from)).await;
            self.left_alone(root_hash)?;
            fetched?;
        }
        let (source, others) = self.session.given();
        eprintln!(
            "{}: downloaded {source} bytes from the source and {others} from other nodes",
            next.version
        );
        Ok(())
    }

    /// Finds other nodes that have or download the release, and announces this node's own download.
    async fn gather(&self, next: &Manifest) -> Result<&Peers> {
        let (session, teller) = (&*self.session, self.teller);
        teller.say(|state| state.fetching = Some(next.root_hash.clone()))?;
        let tell = |words: &str| {
            Session::still_requested(&session.request)?;
            teller.doing(words)
        };
        session.peers.gather(&next.root_hash, &tell).await?;
        Ok(&session.peers)
    }

    /// Reports the nodes that are no longer asked.
    fn left_alone(&self, root_hash: &RootHash) -> Result<()> {
        let notes = self.session.peers.notes(root_hash);
        self.teller.say(|state| {
            let new = notes.into_iter().filter(|note| !state.notes.contains(note));
            let new: Vec<String> = new.collect();
            state.notes.extend(new);
        })
    }

    async fn part(
        &self,
        (root_hash, neighbours): (&RootHash, Option<Neighbours<'_>>),
        (name, part): (&str, &trilith_lifecycle::release::Part),
        to: &Place,
        old: Option<&Old>,
    ) -> Result<()> {
        let (session, teller) = (&*self.session, self.teller);
        let told = Cell::new(None);
        let tell = |done: u64, of: u64| {
            // At most one check per MiB: chunks have only a few KiB, and each check reads the request from a file.
            let mib = Some(done >> 20);
            if told.replace(mib) == mib && done < of {
                return Ok(());
            }
            Session::still_requested(&session.request)?;
            teller.progress(done, of, session.given())
        };
        let folder = Path::new(FOLDER);
        let memory = Memory::of(folder, root_hash)?;
        let (source, releases) = (&session.source, &session.releases);
        let mut fetch = Fetch { source, releases, neighbours, folder, memory, tell: &tell };
        fetch.part(name, part, to, old).await
    }

    fn verify(&self, slot: Slot) -> Result<()> {
        let disk = self.device()?;
        let (root, tree) = &self.layout()?.slots[slot.0];
        let path =
            |number: u32| Ok::<_, anyhow::Error>(device(&disk, number)?.display().to_string());
        let (root, tree) = (path(root.number)?, path(tree.number)?);
        slot::forget(&root)?;
        slot::forget(&tree)?;
        let verified = slot::verify(&root, &tree, &self.next()?.root_hash);
        if verified.is_err() {
            // The saved progress is wrong.
            Memory::forget(Path::new(FOLDER))?;
        }
        verified.with_context(|| format!("the content of {slot} differs from the signed release"))
    }

    /// Downloads the system into `/var`, checks its signature, and copies it onto the ESP.
    async fn stage(&mut self, version: &Version) -> Result<()> {
        let next = self.next()?.clone();
        let path = Path::new(FOLDER).join(SYSTEM);
        self.old_system()?;
        let reference = Path::new(FOLDER).join(format!("{SYSTEM}.old"));
        let new_root = self.new_root()?;
        let old = self.session.base.as_ref().filter(|_| reference.exists()).map(|running| Old {
            root_hash: running.root_hash.clone(),
            path: reference.clone(),
            size: running.uki.size,
            new_root,
        });
        let to = Place::file(&path)?;
        self.part((&next.root_hash, None), ("system", &next.uki), &to, old.as_ref()).await?;
        let file = std::fs::File::options().write(true).open(&path);
        let cut = file.and_then(|file| file.set_len(next.uki.size).and_then(|()| file.sync_all()));
        cut.with_context(|| format!("cannot write {}", path.display()))?;
        firmware::check(&Variables::here(), &path, "system")?;
        self.teller.doing(&format!("copy the UKI of {version} to the ESP"))?;
        self.on_esp(|esp| esp::stage(esp, version, &path))?;
        for path in [path, reference] {
            memory::remove(&path)?;
        }
        Memory::forget(Path::new(FOLDER))
    }

    /// The device with the root of the new release. The observed table may be older than the names of its slot.
    fn new_root(&self) -> Result<Option<PathBuf>> {
        let (disk, layout) = (self.device()?, self.layout()?);
        let other = layout.slot_running(self.running()?).map(|here| &layout.slots[1 - here.0]);
        other.map(|(root, _)| device(&disk, root.number)).transpose()
    }

    /// Downloads the boot loader, which is small, into `/var`, checks its signature, and copies it onto the ESP.
    async fn stage_loader(&self) -> Result<()> {
        let (session, path) = (&*self.session, Path::new(FOLDER).join(LOADER));
        let target = session.releases.loader(self.next()?)?;
        memory::write(&path, &session.releases.whole(&session.source, target).await?)?;
        let staged = firmware::check(&Variables::here(), &path, "boot loader")
            .and_then(|()| self.on_esp(|esp| esp::stage_loader(esp, &path)));
        memory::remove(&path)?;
        staged
    }

    /// Copies the running system from the ESP to `/var`, as the reference for a delta: the ESP must not stay mounted
    /// during the download.
    fn old_system(&self) -> Result<()> {
        let to = Path::new(FOLDER).join(format!("{SYSTEM}.old"));
        let is_it = self.session.base.as_ref().map(|it| &it.uki.sha256);
        let mut systems = self.disk()?.esp.systems.iter();
        let Some(found) = systems.find(|it| Some(&it.sha256) == is_it && it.place == Where::Boot)
        else {
            return memory::remove(&to);
        };
        let file = Path::new("EFI/Linux").join(&found.file);
        self.on_esp(|esp| {
            let copied = std::fs::copy(esp.join(&file), &to);
            copied.map(drop).with_context(|| format!("cannot copy {}", file.display()))
        })
    }

    fn remember(&mut self, version: &Version) -> Result<()> {
        let limit = self.session.request.trial.to_string();
        let arguments = ["remember", "--version", version.as_str(), "--limit", &limit];
        exec::run(HEALTH_CHECK, &arguments)
            .context("cannot record the state before the upgrade for the health check")?;
        self.session.remembered = true;
        Ok(())
    }

    fn on_esp<T>(&self, work: impl FnOnce(&Path) -> Result<T>) -> Result<T> {
        self.machine.on_esp(&self.device()?, self.layout()?, Way::Write, work)
    }

    fn device(&self) -> Result<Device> {
        self.machine.disk()?.context("the node is not installed")
    }

    fn disk(&self) -> Result<&Disk> {
        self.observed.disk.as_ref().context("the node is not installed")
    }

    fn layout(&self) -> Result<&Layout> {
        Ok(&self.disk()?.layout)
    }

    fn running(&self) -> Result<&RootHash> {
        self.observed.running.as_ref().context("the running root is unknown")
    }

    fn next(&self) -> Result<&Manifest> {
        let offer = self.session.offer.as_ref();
        offer.and_then(|offer| offer.next.as_ref()).context("the source has not been read")
    }
}

/// The data of the running release, with the major versions that this node uses. Without a record of them, the newest ones count.
fn in_use(version: Version) -> Result<Data> {
    let packages = std::fs::read_to_string(description::PACKAGES);
    let packages = packages.with_context(|| format!("cannot read {}", description::PACKAGES))?;
    let running = Data { version, formats: formats(&packages)? };
    let text = std::fs::read_to_string(versions::RECORD).unwrap_or_default();
    let mut data = match yaml::from_str(&text) {
        Ok(setup) => running.with_setup(&setup),
        Err(_) => running,
    };
    // No daemon of Ceph has run here.
    if Path::new(versions::UNDECIDED).exists() {
        data.formats.remove("ceph");
    }
    Ok(data)
}
