//! Finds a node whose API accepts a connection.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use trilith_cluster::vms::api::PORT;
use trilith_config::cluster_file::{Config, Node};
use trilith_config::operators;
use trilith_http::listen::BUSY_HANDSHAKE;
use url::{Host, Url};

use crate::remote::node::agent;

/// Timeout of each address of a node.
const CONNECT: Duration = Duration::from_secs(3);
/// The head start of each node over the next one.
const HEAD_START: Duration = Duration::from_millis(500);

/// How to reach the API of a node.
#[derive(Debug, Clone)]
pub(super) struct Door {
    /// Its short name.
    pub(super) name: String,
    /// The name in its certificate.
    pub(super) host: String,
    addresses: Vec<SocketAddr>,
    /// Whether it comes from a URL, and not from the cluster file.
    is_url: bool,
}

/// The number of further nodes to which redirects may still lead one request.
pub(super) struct Referrals(u8);

impl Referrals {
    /// Ends circles of redirects.
    const MOST: u8 = 3;

    /// A request without a token may contain a password, so it goes to no further node. Each node answers it.
    pub(super) fn new(has_token: bool) -> Self {
        Self(if has_token { Self::MOST } else { 0 })
    }

    /// Puts the node first to which another one refers, and returns whether that is possible. Without a cluster file,
    /// redirects are the only source of further nodes. These need a trusted certificate as well.
    pub(super) fn follow(&mut self, from: &Door, location: &str, left: &mut Vec<Door>) -> bool {
        if let Some(place) = left.iter().position(|other| other.is_at(location)) {
            left[..=place].rotate_right(1);
            return true;
        }
        // Nodes refer to addresses. An authority of the system or the site also confirms the names of strangers.
        let is_address = Url::parse(location).is_ok_and(|it| {
            it.scheme() == "https" && matches!(it.host(), Some(Host::Ipv4(_) | Host::Ipv6(_)))
        });
        if !from.is_url || !is_address || self.0 == 0 {
            return false;
        }
        let Ok(door) = Door::at(location) else { return false };
        self.0 -= 1;
        left.insert(0, door);
        true
    }
}

pub(super) fn doors(config: &Config) -> Vec<Door> {
    let others = config.nodes.values().filter(|node| !config.coordinators.contains(&node.id));
    let door = |node: &Node| Door {
        name: node.name.to_string(),
        host: format!("{}.{}", node.name, config.domain),
        addresses: operators::addresses(node).iter().map(|ip| SocketAddr::new(*ip, PORT)).collect(),
        is_url: false,
    };
    config.coordinator_nodes().chain(others).map(door).collect()
}

impl Door {
    /// Resolves the host of a URL.
    pub(super) fn at(location: &str) -> Result<Self> {
        let url = Url::parse(location)?;
        let host = url.host_str().context("the URL has no host")?.trim_matches(['[', ']']);
        let addresses =
            url.socket_addrs(|| Some(PORT)).with_context(|| format!("cannot resolve {host}"))?;
        Ok(Self { name: host.to_owned(), host: host.to_owned(), addresses, is_url: true })
    }

    /// Replaces the addresses of the node.
    pub(super) fn redirect_to(&mut self, address: IpAddr) {
        self.addresses = vec![SocketAddr::new(address, PORT)];
    }

    /// Whether an address, such as `https://n1.lab.example/v1/vms`, leads to this node.
    pub(super) fn is_at(&self, location: &str) -> bool {
        let url = Url::parse(location).ok();
        let Some(host) = url.as_ref().and_then(Url::host_str) else { return false };
        // IPv6 addresses are in brackets.
        let address: Option<IpAddr> = host.trim_matches(['[', ']']).parse().ok();
        host == self.host
            || host == self.name
            || self.addresses.iter().any(|own| Some(own.ip()) == address)
    }
}

/// Connects to the first node that answers. Each has a head start over the next one, so that a node that is off or hangs
/// costs little time. Removes the nodes that were tried from `left`, and adds the reasons of those that failed to `errors`.
pub(super) async fn dial(
    left: &mut Vec<Door>,
    errors: &mut Vec<String>,
    tls: &TlsConnector,
) -> Result<Option<(Door, TlsStream<TcpStream>)>> {
    // After a node has given a reason, that is more useful than a long wait for a node that may hang.
    let handshake = if errors.is_empty() { BUSY_HANDSHAKE } else { CONNECT };
    let mut tries = JoinSet::new();
    for (place, node) in (0..).zip(left.iter().cloned()) {
        let tls = tls.clone();
        tries.spawn(async move {
            sleep(HEAD_START * place).await;
            let stream =
                agent::dial_patiently(&node.host, &node.addresses, &tls, CONNECT, handshake).await;
            (node, stream)
        });
    }
    while let Some(done) = tries.join_next().await {
        let (node, stream) = done.context("a connection was interrupted")?;
        left.retain(|other| other.host != node.host);
        match stream {
            Ok(stream) => return Ok(Some((node, stream))),
            Err(error) if node.is_url && agent::is_of_certificate(&error) => {
                let (name, why) = (&node.name, error.root_cause());
                errors.push(format!(
                    "node {name}: {why}; a new certificate authority needs a new `trilith login`"
                ));
            }
            Err(error) => errors.push(format!("node {}: {error:#}", node.name)),
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use trilith_config::cluster_file::load;

    use super::*;

    #[test]
    fn only_a_login_follows_redirects_to_unknown_nodes_and_not_for_ever() {
        let (mut from, next) = (Door::at("https://192.0.2.1").unwrap(), "https://[2001:db8::2]/v1");
        let (mut referrals, mut left) = (Referrals::new(true), Vec::new());
        for _ in 0..Referrals::MOST {
            assert!(referrals.follow(&from, next, &mut left));
            assert_eq!(left.pop().unwrap().host, "2001:db8::2");
        }
        assert!(!referrals.follow(&from, next, &mut left));
        from.is_url = false;
        assert!(!Referrals::new(true).follow(&from, next, &mut left));
    }

    #[test]
    fn a_redirect_leads_a_token_only_to_an_address_and_a_password_nowhere() {
        let from = Door::at("https://192.0.2.1").unwrap();
        for (has_token, next) in
            [(true, "https://localhost"), (true, "http://192.0.2.2"), (false, "https://192.0.2.2")]
        {
            assert!(!Referrals::new(has_token).follow(&from, next, &mut Vec::new()), "{next}");
        }
    }

    #[test]
    fn coordinators_are_asked_first_and_found_by_name_and_address() {
        let config = load(include_str!("../../../../tests/clusters/valid/lab.yaml")).unwrap();
        let doors = doors(&config);
        let names: Vec<&str> = doors.iter().map(|door| &*door.name).collect();
        assert_eq!(names, ["n1", "n2", "n3", "n4"]);
        let at = |location: &str| doors.iter().position(|door| door.is_at(location));
        for location in
            ["https://n3.lab.example.net/v1/vms", "https://n3/", "https://10.30.0.3:443/"]
        {
            assert_eq!(at(location), Some(2), "{location}");
        }
        assert_eq!((at("https://n3.example.net/"), at("/vms"), at("")), (None, None, None));
    }
}
