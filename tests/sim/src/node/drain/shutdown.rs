//! `trilith-drain leave` and `trilith-drain end`, with the waits of [`trilith_protocol::shutdown::wait`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hyper::Request;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use trilith_host::fs;
use trilith_host::task::{JoinSet, within};
use trilith_node::vms::live::Action;
use trilith_node::vms::orders::AGAIN;
use trilith_protocol::shutdown::wait::Wait;
use trilith_protocol::shutdown::{ADVICE, Answer, ENDING, MOVING};
use trilith_types::names::{NodeId, VmId};
use trilith_types::vms::{ORDERS, Orders, SHUTDOWN_TIMEOUT};

use super::{Drain, ask};
use crate::node::libvirt::{Libvirt, Run};
use crate::world::process::Process;
use crate::world::world;

/// The keeper's mark of a fenced node.
const FENCED: &str = "/run/trilith-keeper/fenced";
/// The time between two looks.
const PERIOD: Duration = Duration::from_millis(500);
/// The time limit for the controller's answer.
const LIMIT: Duration = Duration::from_secs(5);
/// The time limit for the list of VMs.
const LIST: Duration = Duration::from_mins(2);
/// The time after which a VM that was switched off is left to systemd.
const CUT: Duration = Duration::from_secs(45);

/// Stops the unit `drain`, and runs both commands.
pub(crate) async fn run(node: NodeId) {
    let server = world().server(node);
    if !server.is_up() {
        return;
    }
    server.stop_unit("drain");
    let (boot, libvirt) = (server.power(), Libvirt::of(node));
    let process = Process::new(&server, "shutdown");
    let commands = async {
        leave(&libvirt).await;
        end(&libvirt).await;
    };
    tokio::select! {
        biased;
        () = server.leaves(boot) => {}
        () = within(Arc::<Process>::clone(&process), commands) => {}
    }
    process.kill();
}

async fn leave(libvirt: &Libvirt) {
    if fs::exists(FENCED) || running(libvirt).await.is_empty() {
        return;
    }
    drop(fs::replace(MOVING, ""));
    let mut mover = JoinSet::new();
    mover.spawn(keep_moving());
    let (begin, mut wait) = (Instant::now(), Wait::default());
    while !fs::exists(FENCED) {
        let answer = answer().await;
        let doing = Drain::new().ok().and_then(|drain| drain.state.doing);
        if !wait.for_moves(&answer, doing.as_deref(), begin.elapsed().as_secs()) {
            break;
        }
        sleep(PERIOD).await;
    }
}

async fn keep_moving() {
    loop {
        drop(super::run().await);
        sleep(PERIOD).await;
    }
}

async fn end(libvirt: &Libvirt) {
    if fs::exists(FENCED) {
        return;
    }
    drop(fs::replace(ENDING, ""));
    // The question makes the controller look at the mark.
    tokio::join!(answer(), end_guests(libvirt));
    if let Ok(mut drain) = Drain::new() {
        drain.rest();
    }
    let (begin, mut wait) = (Instant::now(), Wait::default());
    while !fs::exists(FENCED) {
        let answer = answer().await;
        if wait.for_cluster(&answer, begin.elapsed().as_secs()).is_none() {
            break;
        }
        sleep(PERIOD).await;
    }
    end_guests(libvirt).await;
}

/// Shuts all VMs down together.
async fn end_guests(libvirt: &Libvirt) {
    let (mut tasks, mut asked) = (JoinSet::new(), BTreeMap::<VmId, AbortHandle>::new());
    while !fs::exists(FENCED) {
        let running = running(libvirt).await;
        for (_, task) in asked.extract_if(.., |vm, _| !running.contains(vm)) {
            task.abort();
        }
        for vm in running {
            asked.entry(vm.clone()).or_insert_with(|| tasks.spawn(end_guest(libvirt.clone(), vm)));
        }
        if asked.values().all(AbortHandle::is_finished) {
            return;
        }
        sleep(PERIOD).await;
    }
}

/// Asks a VM again and again, and switches it off after its time, which begins anew when the first request has reached it.
async fn end_guest(libvirt: Libvirt, vm: VmId) {
    let orders = fs::read(ORDERS).ok().and_then(|it| serde_json::from_slice::<Orders>(&it).ok());
    let seconds = orders.and_then(|orders| Some(orders.vms.get(&vm)?.spec.shutdown_seconds()));
    let limit = Duration::from_secs(seconds.unwrap_or(SHUTDOWN_TIMEOUT));
    let (mut end, mut is_delivered) = (Instant::now() + limit, false);
    while Instant::now() < end {
        let mut pause = PERIOD;
        if matches!(timeout_at(end, request(&libvirt, &vm)).await, Ok(Some(()))) {
            end = if is_delivered { end } else { Instant::now() + limit };
            (is_delivered, pause) = (true, Duration::from_secs(AGAIN));
        }
        sleep_until(end.min(Instant::now() + pause)).await;
    }
    drop(timeout(CUT, libvirt.call(|it| it.destroy(vm))).await);
}

/// Asks a VM to shut down; `None`: it has not got the request. If it moves, the move is cancelled first.
async fn request(libvirt: &Libvirt, vm: &VmId) -> Option<()> {
    let domain = libvirt.list().await.ok()?.remove(vm)?;
    if domain.job.is_some() {
        drop(libvirt.call(|it| it.abort(vm.clone())).await);
        return None;
    }
    if domain.done.is_held() {
        return None;
    }
    if domain.run == Run::Suspended {
        libvirt.call(|it| it.change(vm.clone(), Action::Resume, domain.done)).await.ok()?;
    }
    libvirt.call(|it| it.shutdown(vm.clone())).await.ok()
}

/// The VMs that have a QEMU. Without a list from libvirt, all are left to systemd.
async fn running(libvirt: &Libvirt) -> Vec<VmId> {
    let all = timeout(LIST, libvirt.list()).await.ok().and_then(Result::ok).unwrap_or_default();
    all.into_iter().filter(|(_, it)| it.has_qemu()).map(|(vm, _)| vm).collect()
}

/// The controller's answer. One that has ended is not waited for.
async fn answer() -> Answer {
    if let Ok(request) = Request::get(ADVICE).header("host", "trilith").body(String::new())
        && let Ok(answer) = ask(request, LIMIT).await
    {
        return answer;
    }
    let controller = Process::current().server.process("controller");
    Answer { has_vms: controller.is_some_and(|it| !it.has_ended()), advice: None }
}
