//! The system disk of each node: its two slots, the UKIs on its ESP, and the choice of the boot loader.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use trilith_lifecycle::boot::{Name, Tries};
use trilith_lifecycle::release::{self, Download, Manifest};
use trilith_lifecycle::slots::{EMPTY, Layout, Part, Release};
use trilith_lifecycle::update::{self, Esp, Place, Step, System, systems};
use trilith_types::architecture::Architecture;
use trilith_types::names::{NodeId, RootHash, hex};
use trilith_types::version::Version;

use crate::world::{State, world};

/// The size of each part of a release, in bytes.
const SIZE: u64 = 1 << 20;
/// The size of each partition, in bytes.
const ROOM: u64 = 1 << 30;

/// The way in which a release fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Defect {
    /// Its agent cannot set the network up completely, so that each try lasts until the time limit of the health check.
    Unhealthy,
    /// Its kernel panics, and the server resets.
    Panics,
}

#[derive(Default)]
struct Disks(State<BTreeMap<NodeId, Disk>>);

/// A system disk. Each change of it is durable.
pub(super) struct Disk {
    /// The release of the latest boot.
    pub(super) running: Version,
    /// The UKIs.
    pub(super) ukis: Vec<Uki>,
    /// The releases that do not work on this node.
    pub(super) defects: BTreeMap<Version, Defect>,
    slots: [Option<Version>; 2],
}

/// A UKI on the ESP.
pub(super) struct Uki {
    pub(super) version: Version,
    pub(super) place: Place,
    /// `None`: it is staged, or it has passed the health check.
    pub(super) tries: Option<Tries>,
}

/// Uses the disk of a node. At first it has only the release `1`.
pub(super) fn with<R>(node: NodeId, work: impl FnOnce(&mut Disk) -> R) -> R {
    let installed = || {
        let version = Version::number(1);
        let ukis = vec![Uki { version: version.clone(), place: Place::Boot, tries: None }];
        let slots = [Some(version.clone()), None];
        Disk { running: version, ukis, defects: BTreeMap::new(), slots }
    };
    world().model::<Disks>().0.with(|all| work(all.entry(node).or_insert_with(installed)))
}

/// The digest of everything in a release, in hexadecimal digits.
pub(super) fn digest(version: &Version) -> String {
    format!("{:0<64}", hex(version.as_str().as_bytes()))
}

/// The manifest of a release. The source has every version.
pub(super) fn manifest(version: &Version) -> Result<Manifest> {
    let file = || Download { target: version.label(), size: SIZE };
    let sha256 = digest(version).try_into()?;
    let part =
        release::Part { size: SIZE, sha256, whole: file(), chunks: None, deltas: Vec::new() };
    Ok(Manifest {
        version: version.clone(),
        architecture: Architecture::NATIVE,
        min_from: Version::number(1),
        formats: BTreeMap::new(),
        root_hash: RootHash::try_from(digest(version))?,
        uki: part.clone(),
        root: part.clone(),
        verity: part,
        loader: file(),
        disk: file(),
        root_signature: None,
        packages: file(),
        sbom: file(),
    })
}

impl Disk {
    /// Chooses a UKI and counts its try, as the boot loader does. Returns whether it has a counter.
    pub(super) fn boot(&mut self) -> bool {
        let bootable = self.ukis.iter_mut().filter(|it| it.place == Place::Boot);
        let first =
            bootable.min_by(|a, b| systems::first((&a.version, a.tries), (&b.version, b.tries)));
        let Some(uki) = first else { return false };
        self.running = uki.version.clone();
        if let Some(Tries { left, done }) = &mut uki.tries {
            (*left, *done) = (left.saturating_sub(1), *done + 1);
        }
        uki.tries.is_some()
    }

    /// The defect of the running release.
    pub(super) fn defect(&self) -> Option<Defect> {
        self.defects.get(&self.running).copied()
    }

    /// The counter of a release that the boot loader can start.
    pub(super) fn tries(&self, version: &Version) -> Option<Tries> {
        self.ukis.iter().find(|it| it.place == Place::Boot && it.version == *version)?.tries
    }

    /// Marks the running release as proven.
    pub(super) fn bless(&mut self) {
        for uki in self.ukis.iter_mut().filter(|it| it.version == self.running) {
            uki.tries = None;
        }
    }

    /// Makes the change of a step, if it has any on the disk. `next`: the requested release.
    pub(super) fn apply(&mut self, step: &Step, next: &Version) -> Result<()> {
        let uki = |place, tries| Uki { version: next.clone(), place, tries };
        match step {
            Step::Retire(_) => self.ukis.retain(|it| it.version == self.running),
            Step::EmptySlot(slot) => self.slots[slot.0] = None,
            Step::NameSlot(slot) => self.slots[slot.0] = Some(next.clone()),
            Step::Stage(_) => self.ukis.push(uki(Place::Staged, None)),
            Step::Activate(_) => {
                self.ukis.retain(|it| it.version != *next);
                self.ukis.push(uki(Place::Boot, Name::fresh(next).tries));
            }
            Step::Demote(version) => {
                let own = self.ukis.iter_mut().find(|it| it.version == *version);
                own.context("the running release has no UKI")?.tries = Name::bad(version).tries;
            }
            _ => {}
        }
        Ok(())
    }

    /// The disk, as the updater sees it.
    pub(super) fn observe(&self) -> Result<update::Disk> {
        let part = |label: &str, uuid| Part {
            number: 0,
            kind: String::new(),
            uuid,
            label: label.to_owned(),
        };
        let slot = |version: &Option<Version>| -> Result<(Part, Part)> {
            let Release { label, data, tree } = match version {
                Some(version) => Release::of(&manifest(version)?),
                None => Release { label: EMPTY.into(), ..Release::default() },
            };
            Ok((part(&label, data), part(&label, tree)))
        };
        let slots = [slot(&self.slots[0])?, slot(&self.slots[1])?];
        let (esp, var) = (part("esp", String::new()), part("var", String::new()));
        let systems = self.ukis.iter().map(Uki::observe).collect::<Result<_>>()?;
        Ok(update::Disk {
            layout: Layout { esp, slots, var },
            room: [(ROOM, ROOM); 2],
            esp: Esp { free: ROOM, systems, ..Esp::default() },
        })
    }
}

impl Uki {
    fn observe(&self) -> Result<System> {
        let Manifest { root_hash, uki, .. } = manifest(&self.version)?;
        let file = Name { stem: self.version.label(), tries: self.tries }.to_string();
        let (root, sha256) = (Some(root_hash), uki.sha256);
        Ok(System { file, place: self.place, root, sha256, size: SIZE })
    }
}
