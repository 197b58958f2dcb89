//! Creates the virtual functions of the trunks, and reserves them for VMs ([`trilith_node::vm_networks::functions`]).

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use trilith_node::vm_networks::functions::{self, Card, RELEASE, Step};
use trilith_node::vm_networks::kernel::Observed;
use trilith_node::vm_networks::settings::Settings;
use trilith_node::vms::functions::cards;
use trilith_types::names::{MacAddr, NetName, VmId};
use trilith_types::networks::catalog::Catalog;
use trilith_types::networks::functions::{FILE, Reservation, Reservations};
use trilith_types::vms::hardware::Sriov;

use crate::files;
use crate::kernel::Kernel;
use crate::passes::KEPT;

/// The longest wait for the records of a new VM, which can arrive after the order to start it.
const PATIENCE: Duration = Duration::from_secs(10);

/// The reservations, which no other process changes while this value exists.
struct Locked {
    _lock: File,
    reservations: Reservations,
}

impl Locked {
    /// `None`: another process has the lock, and `wait` is false.
    fn open(wait: bool) -> io::Result<Option<Self>> {
        let lock = File::create(format!("{FILE}.lock"))?;
        if wait {
            lock.lock()?;
        } else if lock.try_lock().is_err() {
            return Ok(None);
        }
        let reservations = match files::load(FILE) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Reservations::new(),
            read => read?,
        };
        Ok(Some(Self { _lock: lock, reservations }))
    }
}

/// Gives the card of each trunk its number of functions, without drivers. Returns the problems.
pub(crate) fn provide(settings: &Settings, observed: &Observed) -> Vec<String> {
    let provide = |trunk: &NetName, link: Option<&str>, wanted: usize| -> Result<()> {
        let card = card(link.context("its link is missing")?);
        let Some(locked) = Locked::open(false)? else { return Ok(()) };
        let is_in_use = locked.reservations.values().any(|it| it.trunk == *trunk);
        if functions::must_create(&card, wanted, is_in_use).map_err(anyhow::Error::msg)? {
            for (file, value) in [("drivers_autoprobe", 0), ("numvfs", 0), ("numvfs", wanted)] {
                let path = format!("/sys/class/net/{}/device/sriov_{file}", card.link);
                fs::write(&path, value.to_string())
                    .with_context(|| format!("cannot write {value} to {path}"))?;
            }
            eprintln!("create {wanted} virtual functions of {}", card.link);
        }
        Ok(())
    };
    let failed = functions::trunks(settings, observed)
        .filter_map(|(trunk, link, wanted)| Some((trunk, provide(trunk, link, wanted).err()?)));
    failed.map(|(trunk, error)| format!("trunk {trunk}: {error:#}")).collect()
}

fn card(link: &str) -> Card {
    let device = Path::new("/sys/class/net").join(link).join("device");
    let most = fs::read_to_string(device.join("sriov_totalvfs")).unwrap_or_default();
    let function = |number: usize| {
        let path = fs::read_link(device.join(format!("virtfn{number}"))).ok()?;
        path.file_name()?.to_str()?.to_owned().try_into().ok()
    };
    let most = most.trim().parse().unwrap_or_default();
    Card { link: link.to_owned(), most, functions: (0..most).map_while(function).collect() }
}

/// The work of libvirt's hook for one VM.
pub(crate) struct Hook {
    settings: Settings,
    kernel: Kernel,
    observed: Observed,
    locked: Locked,
    vm: VmId,
    cards: Vec<(MacAddr, Sriov)>,
}

impl Hook {
    /// Waits until no other hook runs. `definition` is that of the VM.
    pub(crate) fn new(settings: Settings, definition: &str) -> Result<Self> {
        let (vm, cards) = cards(definition)?;
        let locked = Locked::open(true)?.context("cannot lock the reservations")?;
        let mut kernel = Kernel::open()?;
        Ok(Self { settings, observed: kernel.observe()?, kernel, locked, vm, cards })
    }

    /// Reserves and sets up a function for each card that needs one. After an error, libvirt runs the hook for the release.
    pub(crate) fn reserve(mut self) -> Result<()> {
        self.release()?;
        let catalog = self.records()?;
        for (mac, mode) in self.cards.clone() {
            let (reservation, steps) = functions::reserve(
                (&self.vm, mac, mode),
                (&self.settings, &catalog),
                &self.locked.reservations,
                |trunk| self.link(trunk).map(card),
            )
            .map_err(anyhow::Error::msg)?;
            self.locked.reservations.insert(mac, reservation.clone());
            files::store(FILE, &self.locked.reservations)?;
            self.apply(&reservation, &steps)?;
        }
        Ok(())
    }

    /// Frees all functions of the VM. One that cannot be cleared is freed too, because its next use clears it.
    pub(crate) fn release(&mut self) -> Result<()> {
        let own = self.locked.reservations.extract_if(.., |_, it| it.vm == self.vm);
        for (_, reservation) in own.collect::<Vec<_>>() {
            if let Err(error) = self.apply(&reservation, &RELEASE) {
                eprintln!("{error:#}");
            }
        }
        Ok(files::store(FILE, &self.locked.reservations)?)
    }

    /// Waits until the records have the cards of the VM, or until [`PATIENCE`] is over.
    fn records(&self) -> Result<Catalog> {
        let end = Instant::now() + PATIENCE;
        let has_cards = |catalog: &Catalog| {
            self.cards
                .iter()
                .all(|(mac, mode)| catalog.cards.get(mac).is_some_and(|it| it.sriov == Some(*mode)))
        };
        loop {
            let catalog = files::load(KEPT);
            if catalog.as_ref().is_ok_and(has_cards) || Instant::now() >= end {
                return catalog.context("this node has no records of networks yet");
            }
            // The loop waits for the records; this only paces it. They are almost always there at the first look, so a
            // watch on the folder would rarely be used.
            #[expect(clippy::disallowed_methods, reason = "the pause between two looks at a file")]
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    fn link(&self, trunk: &NetName) -> Option<&str> {
        self.observed.find(self.settings.trunks.get(trunk)?)
    }

    fn apply(&mut self, function: &Reservation, steps: &[Step]) -> Result<()> {
        let link =
            self.link(&function.trunk).context("the link of the trunk is missing")?.to_owned();
        steps.iter().try_for_each(|step| {
            let done = self.kernel.change_function(&link, function, step);
            done.with_context(|| format!("cannot {step} for the virtual function {}", function.pci))
        })
    }
}
