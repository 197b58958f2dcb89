//! Observations and steps of the subject `vms`, as the agent's adapter makes them (`system/vms.rs`).

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{Notify, oneshot, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until, timeout};
use trilith_cluster::vms::stops::Delivery;
use trilith_host::{Boxed, task};
use trilith_node::vms::late::LateSteps;
use trilith_node::vms::live::{Action, FROZEN, Hardware, Recent};
use trilith_node::vms::orders::{Observed, Starts, Step, left};
use trilith_types::names::VmId;
use trilith_types::vms::{ORDERS, Orders, Power, RunState, Seen, volumes};

use crate::node::libvirt::{Answer, Domain, Libvirt, Run};
use crate::world::server::Server;
use crate::world::{State, world};

/// The time limit of a call.
const LIMIT: Duration = Duration::from_secs(25);
/// The time until the next observation, for a change that causes no event.
const SOON: Duration = Duration::from_secs(5);
/// The time after which a request to shut down counts as delivered although its call lasts.
const DELIVERY: Duration = Duration::from_secs(10);

/// The calls that wait for guests: the beginning of each, and after its end whether it has succeeded.
#[derive(Default)]
struct Calls(BTreeMap<VmId, (Instant, Arc<OnceLock<bool>>)>);

impl Calls {
    fn begin(&mut self, vm: VmId, call: Boxed<Answer<()>>, news: &Arc<Notify>) {
        self.0.entry(vm).or_insert_with(|| {
            let (result, news) = (Arc::new(OnceLock::new()), Arc::clone(news));
            let end = Arc::clone(&result);
            task::spawn(async move {
                let is_done = call.await.is_ok();
                end.get_or_init(|| is_done);
                news.notify_one();
            });
            (Instant::now(), result)
        });
    }

    fn collect(&mut self) -> BTreeMap<VmId, bool> {
        let ended = self.0.extract_if(.., |_, (_, end)| end.get().is_some());
        ended.map(|(vm, (_, end))| (vm, end.get() == Some(&true))).collect()
    }

    fn age(&self, vm: &VmId) -> Option<Duration> {
        self.0.get(vm).map(|(since, _)| since.elapsed())
    }
}

/// The memory of one process of the agent.
pub(super) struct Adapter {
    server: Arc<Server>,
    libvirt: Libvirt,
    /// The notes about starts, which last as long as the boot.
    starts: Arc<State<Starts>>,
    events: watch::Receiver<()>,
    files: watch::Receiver<()>,
    /// Notified at the end of each call that nobody waits for.
    news: Arc<Notify>,
    /// The file with the orders, and its content.
    orders: (Option<Vec<u8>>, Option<Orders>),
    /// The last call. While it lasts, no other one begins.
    last: Option<AbortHandle>,
    /// The steps that have outlasted [`LIMIT`].
    late: LateSteps<AbortHandle>,
    again: Option<Instant>,
    /// The last request to shut down, and its result.
    asked: BTreeMap<VmId, (Instant, Delivery)>,
    recent: BTreeMap<VmId, (Recent, Instant)>,
    shutdowns: Calls,
    freezes: Calls,
}

impl Adapter {
    pub(super) fn new(server: &Arc<Server>) -> Self {
        let libvirt = Libvirt::of(server.id);
        Self {
            server: Arc::clone(server),
            starts: server.model(),
            events: libvirt.watch(),
            libvirt,
            files: server.watch_file(ORDERS),
            news: Arc::default(),
            orders: (None, None),
            last: None,
            late: LateSteps::default(),
            again: None,
            asked: BTreeMap::new(),
            recent: BTreeMap::new(),
            shutdowns: Calls::default(),
            freezes: Calls::default(),
        }
    }

    /// Reads the orders, and then asks libvirt.
    pub(super) async fn observe(&mut self) -> Observed {
        self.events.mark_unchanged();
        self.read_orders();
        let mut observed = Observed {
            boot: self.server.boot_id(),
            orders: self.orders.1.clone(),
            starts: self.starts.with(|starts| starts.clone()),
            recent: self.follow_freezes(),
            kvm: true,
            ..Observed::default()
        };
        self.late.retain(|call| !call.is_finished());
        let domains = self.call(self.libvirt.list()).await.and_then(Result::ok);
        let is_calm = |it: &Domain| {
            it.job.is_none()
                && it.run != Run::Migrating
                && !it.done.frozen
                && it.done.mirror.is_none()
        };
        let is_calm = domains.as_ref().is_some_and(|all| all.values().all(is_calm));
        if let Some(domains) = domains {
            let states = domains
                .into_iter()
                .filter_map(|(vm, it)| Some((vm.clone(), read(vm, it, &mut observed)?)));
            let mut states: BTreeMap<VmId, Seen> = states.collect();
            for (vm, seen) in &mut states {
                seen.live.agent &= !super::is_broken(self.libvirt.node, vm);
            }
            for vm in self.late.vms() {
                observed.hardware.remove(&vm);
                observed.stranded.remove(&vm);
            }
            self.late.show_starts(&mut states);
            self.follow_shutdowns(&mut states, &observed.hardware);
            observed.domains = Some(states);
        }
        self.again = (!is_calm || !self.asked.is_empty()).then(|| Instant::now() + SOON);
        let asked = self.asked.iter().map(|(vm, (at, _))| (vm.clone(), at.elapsed().as_secs()));
        Observed { asked: asked.collect(), ..observed }
    }

    fn read_orders(&mut self) {
        let file = self.server.read(ORDERS);
        if file == self.orders.0 {
            return;
        }
        let orders = file.as_deref().map(serde_json::from_slice::<Orders>).transpose();
        if let Err(error) = &orders {
            world()
                .violate(format_args!("orders: {} cannot parse them: {error}", self.server.name));
        }
        self.orders = (file, orders.ok().flatten());
    }

    fn follow_freezes(&mut self) -> BTreeMap<VmId, Recent> {
        for vm in self.freezes.collect().into_keys() {
            self.recent.entry(vm).and_modify(|(_, at)| *at = Instant::now());
        }
        let lasts = |vm: &VmId| self.freezes.age(vm).is_some();
        self.recent.retain(|vm, (_, at)| lasts(vm) || at.elapsed().as_secs() < FROZEN);
        let all = self.recent.iter();
        all.map(|(vm, (it, _))| (vm.clone(), if lasts(vm) { Recent::Call } else { *it })).collect()
    }

    fn follow_shutdowns(
        &mut self,
        states: &mut BTreeMap<VmId, Seen>,
        hardware: &BTreeMap<VmId, Hardware>,
    ) {
        let ended = self.shutdowns.collect();
        self.asked.retain(|vm, (_, delivery)| {
            let order = self.orders.1.as_ref().and_then(|it| it.vms.get(vm));
            let is_off = order.is_some_and(|order| order.power == Power::Off);
            let Some(seen) = states.get_mut(vm).filter(|it| is_off && it.state.has_qemu()) else {
                return false;
            };
            let is_free = hardware.contains_key(vm) && self.freezes.age(vm).is_none();
            let lasts = is_free && self.shutdowns.age(vm) >= Some(DELIVERY);
            delivery.follow(ended.get(vm).copied().or(lasts.then_some(true)), is_free);
            seen.live.asked = delivery.is_over();
            true
        });
    }

    /// Carries out a step, unless a late call of its VM lasts. The next observation shows whether it has failed.
    pub(super) async fn apply(&mut self, step: Step) {
        if self.late.blocks(&step) {
            return;
        }
        let was_free = !self.is_busy();
        self.carry_out(step.clone()).await;
        if was_free
            && self.is_busy()
            && self.late.has_room()
            && let Some(call) = self.last.take()
        {
            self.late.add(step, call);
        }
    }

    async fn carry_out(&mut self, step: Step) {
        let libvirt = self.libvirt.clone();
        let call = match step {
            Step::NameLink(_) => return,
            Step::Note(vm, seen) => return self.note(vm, seen),
            Step::Start { vm, start, definition, name: _ } => {
                return self.start(vm, start, definition).await;
            }
            Step::Shutdown(vm) => {
                let delivery = self.asked.get(&vm).map_or_default(|(_, it)| *it);
                self.asked.insert(vm.clone(), (Instant::now(), delivery));
                let call = libvirt.call(|it| it.shutdown(vm.clone()));
                return self.shutdowns.begin(vm, call, &self.news);
            }
            Step::Change(vm, action @ (Action::Freeze | Action::Thaw), done) => {
                let recent = if action == Action::Freeze { Recent::Freeze } else { Recent::Thaw };
                self.recent.insert(vm.clone(), (recent, Instant::now()));
                let call = libvirt.call(|it| it.change(vm.clone(), action, done));
                return self.freezes.begin(vm, call, &self.news);
            }
            Step::Change(vm, action, done) => libvirt.call(|it| it.change(vm, action, done)),
            Step::Forget(vm) => libvirt.undefine(vm),
            Step::Abandon(vm) => libvirt.call(|it| it.abandon(vm)),
            Step::Cut(vm) => libvirt.call(|it| it.destroy(vm)),
        };
        self.call(call).await;
    }

    async fn start(&mut self, vm: VmId, start: u64, xml: String) {
        if self.is_busy() {
            return;
        }
        self.note(vm.clone(), left(start));
        let call = self.libvirt.call(|it| it.start(vm.clone(), xml));
        if let Some(Err(error)) = self.call(call).await {
            world().note(format_args!("VM {vm} cannot start on {}: {error}", self.server.name));
            self.note(vm, Seen::new(start, RunState::Failed { error }));
        }
    }

    fn note(&self, vm: VmId, seen: Seen) {
        self.starts.with(|starts| starts.insert(vm, seen));
    }

    fn is_busy(&self) -> bool {
        self.last.as_ref().is_some_and(|call| !call.is_finished())
    }

    /// Calls libvirt; `None`: this call or an earlier one is late, and goes on.
    async fn call<T: Send + 'static>(&mut self, call: Boxed<Answer<T>>) -> Option<Answer<T>> {
        if self.is_busy() {
            return None;
        }
        let ((answer, answered), news) = (oneshot::channel(), Arc::clone(&self.news));
        let call = task::spawn(async move {
            if answer.send(call.await).is_err() {
                news.notify_one();
            }
        });
        self.last = Some(call.abort_handle());
        timeout(LIMIT, answered).await.ok()?.ok()
    }

    /// Waits until the next observation may differ from the last one. Cancel-safe.
    pub(super) async fn changed(&mut self) {
        let Self { server, libvirt, events, files, news, orders, again, .. } = self;
        let new_orders =
            async { while server.read(ORDERS) == orders.0 && files.changed().await.is_ok() {} };
        let due = async {
            match *again {
                Some(time) => sleep_until(time).await,
                None => pending().await,
            }
        };
        tokio::select! {
            () = libvirt.news(events) => {}
            () = news.notified() => {}
            () = new_orders => {}
            () = due => {}
        }
    }
}

/// The state of a VM that an order has started. Its hardware, and whether it is stranded, go into `observed` (`system/vms/domains.rs`).
fn read(vm: VmId, domain: Domain, observed: &mut Observed) -> Option<Seen> {
    let start = domain.start?;
    let state = match domain.run {
        Run::Running => RunState::Running,
        Run::Suspended if domain.done.control.suspended => RunState::Running,
        Run::Starting | Run::Suspended | Run::Migrating | Run::DiskError => RunState::Paused,
        Run::Off(why) => return Some(Seen::new(start, RunState::Ended { why })),
        Run::Failed => {
            return Some(Seen::new(start, RunState::Failed { error: "see the VM's log".into() }));
        }
    };
    observed.stranded.extend(domain.is_stranded().then(|| vm.clone()));
    let Domain { run, job, hardware, done, guest, .. } = domain;
    let mut seen = Seen::new(start, state);
    let ids = hardware.disks.keys().filter_map(|volume| volume.strip_prefix(volumes::SEPARATE));
    seen.live.volumes = ids.filter_map(|id| id.to_owned().try_into().ok()).collect();
    (seen.live.done, seen.live.agent) = (done, guest.has_agent());
    // A gateway reports its address once it has booted.
    let share = observed.orders.as_ref().and_then(|it| it.vms.get(&vm)?.spec.share.as_ref());
    seen.live.addresses.extend(share.filter(|_| guest.has_agent()).map(|it| it.address.addr()));
    seen.live.disk_error = run == Run::DiskError;
    if seen.state == RunState::Running && job.is_none() {
        observed.hardware.insert(vm, Hardware { paused: run == Run::Suspended, ..hardware });
    }
    Some(seen)
}
