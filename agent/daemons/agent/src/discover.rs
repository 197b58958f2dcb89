//! Lets `trilith discover` find this server, if it was booted from a medium for that and has no
//! node bundle yet, or one whose installation is not complete. [`trilith_protocol::discover`] explains the protocol.

use std::io;
use std::net::{Ipv6Addr, SocketAddr};
use std::time::Duration;

use tokio::net::UdpSocket;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::{info, warn};
use trilith_lifecycle::install::progress::accepts_bundle;
use trilith_node::network::{Desired, Network};
use trilith_protocol::discover::{ANSWER, PORT, QUESTION, set_up};

use crate::error::chain;
use crate::peers;
use crate::reconcile::{Host, HostError};
use crate::report::Report;
use crate::system::netlink::Netlink;
use crate::system::{bundle, exec};

mod api; // the API for operators
mod hardware; // the description of this server

pub(crate) use api::Inbox;

/// The pause after a failure.
const AGAIN: Duration = Duration::from_secs(5);
/// The time for which an operator can still read the status after the server has got its bundle.
const GOODBYE: Duration = Duration::from_secs(5);
/// The set of open ports in the rules of the image (`/etc/nftables.conf`).
const SET: [&str; 3] = ["inet", "trilith", "discover"];

/// Waits to be found until the server runs with a bundle, or its installation is complete. On any other
/// server, this does nothing.
pub(crate) async fn run(report: Report, inbox: Option<Inbox>) -> anyhow::Result<()> {
    let mut status = report.subscribe();
    let is_new = accepts_bundle(&status.borrow());
    if let (true, Some(identity), Some(inbox)) = (is_new, bundle::discover_key(), inbox) {
        info!("waiting to be found by `trilith discover`");
        let mut serving = JoinSet::new();
        let routes = api::routes(&report, inbox);
        serving.spawn_local(peers::serve_operators(identity, PORT, routes));
        // The last steps of an installation can fail too, and then the port opens again.
        while accepts_bundle(&status.borrow()) {
            let mut seeking = JoinSet::new();
            seeking.spawn_local(keep_cards_up());
            seeking.spawn_local(answer());
            open_port().await;
            status.wait_for(|status| !accepts_bundle(status)).await?;
            drop(seeking);
            close_port().await;
            // The operator's connection stays open and shows the end of an installation, which is a restart.
            status.wait_for(|it| it.installation.is_none() || accepts_bundle(it)).await?;
        }
        sleep(GOODBYE).await;
    }
    std::future::pending().await
}

/// Sets all network cards up, also those that appear later.
async fn keep_cards_up() {
    let mut netlink = Netlink::new();
    loop {
        if let Err(error) = set_cards_up(&mut netlink).await {
            warn!("discover: cannot read the network links: {}", chain(&*error));
            sleep(AGAIN).await;
            continue;
        }
        Host::<Network>::changed(&mut netlink).await;
    }
}

async fn set_cards_up(netlink: &mut Netlink) -> Result<(), HostError> {
    let observed = Host::<Network>::observe(netlink, &Desired::default()).await?;
    for step in set_up(&observed.links) {
        if let Err(error) = Host::<Network>::apply(netlink, &step).await {
            warn!("discover: cannot {step}: {}", chain(&*error));
        }
    }
    Ok(())
}

/// Answers the question of `trilith discover`.
async fn answer() {
    loop {
        if let Err(error) = answer_all().await {
            warn!("discover: cannot answer on port {PORT}: {}", chain(&error));
        }
        sleep(AGAIN).await;
    }
}

async fn answer_all() -> io::Result<()> {
    let socket = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, PORT)).await?;
    // One byte more than the question, to recognise longer ones.
    let mut question = [0; QUESTION.len() + 1];
    loop {
        let (length, from) = socket.recv_from(&mut question).await?;
        let is_near = matches!(from, SocketAddr::V6(from) if from.ip().is_unicast_link_local());
        if is_near && question.get(..length) == Some(QUESTION) {
            // If the answer is lost, the operator's computer asks again.
            let _ = socket.send_to(ANSWER, from).await;
        }
    }
}

/// Opens the port in the firewall. The rules of the image drop everything else.
async fn open_port() {
    let [family, table, set] = SET;
    let port = format!("{{ {PORT} }}");
    if let Err(error) = exec::run("nft", &["add", "element", family, table, set, &port]).await {
        warn!("discover: cannot open port {PORT} in the firewall: {}", chain(&error));
    }
}

/// Closes the port. Open connections stay.
async fn close_port() {
    let [family, table, set] = SET;
    // This fails if the rules of the node bundle are already in force: they do not have the set.
    let _ = exec::run("nft", &["flush", "set", family, table, set]).await;
}
