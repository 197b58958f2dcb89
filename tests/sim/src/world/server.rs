//! A server: its power, its boots, its files and its clocks.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use trilith_config::cluster_file::{Config, Role};
use trilith_host::Parts;
use trilith_host::fs::Durability;
use trilith_host::net::{Address, Stream};
use trilith_node::desired::services;
use trilith_node::render::Size;
use trilith_types::names::{NodeId, NodeName};

use super::process::Process;
use super::units::{self, Unit};
use super::{State, world};
use crate::cluster::secrets;

/// The time after which the kernel has written a file (`vm.dirty_expire_centisecs`).
const WRITEBACK: Duration = Duration::from_secs(30);

/// Values by the paths of files. Bytes compare much faster than paths, so a path must not contain `//` or `/./`.
type Files<T> = BTreeMap<OsString, T>;

/// The state of a server. The number counts how often it was switched on or reset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Power {
    /// It has no power.
    Off,
    /// Its firmware runs. It does not answer on the network.
    Booting(u64),
    /// Its kernel runs.
    Up(u64),
}

/// A server.
pub struct Server {
    /// Its node ID.
    pub id: NodeId,
    /// Its name.
    pub name: NodeName,
    /// Whether it is a coordinator.
    pub is_coordinator: bool,
    /// The time from power to the start of its programs.
    pub boot_time: State<Duration>,
    /// The error of its system clock, in milliseconds.
    pub clock_error: State<i64>,
    power: watch::Sender<Power>,
    /// Whether `power` is [`Power::Up`]. Each packet needs that, and this copy takes no lock.
    is_up: AtomicBool,
    starts: State<u64>,
    /// The files that the agent renders from the cluster file.
    rendered: Files<Vec<u8>>,
    /// The files that outlast a boot.
    disk: State<Files<Vec<u8>>>,
    boot: State<Boot>,
    watches: State<Files<watch::Sender<()>>>,
}

/// All that ends with a boot.
#[derive(Default)]
struct Boot {
    since: Option<Instant>,
    /// The files, with the times of their last changes.
    files: Files<(Vec<u8>, Instant)>,
    listeners: BTreeMap<Address, UnboundedSender<Stream>>,
    processes: BTreeMap<&'static str, Arc<Process>>,
    /// The units that do not start again.
    stopped: Vec<&'static str>,
    parts: Arc<Parts>,
}

impl Server {
    pub(super) fn new(config: &Config, id: NodeId) -> Self {
        let node = &config.nodes[&id];
        let desired = services(config, id, &secrets(config, node), Size::default());
        let files = desired.map_or_default(|it| it.files);
        let rendered = files.iter().map(|(path, file)| (path.into(), file.content.clone().into()));
        Self {
            id,
            name: node.name.clone(),
            is_coordinator: node.role == Role::Coordinator,
            boot_time: State::new(Duration::from_secs(10)),
            clock_error: State::default(),
            power: watch::Sender::new(Power::Off),
            is_up: AtomicBool::new(false),
            starts: State::default(),
            rendered: rendered.collect(),
            disk: State::default(),
            boot: State::default(),
            watches: State::default(),
        }
    }

    /// Its present state.
    pub fn power(&self) -> Power {
        *self.power.borrow()
    }

    fn set_power(&self, power: Power) {
        self.is_up.store(matches!(power, Power::Up(_)), Ordering::Relaxed);
        self.power.send_replace(power);
    }

    /// The kernel's ID of its latest boot.
    pub fn boot_id(&self) -> String {
        let number = self.starts.with(|starts| *starts);
        format!("{:08x}-0000-4000-8000-{number:012x}", u16::from(self.id))
    }

    /// Whether its kernel runs.
    pub fn is_up(&self) -> bool {
        self.is_up.load(Ordering::Relaxed)
    }

    /// Waits until its state is not this one.
    pub async fn leaves(&self, state: Power) {
        drop(self.power.subscribe().wait_for(|now| *now != state).await);
    }

    /// Switches it on, if it is off and has power.
    pub fn power_on(&self) {
        if self.power() == Power::Off && crate::power::ups::has_output() {
            let number = self.starts.with(|starts| {
                *starts += 1;
                *starts
            });
            self.set_power(Power::Booting(number));
        }
    }

    /// Cuts its power. All processes end at once, and recent changes of files are lost.
    pub fn power_off(&self) {
        self.end_boot(WRITEBACK);
    }

    /// Switches it off after it has written its files.
    pub fn halt(&self) {
        self.end_boot(Duration::ZERO);
    }

    fn end_boot(&self, lost: Duration) {
        self.set_power(Power::Off);
        let Boot { files, processes, .. } = self.boot.with(std::mem::take);
        for process in processes.values() {
            process.kill();
        }
        for (path, (data, changed)) in files {
            if Path::new(&path).starts_with("/var") && changed.elapsed() >= lost {
                self.disk.with(|disk| disk.insert(path, data));
            }
        }
        world().network.wake();
    }

    /// Boots whenever it gets power, and keeps its programs running.
    pub(super) async fn live(self: Arc<Self>) {
        loop {
            self.leaves(Power::Off).await;
            let booting @ Power::Booting(number) = self.power() else { continue };
            tokio::select! {
                () = self.leaves(booting) => continue,
                () = sleep(self.boot_time.with(|time| *time)) => {}
            }
            if self.power() != booting {
                continue;
            }
            self.begin_boot(number);
            let mut supervisors = JoinSet::new();
            for unit in units::of(&self) {
                supervisors.spawn_local(Arc::clone(&self).supervise(unit, Power::Up(number)));
            }
            self.leaves(Power::Up(number)).await;
        }
    }

    fn begin_boot(&self, number: u64) {
        let now = Instant::now();
        let id = format!("{}\n", self.boot_id());
        let mut files = self.disk.with(|disk| disk.clone());
        files.extend(self.rendered.clone());
        files.insert("/proc/sys/kernel/random/boot_id".into(), id.into());
        let files = files.into_iter().map(|(path, data)| (path, (data, now))).collect();
        self.boot.with(|boot| *boot = Boot { since: Some(now), files, ..Boot::default() });
        self.set_power(Power::Up(number));
        let world = world();
        world.note(format_args!("{} has booted", self.name));
        world.network.wake();
    }

    /// Starts a program again whenever it has ended, as systemd does.
    async fn supervise(self: Arc<Self>, unit: Unit, boot: Power) {
        sleep(unit.after + world().millis(0..=500)).await;
        while self.power() == boot && !self.boot.with(|boot| boot.stopped.contains(&unit.name)) {
            let process = Process::new(&self, unit.name);
            self.boot.with(|boot| boot.processes.insert(unit.name, Arc::clone(&process)));
            match process.spawn_local(async move { (unit.run)().await }).await {
                Ok(Err(error)) => world().note(format_args!("{process} has failed: {error:#}")),
                Err(error) if error.is_panic() => {
                    world().violate(format_args!("panic: {process}: {error}"));
                }
                Ok(Ok(())) | Err(_) => {}
            }
            process.kill();
            sleep(unit.restart).await;
        }
    }

    /// Ends a unit for the rest of this boot, as `systemctl stop` does.
    pub fn stop_unit(&self, unit: &'static str) {
        self.boot.with(|boot| boot.stopped.push(unit));
        if let Some(process) = self.process(unit) {
            process.kill();
        }
    }

    /// The process of a unit, if it has started in this boot. It may have ended.
    pub fn process(&self, unit: &str) -> Option<Arc<Process>> {
        self.boot.with(|boot| boot.processes.get(unit).cloned())
    }

    /// The state of a model for the present boot.
    pub fn model<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        self.boot.with(|boot| Arc::clone(&boot.parts)).get_or(T::default)
    }

    /// The time since its kernel has started.
    pub fn uptime(&self) -> Duration {
        self.boot.with(|boot| boot.since).map_or_default(|since| since.elapsed())
    }

    /// Its system clock, since 1970-01-01 UTC.
    pub fn system_time(&self) -> Duration {
        let (time, error) = (world().time(), self.clock_error.with(|error| *error));
        let size = Duration::from_millis(error.unsigned_abs());
        if error < 0 { time.saturating_sub(size) } else { time + size }
    }

    /// Reads a file; `None`: it does not exist.
    pub fn read(&self, path: impl AsRef<Path>) -> Option<Vec<u8>> {
        self.boot.with(|boot| Some(boot.files.get(path.as_ref().as_os_str())?.0.clone()))
    }

    /// Creates or replaces a file. Only those below `/var` outlast the boot.
    pub fn write(&self, path: impl AsRef<Path>, data: impl Into<Vec<u8>>, durability: Durability) {
        let (path, data) = (path.as_ref(), data.into());
        if durability == Durability::Synced && path.starts_with("/var") {
            self.disk.with(|disk| disk.insert(path.into(), data.clone()));
        }
        self.boot.with(|boot| boot.files.insert(path.into(), (data, Instant::now())));
        self.tell(path);
    }

    /// Removes a file, if it exists.
    pub fn remove(&self, path: impl AsRef<Path>) {
        let path = path.as_ref();
        self.disk.with(|disk| disk.remove(path.as_os_str()));
        if self.boot.with(|boot| boot.files.remove(path.as_os_str())).is_some() {
            self.tell(path);
        }
    }

    /// Removes all files in a folder below `/run`.
    pub fn remove_folder(&self, folder: &str) {
        let removed: Vec<_> = self.boot.with(|boot| {
            boot.files.extract_if(.., |path, _| Path::new(path).starts_with(folder)).collect()
        });
        for (path, _) in removed {
            self.tell(Path::new(&path));
        }
    }

    /// Shows that a file was written or removed, as inotify would.
    pub fn watch_file(&self, path: impl AsRef<Path>) -> watch::Receiver<()> {
        self.watches.with(|all| all.entry(path.as_ref().into()).or_default().subscribe())
    }

    fn tell(&self, path: &Path) {
        self.watches.with(|all| {
            if let Some(watch) = all.get(path.as_os_str()) {
                watch.send_replace(());
            }
        });
    }

    /// Accepts the connections to an address until the receiver is dropped, or the boot ends.
    pub fn listen(&self, address: Address) -> UnboundedReceiver<Stream> {
        let (sender, receiver) = unbounded_channel();
        self.boot.with(|boot| boot.listeners.insert(address, sender));
        receiver
    }

    /// Hands a new connection to the program that listens at an address.
    pub(super) fn accept(&self, address: &Address, stream: Stream) -> io::Result<()> {
        let listener = self.boot.with(|boot| boot.listeners.get(address).cloned());
        let sent = listener.and_then(|listener| listener.send(stream).ok());
        sent.ok_or(io::ErrorKind::ConnectionRefused.into())
    }
}
