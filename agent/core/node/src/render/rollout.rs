//! Renders the settings of the rollout controller, with the password of the agents' account in ZooKeeper, and its copy
//! of the node's certificate.

use std::net::IpAddr;

use trilith_config::cluster_file::dns::Publish;
use trilith_config::cluster_file::{Bmc, NetworkName, Node, Outlet, Role, Update};
use trilith_config::secrets::Secret;
use trilith_config::secrets::needs::bmc_password;
use trilith_config::secrets::services::Entry;
use trilith_types::names::{Host, SecretName};

use super::Facts;
use super::patroni::NAMESPACE;
use super::records::Accounts;
use super::tls::{self, Names};
use crate::network::desired::address;
use crate::patroni::PORT;
use crate::services::owned::rollout::{SECRETS, UNIT};
use crate::services::{Desired, DesiredUnit, File, Owner};
use settings::{
    BmcEntry, Commits, Fetch, Login, NodeEntry, OutletEntry, PATRONI, SETTINGS, Settings,
};

pub mod settings; // settings of the rollout controller

/// The rollout controller, on every node. It reads its settings only when it starts.
pub fn desired(facts: Facts<'_>) -> Desired {
    let owner = Owner::default();
    let names = Names {
        authority: Some("authority.pem"),
        certificates: &["node.pem"],
        keys: &["node.key"],
    };
    let mut desired = tls::apart(&facts.secrets.identity, SECRETS, &owner, &names);
    if facts.coordinates() {
        let common = facts.secrets.identity_of(Entry::Patroni);
        let (certificate, key) = (format!("{PATRONI}.pem"), format!("{PATRONI}.key"));
        let names = Names { authority: None, certificates: &[&certificate], keys: &[&key] };
        let identity = common.as_ref().unwrap_or(&facts.secrets.identity);
        desired.add(tls::apart(identity, SECRETS, &owner, &names));
    }
    // Serializing plain values cannot fail.
    let text = serde_json::to_string_pretty(&settings(facts)).unwrap_or_default();
    let path = format!("{SECRETS}/{SETTINGS}");
    desired.files.insert(path.clone(), File::secret(format!("{text}\n"), owner));
    let unit = DesiredUnit::default().restarts_on(format!("{SECRETS}/")).needs(path);
    desired.units.insert(UNIT, unit);
    desired
}

fn settings(facts: Facts<'_>) -> Settings {
    let patroni = &facts.config.settings.postgres.patroni;
    let update = facts.config.settings.update.as_ref();
    let seat = |node: &Node| NodeEntry {
        name: node.name.clone(),
        coordinator: node.role == Role::Coordinator,
        witness: node.witness,
        addresses: node
            .networks
            .iter()
            .flat_map(|it| &it.addresses)
            .map(|it| it.address.addr())
            .collect(),
        without_vms: !node.runs_vms,
        devices: node.vm_devices.keys().cloned().collect(),
        labels: node.labels.clone(),
        bmc: node.bmc.clone().filter(|_| facts.coordinates()).map(|it| bmc(facts, it)),
        outlets: node
            .outlets
            .iter()
            .filter(|_| facts.coordinates())
            .map(|it| outlet(facts, it.clone()))
            .collect(),
    };
    let own = address(facts.node, NetworkName::Cluster).filter(|_| facts.coordinates());
    Settings {
        node: facts.node.id,
        nodes: facts.config.nodes.values().map(|node| (node.id, seat(node))).collect(),
        zookeeper: facts.zookeeper_servers(),
        password: facts.secrets.zookeeper.agent.reveal().to_owned(),
        former: facts.secrets.further(Entry::FormerAgent).map(|it| it.reveal().to_owned()),
        records: Accounts::of(facts),
        balance: facts.config.settings.balance,
        survive: facts.config.settings.survive,
        move_bandwidth: facts.config.settings.move_bandwidth.map(|size| size.bytes() >> 20),
        relays: facts.secrets.libvirt_is_for_coordinators() && !facts.coordinates(),
        patroni: own.filter(|_| !facts.node.witness).map(|address| (address, PORT).into()),
        database: own.map(|_| format!("{NAMESPACE}{}", facts.config.name)),
        availability: facts.config.settings.availability,
        gateway: gateway(facts.node),
        dns: dns(facts),
        ups: super::ups::entry(facts),
        commits: Commits { synchronous: patroni.synchronous, max_lag: patroni.max_lag.bytes() },
        window: update.and_then(|update| update.window.clone()),
        fetch: update.map(fetch),
        domain: facts.config.domain.clone(),
    }
}

fn dns(facts: Facts<'_>) -> Option<(Publish, Secret)> {
    let publish = facts.config.settings.dns.as_ref().filter(|_| facts.coordinates())?;
    Some((publish.clone(), facts.secrets.named.get(&publish.server.secret)?.clone()))
}

/// That of IPv4 if there is one. A link-local one of IPv6 cannot be probed by its address alone.
fn gateway(node: &Node) -> Option<IpAddr> {
    let all = node.network(NetworkName::Upstream)?.addresses.iter().filter_map(|it| it.gateway);
    all.filter(|it| !matches!(it, IpAddr::V6(v6) if v6.is_unicast_link_local())).min()
}

fn bmc(facts: Facts<'_>, Bmc { address, user, secret, protocol, fingerprint }: Bmc) -> BmcEntry {
    BmcEntry { login: login(facts, address, user, secret), protocol, fingerprint }
}

fn outlet(
    facts: Facts<'_>,
    Outlet { agent, address, number, user, secret }: Outlet,
) -> OutletEntry {
    OutletEntry { login: login(facts, address, user, secret), agent, number }
}

fn login(facts: Facts<'_>, address: Host, user: String, secret: SecretName) -> Login {
    let password = bmc_password(&facts.secrets.named, &secret).cloned();
    Login { address, user, secret, password }
}

fn fetch(update: &Update) -> Fetch {
    Fetch {
        source: update.source.clone(),
        trust: update.trust.clone(),
        trial: update.trial.as_duration().as_secs(),
    }
}
