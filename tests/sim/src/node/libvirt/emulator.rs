//! A QEMU process, with its disks in Ceph and its guest.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};
use trilith_config::cluster_file::NetworkName;
use trilith_types::names::{NodeId, VmId};
use trilith_types::vms::{Ended, volumes};

use super::{Answer, Domain, Libvirt, NOT_RUNNING, Run};
use crate::ceph::{self, Client};
use crate::keeper;
use crate::node::vms::{End, Guests, Why};
use crate::world::network::Route;
use crate::world::world;

/// The time between two looks at a QEMU that stands still.
pub(super) const LOOK: Duration = Duration::from_millis(500);
/// The time for which a QEMU waits for Ceph when it opens a volume (`client_mount_timeout`).
const MOUNT: Duration = Duration::from_mins(5);

/// The OS in a VM. It has a guest agent.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Guest {
    /// The end of its boot. Until then it has no agent, and ignores requests to shut down.
    pub(super) boots: Option<Instant>,
    /// The end of its shutdown.
    pub(super) ends: Option<Instant>,
    /// Whether its file systems are frozen.
    pub(super) is_frozen: bool,
}

impl Guest {
    pub(super) fn booting() -> Self {
        let boots = Some(Instant::now() + world().millis(2_000..=20_000));
        Self { boots, ends: None, is_frozen: false }
    }

    pub(crate) fn has_agent(&self) -> bool {
        self.boots.is_none()
    }
}

/// The open volumes of a QEMU by their names, each with its own client, and with whether the guest writes to it.
#[derive(Default)]
pub(super) struct Disks(BTreeMap<String, (Client, bool)>);

impl Disks {
    fn written(&self) -> impl Iterator<Item = &Client> {
        self.0.values().filter(|(_, is_written)| *is_written).map(|(client, _)| client)
    }

    pub(super) fn can_write(&self) -> bool {
        self.written().any(Client::can_write)
    }

    /// Writes to all disks, and returns whether Ceph refuses that.
    fn write(&self) -> bool {
        self.written().for_each(Client::write);
        self.written().any(Client::is_refused)
    }
}

/// One QEMU process. Each use fails after its end, also if the VM has another one by then.
#[derive(Clone)]
pub(super) struct Emulator {
    libvirt: Libvirt,
    vm: VmId,
    process: u32,
    /// The job after whose end each use fails as well.
    job: Option<u32>,
}

impl Libvirt {
    pub(super) fn emulator(&self, vm: &VmId) -> Answer<Emulator> {
        let process = self
            .host
            .domains
            .with(|all| all.get(vm).filter(|it| it.has_qemu()).map(|it| it.hardware.process));
        let process = process.ok_or(NOT_RUNNING)?;
        Ok(Emulator { libvirt: self.clone(), vm: vm.clone(), process, job: None })
    }
}

impl Emulator {
    /// Starts a QEMU, which opens its disks and stays paused.
    pub(super) async fn launch(libvirt: &Libvirt, vm: VmId, mut domain: Domain) -> Answer<Self> {
        if libvirt.emulator(&vm).is_ok() {
            return Err(format!("domain '{}' is already active", domain.summary.name));
        }
        let process = libvirt.number();
        (domain.run, domain.hardware.process) = (Run::Starting, process);
        let cards = domain.hardware.cards.iter().filter_map(|mac| mac.clone().try_into().ok());
        keeper::qemu_starts(libvirt.node, &vm, cards.collect());
        libvirt.host.domains.with(|all| all.insert(vm.clone(), domain));
        let emulator = Self { libvirt: libvirt.clone(), vm, process, job: None };
        // This task belongs to no process, so that it outlives the daemon.
        tokio::spawn(emulator.clone().live());
        sleep(world().millis(300..=3_000)).await;
        emulator.thawed().await?;
        emulator.open_disks().await.inspect_err(|_| emulator.exit(Some(Run::Failed), true))?;
        Ok(emulator)
    }

    pub(super) fn node(&self) -> NodeId {
        self.libvirt.node
    }

    /// The same process, for the time of a job or without that limit.
    pub(super) fn during(&self, job: Option<u32>) -> Self {
        Self { job, ..self.clone() }
    }

    /// Uses its VM without an event.
    pub(super) fn with<R>(&self, work: impl FnOnce(&mut Domain) -> R) -> Answer<R> {
        let result = self.libvirt.host.domains.with(|all| {
            let domain = all.get_mut(&self.vm)?;
            let has_job = self.job.is_none() || self.job == domain.job.map(|job| job.number);
            let is_own = domain.has_qemu() && domain.hardware.process == self.process;
            (is_own && has_job).then(|| work(domain))
        });
        result.ok_or_else(|| NOT_RUNNING.to_owned())
    }

    /// Changes its VM, with an event.
    pub(super) fn change<R>(&self, work: impl FnOnce(&mut Domain) -> R) -> Answer<R> {
        self.with(work).inspect(|_| self.libvirt.tell())
    }

    /// Adds an event to the story, as "VM NAME on NODE `event`".
    pub(super) fn note(&self, event: &str) {
        if let Ok(name) = self.with(|it| it.summary.name.clone()) {
            let world = world();
            world.note(format_args!("VM {name} on {} {event}", world.server(self.node()).name));
        }
    }

    pub(super) fn is_frozen(&self) -> bool {
        keeper::is_frozen(self.node(), &self.vm)
    }

    /// Shows its present network cards to the model of nftables.
    pub(super) fn plug_cards(&self) -> Answer<()> {
        let cards = self.with(|it| it.hardware.cards.clone())?;
        let cards = cards.into_iter().filter_map(|mac| mac.try_into().ok());
        keeper::set_cards(self.node(), &self.vm, cards.collect());
        Ok(())
    }

    pub(super) fn executes(&self) -> bool {
        self.with(|it| it.run) == Ok(Run::Running) && !self.is_frozen()
    }

    /// Waits until its monitor answers.
    pub(super) async fn thawed(&self) -> Answer<()> {
        loop {
            self.with(|_| ())?;
            if !self.is_frozen() {
                return Ok(());
            }
            sleep(LOOK).await;
        }
    }

    /// Opens the volumes of its present hardware, and closes the others.
    pub(super) async fn open_disks(&self) -> Answer<()> {
        let wanted: BTreeSet<String> = self.with(|it| {
            let firmware = it.xml.contains("<nvram").then(|| volumes::firmware(&self.vm));
            it.hardware
                .disks
                .keys()
                .chain(it.hardware.media.values().flatten())
                .cloned()
                .chain(firmware)
                .collect()
        })?;
        let disks = &self.libvirt.host.disks;
        let unused: Vec<_> = disks.with(|all| {
            let open = &mut all.entry(self.vm.clone()).or_default().0;
            open.extract_if(.., |name, _| !wanted.contains(name)).collect()
        });
        for (_, (client, _)) in unused {
            client.close();
        }
        for name in wanted {
            if disks.with(|all| all.get(&self.vm).is_some_and(|it| it.0.contains_key(&name))) {
                continue;
            }
            let client = self.open(&name).await?;
            let is_written = name.starts_with(volumes::SEPARATE)
                || name.starts_with(&(volumes::all(&self.vm) + "disk"));
            disks.with(|all| {
                all.entry(self.vm.clone()).or_default().0.insert(name, (client, is_written));
            });
        }
        Ok(())
    }

    /// Opens a volume. Like librbd, it waits while Ceph does not answer.
    async fn open(&self, name: &str) -> Answer<Client> {
        let end = Instant::now() + MOUNT;
        loop {
            let (node, vm) = (self.node(), self.vm.clone());
            let is_active = Box::new(move || !keeper::is_frozen(node, &vm));
            let opened = Client::open(node, vec![format!("{}/{name}", volumes::POOL)], is_active);
            if Instant::now() >= end || !opened.as_ref().is_err_and(|it| it.ends_with("timed out"))
            {
                return opened;
            }
            sleep(LOOK).await;
            self.thawed().await?;
        }
    }

    /// Whether an OSD that has the present blocklist can answer this node.
    fn hears_refusals(&self) -> bool {
        let (world, from) = (world(), self.node());
        let answers = |to: &NodeId| {
            (*to != from || world.servers.len() == 1)
                && ceph::osd_is_up(*to) == Some(true)
                && world.network.connects(Route { from, to: *to, network: NetworkName::Storage })
        };
        world.servers.keys().any(answers)
    }

    /// Ends the process, with or without closing its disks. `next`: the state of the VM; `None`: it disappears.
    pub(super) fn exit(&self, next: Option<Run>, is_clean: bool) {
        let ended = self.change(|it| {
            (it.run, it.job) = (next.unwrap_or(Run::Failed), None);
            it.is_persistent && next.is_some()
        });
        let Ok(stays) = ended else { return };
        let host = &self.libvirt.host;
        if !stays {
            host.domains.with(|all| all.remove(&self.vm));
        }
        let disks = host.disks.with(|all| all.remove(&self.vm)).unwrap_or_default();
        if is_clean && !self.is_frozen() {
            for (client, _) in disks.0.into_values() {
                client.close();
            }
        }
    }

    /// The QEMUs on other nodes that have the same suspended guest.
    fn twins(&self) -> Vec<Self> {
        let (world, start) = (world(), self.with(|it| it.start));
        let others = world.servers.values().filter(|it| it.is_up() && it.id != self.node());
        let all = others.filter_map(|it| Libvirt::of(it.id).emulator(&self.vm).ok());
        let has_guest = |it: &mut Domain| it.has_guest && it.run == Run::Suspended;
        all.filter(|it| it.with(has_guest) == Ok(true) && it.with(|it| it.start) == start).collect()
    }

    /// Notes that its guest has continued, which makes the memory of its twins useless.
    pub(super) fn take_guest(&self) -> Answer<()> {
        if !self.with(|it| it.has_guest)? {
            let (vm, node) = (&self.vm, self.node());
            world().violate(format_args!("old-memory: a stale QEMU of {vm} continues on n{node}"));
        }
        for twin in self.twins() {
            twin.with(|it| it.has_guest = false)?;
        }
        self.with(|it| it.is_doubtful = false)
    }

    /// Ends the process, and records the end of its guest, unless a twin has it.
    pub(super) fn end(&self, why: Why) {
        let twins = self.twins();
        for twin in twins.iter().filter(|_| why != Why::Destroyed) {
            drop(twin.with(|it| it.is_doubtful = true));
        }
        let (next, is_clean, event) = match why {
            Why::Shutdown => (Some(Ended::Shutdown), true, "has shut down"),
            Why::Destroyed => (Some(Ended::Stopped), true, "is switched off"),
            Why::Abandoned => (None, true, "is ended after an interrupted move"),
            Why::Killed => (Some(Ended::Crashed), false, "is killed"),
            Why::ServerDown => (None, false, "ends with its server"),
        };
        if twins.is_empty() && self.with(|it| it.has_guest) == Ok(true) {
            self.note(event);
            let is_abandoned = why == Why::Destroyed && self.with(|it| it.is_doubtful) == Ok(true);
            let why = if is_abandoned { Why::Abandoned } else { why };
            let world = world();
            let end = End { vm: self.vm.clone(), node: self.node(), time: world.elapsed(), why };
            world.model::<Guests>().ends.with(|ends| ends.push(end));
        }
        self.exit(next.map(Run::Off), is_clean);
    }

    /// Lets the guest boot, write and shut down, until the process ends.
    async fn live(self) {
        let (server, mut events) = (world().server(self.node()), self.libvirt.watch());
        let (mut write, mut earliest) = (Instant::now(), Instant::now());
        while let Ok(guest) = self.with(|it| it.guest) {
            let due = guest.boots.into_iter().chain(guest.ends).fold(write, Instant::min);
            tokio::select! {
                biased;
                () = server.leaves(self.libvirt.boot) => self.end(Why::ServerDown),
                _ = events.changed() => {}
                () = sleep_until(due.max(earliest)) => {
                    earliest = Instant::now() + LOOK;
                    write = Instant::now() + world().millis(500..=10_000);
                    self.step();
                }
            }
        }
    }

    fn step(&self) {
        let Ok(guest) = self.with(|it| it.guest) else { return };
        if guest.is_frozen || !self.executes() {
            return;
        }
        drop(self.with(|it| it.hardware.mirror.iter_mut().for_each(|job| job.is_ready = true)));
        let is_due = |time: Option<Instant>| time.is_some_and(|time| time <= Instant::now());
        let is_refused =
            self.libvirt.host.disks.with(|all| all.get(&self.vm).is_some_and(Disks::write));
        // After the end of its guest, QEMU waits until the daemon ends it (`-no-shutdown`).
        let has_daemon = self.libvirt.present_daemon().is_some_and(|it| it.is_running());
        if is_refused && self.hears_refusals() {
            self.note("pauses after an I/O error");
            drop(self.change(|it| it.run = Run::DiskError));
        } else if is_due(guest.boots) {
            drop(self.change(|it| it.guest.boots = None));
        } else if is_due(guest.ends) && has_daemon {
            self.end(Why::Shutdown);
        }
    }
}
