//! The two commands of `trilith-shutdown.service` ([`trilith_cluster::shutdown`]). They are separate processes, so
//! that no move begins after a VM was asked to shut down: on another node, it would stay off.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::Result;
use hyper::Request;
use tokio::net::UnixStream;
use trilith_node::render::rollout::settings::SOCKET;
use trilith_protocol::shutdown::wait::Wait;
use trilith_protocol::shutdown::{ADVICE, Answer, ENDING, MOVING};
use trilith_types::vms::{ORDERS, Orders};

use crate::tell::ProgressReporter;
use guests::Guests;

mod guests; // shuts VMs down through libvirt
mod progress; // the delivery of a request, and the writes of its VM
mod qemu; // the same without libvirtd

/// The keeper's mark of a fenced node. Its VMs cannot write to their disks any more.
const FENCED: &str = "/run/trilith-keeper/fenced";
/// The time between two looks.
const PERIOD: Duration = Duration::from_millis(500);
/// The time limit for the controller's answer.
const LIMIT: Duration = Duration::from_secs(5);

/// Moves away the VMs that can move.
pub(crate) fn leave() -> Result<()> {
    // No VM moves without libvirtd.
    if is_fenced() || Guests::here().listed().is_none_or(|it| it.is_empty()) {
        return Ok(());
    }
    fs::write(MOVING, "")?;
    eprintln!("this node shuts down: looking for other nodes for its VMs");
    // systemd starts no unit during a shutdown, so this process does the work of `trilith-drain.service`.
    thread::Builder::new().spawn(keep_moving)?;
    let (begin, mut wait) = (Instant::now(), Wait::default());
    while !is_fenced() {
        let (answer, doing) = (answer(), ProgressReporter::read()?.state().doing.clone());
        if !wait.for_moves(&answer, doing.as_deref(), begin.elapsed().as_secs()) {
            break;
        }
        pause(PERIOD);
    }
    Ok(())
}

fn keep_moving() {
    loop {
        if let Err(error) = crate::run::run() {
            eprintln!("{error:#}");
        }
        pause(PERIOD);
    }
}

/// Shuts the remaining VMs down, and waits until the cluster can do without the services of this node.
pub(crate) fn end() -> Result<()> {
    if is_fenced() {
        return Ok(());
    }
    // No failure may keep the later steps from being tried.
    let marked = fs::write(ENDING, "");
    // The question makes the controller look at the mark.
    let told = thread::Builder::new().spawn(answer);
    let mut guests = Guests::here();
    let ended = guests.shut_down(limits, is_fenced);
    let rested = ProgressReporter::read().and_then(|mut teller| teller.rest());
    let (begin, mut wait, mut last) = (Instant::now(), Wait::default(), String::new());
    while !is_fenced()
        && let Some(what) = wait.for_cluster(&answer(), begin.elapsed().as_secs())
    {
        if what != last {
            eprintln!("waiting for {what}");
            last = what;
        }
        pause(PERIOD);
    }
    // A VM that was admitted just before the mark may have had no QEMU at the last look.
    let ended = ended.and_then(|()| guests.shut_down(limits, is_fenced));
    eprintln!("stopping the services of this node");
    marked.and(told)?;
    ended.and(rested)
}

/// The seconds that the VMs of this node have for their shutdown, by their UUIDs.
fn limits() -> BTreeMap<String, u64> {
    let orders =
        fs::read(ORDERS).ok().and_then(|text| serde_json::from_slice::<Orders>(&text).ok());
    let orders = orders.into_iter().flat_map(|orders| orders.vms);
    orders.map(|(id, order)| (id.to_string(), order.spec.shutdown_seconds())).collect()
}

fn is_fenced() -> bool {
    Path::new(FENCED).exists()
}

/// The controller's answer. A controller that has ended does not start again, so it is not waited for.
fn answer() -> Answer {
    ask().unwrap_or_else(|_| Answer { has_vms: Path::new(SOCKET).exists(), advice: None })
}

fn ask() -> Result<Answer> {
    let request = Request::get(ADVICE).header("host", "trilith").body(String::new())?;
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let stream = UnixStream::connect(SOCKET).await?;
        Ok(serde_json::from_slice(&trilith_http::ask(stream, request, LIMIT).await?)?)
    })
}

#[expect(clippy::disallowed_methods, reason = "no event covers libvirt, the cluster and the fence")]
fn pause(time: Duration) {
    thread::sleep(time);
}
