//! Finds out which other machines on the core networks answer, without their cooperation: a connection to a closed port
//! is refused, and an address that no machine has is reported by the kernel, because nobody answers its neighbour
//! discovery (ARP, NDP). Echo requests find out whether large packets get through to them.

mod echo; // ICMP echo requests of a given size
#[cfg(test)]
mod netns;

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use trilith_cluster::selftest::probes::{Link, Route};
use trilith_node::peers::PORT;
use trilith_node::reach::{self, Contact, Target};
use trilith_types::problem::Problem;

use super::netlink::is_resolved;

/// Timeout of a connection. The kernel gives up neighbour discovery after 3 s (`mcast_solicit` × `retrans_time`), so a
/// connection that has no result by now has found a machine that ignores it.
const LIMIT: Duration = Duration::from_secs(5);

/// The size of packets that every link passes.
const SMALL: u16 = 100;

/// Returns the contacts with an address that a machine answers for.
pub(crate) async fn contacts(targets: &[Target]) -> BTreeSet<Contact> {
    let mut tries = JoinSet::new();
    for Target { contact, address, node } in targets.iter().cloned() {
        tries.spawn_local(async move {
            let answer = timeout(LIMIT, TcpStream::connect((address, PORT))).await;
            let silent = match answer {
                Ok(result) => result.is_err_and(|error| is_silence(error.kind())),
                // While many packets wait for a gateway, the kernel drops most of them without an error.
                Err(_) => node.is_none() && matches!(is_resolved(address).await, Ok(false)),
            };
            (!silent).then_some(contact)
        });
    }
    let mut contacts = BTreeSet::new();
    let all: BTreeSet<&Contact> = targets.iter().map(|it| &it.contact).collect();
    // One answer for each contact is enough, so a node that is off causes no delay.
    while contacts.len() < all.len()
        && let Some(tried) = tries.join_next().await
    {
        contacts.extend(tried.ok().flatten());
    }
    contacts
}

/// Returns the nodes that answer small packets, but none of the size of the MTU.
pub(crate) async fn too_large(targets: &[Target]) -> Vec<Problem> {
    let mut tries = JoinSet::new();
    for target in targets.iter().cloned() {
        tries.spawn_local(async move {
            let node = target.node.as_ref()?;
            let size = u16::try_from(u32::from(node.mtu)).ok()?;
            let answers = |size| echo::answers(target.address, size);
            let (small, large) = tokio::join!(answers(SMALL), answers(size));
            (small.ok()? && !large.ok()?).then(|| reach::too_large(&target, node))
        });
    }
    let mut problems = Vec::new();
    while let Some(tried) = tries.join_next().await {
        problems.extend(tried.ok().flatten());
    }
    problems
}

/// Measures loss and MTU on all routes at once, and then the throughput on one after the other.
pub(crate) async fn measure(routes: &[Route]) -> io::Result<Vec<Link>> {
    let mut tries = JoinSet::new();
    for route in routes.iter().copied() {
        tries.spawn(async move {
            // This also resolves the address, before the packets that count.
            let is_there = echo::answers(route.address, SMALL).await.unwrap_or(false);
            let lost = if is_there { echo::lost(route.address).await } else { Ok(echo::COUNTED) };
            (route, lost, echo::answers_whole(route.address, route.mtu).await.unwrap_or(false))
        });
    }
    let mut links = Vec::new();
    for (route, lost, passes_mtu) in tries.join_all().await {
        let Route { network, peer, address, mtu, is_loaded } = route;
        let speed = if is_loaded && passes_mtu { echo::throughput(address, mtu).await? } else { 0 };
        let (sent, speed) = (echo::COUNTED, is_loaded.then_some(speed));
        links.push(Link { network, peer, mtu, passes_mtu, sent, lost: lost?, speed });
    }
    Ok(links)
}

/// Whether an error means that no machine has the address, or that this node has no way to it.
fn is_silence(error: ErrorKind) -> bool {
    matches!(
        error,
        ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable | ErrorKind::AddrNotAvailable
    )
}
