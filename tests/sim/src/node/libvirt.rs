//! libvirt's daemon on a node, with its VMs. QEMU processes outlive the daemon, and nothing outlives the boot.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;
use trilith_host::Boxed;
use trilith_node::vms::definition;
use trilith_node::vms::live::{self, Hardware};
use trilith_types::names::{NodeId, VmId};
use trilith_types::status::hosting::Vm;
use trilith_types::vms::Ended;
use trilith_types::vms::live::Done;

use super::vms::Why;
use crate::world::process::Process;
use crate::world::server::Power;
use crate::world::{State, world};
use emulator::{Disks, Emulator, Guest};
use migration::Job;

mod changes; // changes of running VMs
mod emulator; // a QEMU process, with its disks and its guest
pub(crate) mod migration; // live migration, in libvirt's phases
mod mirror; // copies of disks
#[cfg(test)]
mod tests;

/// The error of a call whose connection to the daemon of the same node has ended.
const CLOSED: &str = "the connection to libvirt has ended";
/// The error of a call for a VM without a QEMU, or one that has ended during the call.
const NOT_RUNNING: &str = "domain is not running";
/// The time after which a client gives up a daemon that answers no keep-alives.
const KEEP_ALIVE: Duration = Duration::from_secs(20);

/// The result of a call, with libvirt's message.
pub(crate) type Answer<T> = Result<T, String>;

/// `virDomainState` with its reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Run {
    /// Paused, while QEMU opens its disks.
    Starting,
    Running,
    /// Paused by a command.
    Suspended,
    /// Paused for the last step of a migration, or not yet continued on the new node.
    Migrating,
    /// Paused after an I/O error.
    DiskError,
    Off(Ended),
    /// QEMU could not start.
    Failed,
}

/// A VM in libvirt.
#[derive(Debug, Clone)]
pub(crate) struct Domain {
    /// The number of its start; `None`: no order has started it.
    pub(crate) start: Option<u64>,
    pub(crate) run: Run,
    pub(crate) job: Option<Job>,
    pub(crate) summary: Vm,
    pub(crate) hardware: Hardware,
    pub(crate) done: Done,
    pub(crate) guest: Guest,
    /// Its definition at its start. Later changes are only in `hardware`.
    xml: Arc<str>,
    /// False for a VM that is arriving, which disappears with its QEMU.
    is_persistent: bool,
    /// Whether the guest would be lost with this QEMU.
    has_guest: bool,
    /// Whether the cluster cannot know if its suspended guest has continued in another QEMU, and so may end this one.
    is_doubtful: bool,
}

impl Domain {
    pub(crate) fn has_qemu(&self) -> bool {
        !matches!(self.run, Run::Off(_) | Run::Failed)
    }

    /// Whether a migration has paused it for its last step, and has ended without a result.
    pub(crate) fn is_stranded(&self) -> bool {
        self.run == Run::Migrating && self.job.is_none()
    }
}

/// The state of one boot.
#[derive(Default)]
struct Host {
    daemon: State<Option<Arc<Process>>>,
    domains: State<BTreeMap<VmId, Domain>>,
    disks: State<BTreeMap<VmId, Disks>>,
    /// The last number of a QEMU or a job.
    numbers: State<u32>,
    events: watch::Sender<()>,
}

/// libvirt in one boot of a node. The operations that take it by value are for [`Self::call`].
#[derive(Clone)]
pub(crate) struct Libvirt {
    pub(super) node: NodeId,
    boot: Power,
    host: Arc<Host>,
}

/// The daemon's main function. It takes over the QEMUs that its predecessor has left (`qemuProcessReconnect`).
pub(crate) async fn serve() -> anyhow::Result<()> {
    let process = Process::current();
    let libvirt = Libvirt::of(process.server.id);
    sleep(world().millis(100..=2_000)).await;
    for (vm, _) in libvirt.processes() {
        libvirt.emulator(&vm).iter().for_each(migration::recover);
    }
    libvirt.host.domains.with(|all| {
        for domain in all.values_mut().filter(|it| !it.has_qemu()) {
            domain.run = Run::Off(Ended::Unknown);
        }
    });
    libvirt.host.daemon.with(|daemon| *daemon = Some(process));
    libvirt.tell();
    let _sockets = Sockets(libvirt);
    pending().await
}

/// Shows the end of the daemon to its clients when it is dropped.
struct Sockets(Libvirt);

impl Drop for Sockets {
    fn drop(&mut self) {
        self.0.tell();
    }
}

/// Waits until the clients of a daemon give it up.
async fn silence(daemon: &Process) {
    loop {
        sleep(KEEP_ALIVE).await;
        if !daemon.is_running() {
            return;
        }
    }
}

impl Libvirt {
    /// That of the present boot.
    pub(crate) fn of(node: NodeId) -> Self {
        let server = world().server(node);
        Self { node, boot: server.power(), host: server.model() }
    }

    /// Shows the events of VMs, and the start and the end of the daemon.
    pub(crate) fn watch(&self) -> watch::Receiver<()> {
        self.host.events.subscribe()
    }

    /// Waits for an event, or until the connection to a stopped daemon ends. Cancel-safe.
    pub(crate) async fn news(&self, events: &mut watch::Receiver<()>) {
        let closed = async {
            let daemon = self.daemon().await;
            silence(&daemon).await;
        };
        tokio::select! {
            _ = events.changed() => {}
            () = closed => {}
        }
    }

    fn tell(&self) {
        self.host.events.send_replace(());
    }

    fn number(&self) -> u32 {
        self.host.numbers.with(|last| {
            *last += 1;
            *last
        })
    }

    fn present_daemon(&self) -> Option<Arc<Process>> {
        self.host.daemon.with(|daemon| daemon.clone()).filter(|it| !it.has_ended())
    }

    /// Waits for the daemon, because systemd holds its sockets while it restarts.
    async fn daemon(&self) -> Arc<Process> {
        let mut events = self.watch();
        loop {
            if let Some(daemon) = self.present_daemon() {
                return daemon;
            }
            _ = events.changed().await;
        }
    }

    /// Has the daemon carry out an operation. It goes on without the caller, also after the caller has given up.
    pub(crate) fn call<T, F>(&self, operation: impl FnOnce(Self) -> F) -> Boxed<Answer<T>>
    where
        T: Send + 'static,
        F: Future<Output = Answer<T>> + Send + 'static,
    {
        let (libvirt, operation) = (self.clone(), operation(self.clone()));
        Box::pin(async move {
            let (daemon, delay) = (libvirt.daemon().await, world().millis(1..=20));
            let task = daemon.spawn(async move {
                sleep(delay).await;
                operation.await
            });
            tokio::select! {
                answer = task => answer.unwrap_or_else(|_| Err(CLOSED.to_owned())),
                () = silence(&daemon) => Err(CLOSED.to_owned()),
            }
        })
    }

    /// Asks the daemon for all VMs, running or not.
    pub(crate) fn list(&self) -> Boxed<Answer<BTreeMap<VmId, Domain>>> {
        self.call(|it| async move { Ok(it.host.domains.with(|all| all.clone())) })
    }

    /// Defines and starts a VM.
    pub(crate) async fn start(self, vm: VmId, xml: String) -> Answer<()> {
        let summary =
            trilith_node::vms::read_vm(&xml, |_| false).map_err(|error| error.to_string())?;
        let (_, hardware) = live::read(&xml).ok_or("XML error")?;
        let domain = Domain {
            start: definition::start(&xml),
            run: Run::Starting,
            job: None,
            summary,
            hardware,
            done: Done::default(),
            guest: Guest::booting(),
            xml: xml.into(),
            is_persistent: true,
            has_guest: false,
            is_doubtful: false,
        };
        let emulator = Emulator::launch(&self, vm, domain).await?;
        emulator.change(|it| {
            (it.run, it.guest, it.has_guest) = (Run::Running, Guest::booting(), true);
        })?;
        emulator.note("starts");
        Ok(())
    }

    /// Ends a QEMU. One that is frozen ignores SIGTERM, and gets SIGKILL after ten seconds.
    pub(crate) async fn destroy(self, vm: VmId) -> Answer<()> {
        let emulator = self.emulator(&vm)?;
        sleep(world().millis(if emulator.is_frozen() { 10_000..=10_500 } else { 50..=500 })).await;
        emulator.end(Why::Destroyed);
        Ok(())
    }

    /// Removes a stranded VM, and ends its QEMU.
    pub(crate) async fn abandon(self, vm: VmId) -> Answer<()> {
        let emulator = self.emulator(&vm)?;
        if emulator.with(|it| it.is_stranded())? {
            sleep(world().millis(50..=500)).await;
            emulator.end(Why::Abandoned);
        }
        Ok(())
    }

    /// Removes the definition of a VM. If it has a QEMU, it disappears with it.
    pub(crate) fn undefine(&self, vm: VmId) -> Boxed<Answer<()>> {
        self.call(|it| async move {
            it.host.domains.with(|all| match all.get_mut(&vm) {
                Some(domain) if domain.has_qemu() => domain.is_persistent = false,
                _ => drop(all.remove(&vm)),
            });
            it.tell();
            Ok(())
        })
    }

    /// The VMs that have a QEMU, with the numbers of their starts.
    pub(crate) fn processes(&self) -> Vec<(VmId, u64)> {
        self.host.domains.with(|all| {
            let active = all.iter().filter(|(_, it)| it.has_qemu());
            active.map(|(vm, it)| (vm.clone(), it.start.unwrap_or_default())).collect()
        })
    }

    pub(crate) fn executes(&self, vm: &VmId) -> bool {
        self.emulator(vm).is_ok_and(|it| it.executes())
    }

    pub(crate) fn can_write(&self, vm: &VmId) -> bool {
        self.host.disks.with(|all| all.get(vm).is_some_and(Disks::can_write))
    }

    /// Ends a QEMU without the daemon.
    pub(crate) fn end(&self, vm: &VmId, why: Why) {
        if let Ok(emulator) = self.emulator(vm) {
            emulator.end(why);
        }
    }
}
