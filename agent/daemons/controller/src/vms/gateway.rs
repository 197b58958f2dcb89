//! Watches whether the gateway of the upstream network answers ([`trilith_cluster::upstream`]).

use std::io::ErrorKind;
use std::net::IpAddr;
use std::time::Duration;

use tokio::sync::watch::{self, Receiver, Sender};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tracing::warn;
use trilith_cluster::records::Snapshot;
use trilith_cluster::upstream::{Contact, Upstream, Watch, is_resolved};
use trilith_host::{fs, net, task};
use trilith_node::peers::PORT;
use trilith_node::render::rollout::settings::Settings;
use trilith_types::names::NodeId;

use super::stopping;

/// The time between two probes, and the limit of each. The kernel gives up neighbour discovery after 3 s.
const PERIOD: Duration = Duration::from_secs(4);

/// Probes until the program ends. Without a gateway, the channel is closed.
pub(super) fn follow(settings: &Settings) -> Receiver<Contact> {
    let Some(gateway) = settings.gateway else { return watch::channel(Contact::Unsure).1 };
    let (sender, contact) = watch::channel(Contact::Never);
    task::spawn(probe(gateway, settings.availability.fence_after.as_duration(), sender));
    contact
}

/// What this node reports.
pub(super) fn report(contact: Contact, me: NodeId, records: &Snapshot) -> Upstream {
    let stored = records.nodes.get(&me).map_or_default(|it| it.upstream);
    contact.report(stored, stopping::last_number(records))
}

async fn probe(gateway: IpAddr, fence_after: Duration, to: Sender<Contact>) {
    let (begin, mut watch, mut ticks) = (Instant::now(), Watch::default(), interval(PERIOD));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let contact = watch.note(answers(gateway).await, begin.elapsed(), fence_after);
        if *to.borrow() == contact {
            continue;
        }
        if contact == Contact::Lost {
            warn!(
                "the gateway {gateway} no longer answers: check the upstream cable and switch port"
            );
        }
        to.send_replace(contact);
    }
}

/// A connection makes the kernel look for the gateway, which is free to ignore the connection itself. The ARP table is
/// more reliable than the error: while many packets wait for a neighbour, most are dropped without one.
async fn answers(gateway: IpAddr) -> bool {
    let result = timeout(PERIOD, net::connect_tcp((gateway, PORT))).await;
    if gateway.is_ipv4()
        && let Ok(table) = fs::read_to_string("/proc/net/arp")
    {
        return is_resolved(&table, gateway);
    }
    let Ok(Err(error)) = result else { return true };
    !matches!(error.kind(), ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable)
}
