//! Live migration in the phases of libvirt's protocol 3: begin, prepare, perform, finish and confirm
//! (`src/qemu/MIGRATION.txt`). The client is `trilith-drain between`.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use trilith_config::cluster_file::NetworkName;
use trilith_host::{fs, task};
use trilith_node::vms::arrival::{KNOWN, LATE, PATIENCE, SWITCH, is_unknown, objection};
use trilith_protocol::shutdown::{ENDING, MOVING};
use trilith_types::names::{NodeId, VmId};
use trilith_types::vms::Ended;

use super::emulator::{Emulator, LOOK};
use super::{Answer, Domain, KEEP_ALIVE, Libvirt, Run};
use crate::node::vms::Guests;
use crate::world::network::Route;
use crate::world::process::Process;
use crate::world::{State, world};

#[cfg(test)]
mod tests;

/// The time after which a daemon gives up a peer that answers no keep-alives.
const SILENCE: Duration = Duration::from_secs(30);
/// The time after which TCP ends the connection between two QEMUs.
const RETRIES: Duration = Duration::from_secs(102);
const LOST: &str = "Lost connection to the other host";

/// libvirt's job for a migration, on either node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Job {
    pub(super) number: u32,
    /// The bytes that were sent.
    pub(crate) sent: u64,
    phase: Phase,
    is_aborted: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The old node waits for its client, before the copy or after it.
    Waiting,
    Copying,
    Receiving,
    /// The new node continues the CPUs.
    Finishing,
}

impl Job {
    fn new(libvirt: &Libvirt, phase: Phase) -> Self {
        Self { number: libvirt.number(), sent: 0, phase, is_aborted: false }
    }
}

/// The connection of the client to a daemon.
struct Link {
    route: Route,
    client: Arc<Process>,
    daemon: Arc<Process>,
    libvirt: Libvirt,
    is_closed: State<bool>,
}

/// The client's end of a [`Link`], which closes when it is dropped.
struct Connection(Arc<Link>);

impl Drop for Connection {
    fn drop(&mut self) {
        self.0.is_closed.with(|is_closed| *is_closed = true);
    }
}

impl Link {
    /// Waits until the calling end notices that the connection is over.
    async fn lost(&self) {
        let limit = if Process::current().unit == "libvirt" { SILENCE } else { KEEP_ALIVE };
        let mut heard = Instant::now();
        loop {
            let connects = world().network.connects(self.route);
            if connects && self.client.is_running() && self.daemon.is_running() {
                heard = Instant::now();
            }
            let is_over = self.is_closed.with(|it| *it) || self.daemon.has_ended();
            if (is_over && connects) || heard.elapsed() >= limit {
                return self.is_closed.with(|is_closed| *is_closed = true);
            }
            sleep(LOOK).await;
        }
    }
}

impl Connection {
    async fn open(to: NodeId) -> Answer<Self> {
        let (world, client) = (world(), Process::current());
        let route = Route { from: client.server.id, to, network: NetworkName::Cluster };
        let connect = async {
            world.network.pass(route).await;
            world.network.pass(route.back()).await;
            let libvirt = Libvirt::of(to);
            (libvirt.daemon().await, libvirt)
        };
        let (daemon, libvirt) = timeout(SILENCE, connect).await.map_err(|_| LOST)?;
        Ok(Self(Arc::new(Link { route, client, daemon, libvirt, is_closed: State::new(false) })))
    }

    fn link(&self) -> Arc<Link> {
        Arc::clone(&self.0)
    }

    /// Has the daemon carry out a phase. An error does not tell whether it has.
    async fn call<T: Send + 'static>(
        &self,
        phase: impl Future<Output = Answer<T>> + Send + 'static,
    ) -> Answer<T> {
        let (world, link) = (world(), &self.0);
        if link.is_closed.with(|it| *it) {
            return Err(LOST.to_owned());
        }
        let talk = async {
            sleep(world.millis(1..=20)).await;
            world.network.pass(link.route).await;
            let answer = link.daemon.spawn(phase).await.ok();
            world.network.pass(link.route.back()).await;
            // A server without power repeats no packet.
            answer.filter(|_| world.server(link.route.to).power() == link.libvirt.boot)
        };
        let answer = tokio::select! {
            answer = talk => answer,
            () = link.lost() => None,
        };
        answer.unwrap_or_else(|| Err(LOST.to_owned()))
    }
}

/// Migrates a VM, with the calling process as the client of both daemons.
pub(crate) async fn migrate(vm: VmId, from: NodeId, to: NodeId) -> Answer<()> {
    let source = Connection::open(from).await?;
    let target = Connection::open(to).await?;
    let (old, domain) = source.call(begin(source.link(), vm.clone())).await?;
    let (run, is_ordered) = (domain.run, domain.start.is_some());
    let new = target.call(prepare(target.link(), vm.clone(), domain)).await?;
    let keep_alive = async {
        target.0.lost().await;
        pending::<Answer<()>>().await
    };
    let copied = tokio::select! {
        copied = source.call(perform(old.clone(), new.clone())) => copied,
        never = keep_alive => never,
    };
    let is_sent = !target.0.is_closed.with(|it| *it);
    let finished = target.call(finish(old.clone(), new, copied.is_ok().then_some(run))).await;
    copied?;
    // libvirt would take a lost answer for a failure (`virDomainMigrateVersion3Full`), so the client ends here.
    if is_sent && finished.as_ref().is_err_and(|why| why == LOST) {
        if run == Run::Suspended && is_ordered {
            drop(old.during(None).with(|it| it.is_doubtful = true));
            drop(source.call(source.0.libvirt.clone().destroy(vm)).await);
        }
        return finished;
    }
    let has_moved = finished.is_ok();
    drop(source.call(confirm(old, has_moved)).await);
    finished
}

/// Begins the job on the old node. It ends with the connection, which leaves the VM paused if it was copied.
async fn begin(link: Arc<Link>, vm: VmId) -> Answer<(Emulator, Domain)> {
    let old = link.libvirt.emulator(&vm)?;
    old.thawed().await?;
    let domain = old.with(|it| it.clone())?;
    if domain.job.is_some() || !matches!(domain.run, Run::Running | Run::Suspended) {
        return Err("cannot migrate a domain that has a job, or is paused after an error".into());
    }
    if world().model::<Guests>().fixed.with(|it| it.as_ref() == Some(&vm)) {
        return Err("State blocked by non-migratable device".into());
    }
    let job = Job::new(&link.libvirt, Phase::Waiting);
    old.with(|it| it.job = Some(job))?;
    let old = old.during(Some(job.number));
    let own = old.clone();
    task::spawn(async move {
        link.lost().await;
        while phase(&own) == Some(Phase::Copying) {
            sleep(LOOK).await;
        }
        drop(own.with(|it| it.job = None));
    });
    Ok((old, domain))
}

/// Starts a QEMU on the new node. It ends with the connection, unless the VM has arrived.
async fn prepare(link: Arc<Link>, vm: VmId, domain: Domain) -> Answer<Emulator> {
    let end = Instant::now() + PATIENCE;
    while fs::exists(LATE) && !is_known(&domain.xml) && Instant::now() < end {
        sleep(Duration::from_millis(100)).await;
    }
    admit(&domain.xml)?;
    let job = Job::new(&link.libvirt, Phase::Receiving);
    let domain = Domain { job: Some(job), is_persistent: false, has_guest: false, ..domain };
    let new = Emulator::launch(&link.libvirt, vm, domain).await?.during(Some(job.number));
    new.change(|it| it.run = Run::Migrating)?;
    let own = new.clone();
    task::spawn(async move {
        link.lost().await;
        if phase(&own) == Some(Phase::Receiving) {
            own.exit(None, true);
        }
    });
    Ok(new)
}

/// The hook `qemu.d/arrival`.
fn admit(xml: &str) -> Answer<()> {
    if fs::exists(MOVING) || fs::exists(ENDING) {
        return Err("the new node shuts down".to_owned());
    }
    let part = objection(xml).map_err(|error| error.to_string())?;
    if let Some(part) = part.filter(|_| fs::exists(SWITCH)) {
        return Err(format!("the new node refuses this part: {part}"));
    }
    if !is_known(xml) {
        return Err("the new node has not read the record of this VM".to_owned());
    }
    Ok(())
}

fn is_known(xml: &str) -> bool {
    let known = fs::read(KNOWN).ok().and_then(|it| serde_json::from_slice(&it).ok());
    !is_unknown(xml, &known.unwrap_or_default())
}

/// Copies the VM, and leaves it paused.
async fn perform(old: Emulator, new: Emulator) -> Answer<()> {
    enter(&old, Phase::Copying)?;
    old.note(&format!("begins to move to {}", world().server(new.node()).name));
    copy(&old, &new).await.inspect_err(|_| stay(&old))?;
    enter(&old, Phase::Waiting)
}

async fn copy(old: &Emulator, new: &Emulator) -> Answer<()> {
    let world = world();
    let range = world.model::<Guests>().migration.with(|range| range.clone());
    let total = world.random(|rng| rng.u64(range));
    let route = Route { from: old.node(), to: new.node(), network: NetworkName::Cluster };
    let (mut left, mut heard) = (total, Instant::now());
    loop {
        let step = if left == 0 { world.random(|rng| rng.u64(20..=300)) } else { left.min(500) };
        if left == 0 && old.executes() {
            old.change(|it| it.run = Run::Migrating)?;
        }
        sleep(Duration::from_millis(step)).await;
        if old.with(|it| it.run == Run::DiskError || it.job.is_some_and(|job| job.is_aborted))? {
            return Err("operation aborted: migration out".to_owned());
        }
        let connects = world.network.connects(route);
        if (connects && phase(new).is_none()) || (!connects && heard.elapsed() >= RETRIES) {
            return Err("Unable to write to socket".to_owned());
        }
        heard = if connects { Instant::now() } else { heard };
        if !connects || old.is_frozen() || new.is_frozen() {
            continue;
        }
        let (run, guest, memory) = old.with(|it| (it.run, it.guest, it.hardware.memory))?;
        if left == 0 && run != Run::Running {
            return new.with(|it| it.guest = guest);
        }
        left = left.saturating_sub(step);
        let sent = memory - memory / total.max(1) * left;
        old.with(|it| it.job = it.job.map(|job| Job { sent, ..job }))?;
    }
}

/// Continues the VM on the new node in the state `run`; `None`: the copy has failed, and that QEMU ends.
async fn finish(old: Emulator, new: Emulator, run: Option<Run>) -> Answer<()> {
    let Some(run) = run else {
        new.exit(None, true);
        return Err("the migration is cancelled".to_owned());
    };
    enter(&new, Phase::Finishing)?;
    sleep(world().millis(10..=100)).await;
    new.thawed().await?;
    new.note("has arrived");
    new.change(|it| (it.run, it.job, it.is_persistent, it.has_guest) = (run, None, true, true))?;
    drop(
        old.during(None).with(|it| it.has_guest = matches!(it.run, Run::Running | Run::Suspended)),
    );
    Ok(())
}

/// Ends the QEMU on the old node, or continues the VM there.
async fn confirm(old: Emulator, has_moved: bool) -> Answer<()> {
    if has_moved {
        old.exit(None, true);
    } else {
        old.thawed().await?;
        stay(&old);
    }
    Ok(())
}

/// Ends the job on the old node, and continues the VM.
fn stay(old: &Emulator) {
    let runs_twice = old.with(|it| it.has_guest) == Ok(false);
    old.note(if runs_twice {
        "continues, because libvirt has missed its arrival"
    } else {
        "stays"
    });
    drop(old.change(|it| {
        (it.job, it.has_guest) = (None, true);
        if it.run == Run::Migrating {
            it.run = Run::Running;
        }
    }));
}

/// Ends the start or the job that an earlier daemon has left (`qemuProcessRecoverMigrationOut` and `…In`).
pub(super) fn recover(emulator: &Emulator) {
    match phase(emulator) {
        Some(Phase::Receiving | Phase::Finishing) => emulator.exit(None, true),
        Some(Phase::Copying) => stay(emulator),
        Some(Phase::Waiting) => drop(emulator.with(|it| it.job = None)),
        None if emulator.with(|it| it.run) == Ok(Run::Starting) => {
            emulator.exit(Some(Run::Off(Ended::Unknown)), true);
        }
        None => {}
    }
}

impl Libvirt {
    /// Aborts the migration of a VM to another node. That has no effect once it is copied.
    pub(crate) async fn abort(self, vm: VmId) -> Answer<()> {
        let emulator = self.emulator(&vm)?;
        emulator.thawed().await?;
        emulator.with(|it| it.job = it.job.map(|job| Job { is_aborted: true, ..job }))
    }
}

fn phase(emulator: &Emulator) -> Option<Phase> {
    Some(emulator.with(|it| it.job).ok()??.phase)
}

fn enter(emulator: &Emulator, phase: Phase) -> Answer<()> {
    emulator.with(|it| it.job = it.job.map(|job| Job { phase, ..job }))
}
