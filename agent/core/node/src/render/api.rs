//! Renders the settings of the API for VMs, with its own certificate. On coordinators it also gets the key of Ceph with
//! which it writes images and the first settings of VMs.

use trilith_config::cluster_file::api::Api;
use trilith_config::cluster_file::{NetworkName, Node, Role};
use trilith_config::operators;
use trilith_config::secrets::sealing::Sealer;
use trilith_config::secrets::services::Entry;
use trilith_types::names::{MacAddr, NodeName, SecretName};

use super::Facts;
use super::records::Accounts;
use super::tls::{self, Names};
use crate::ceph::keyrings::keyring;
use crate::ceph::keys::ENTITY;
use crate::services::owned::api::{KIT, SECRETS, UNIT};
use crate::services::{Desired, DesiredUnit, File, Owner};
use settings::{NodeEntry, OPERATORS, SETTINGS, Settings};

pub mod settings; // settings of the API

/// The user of the API.
const USER: &str = "trilith-api";

/// The API, on every node. It reads its settings only when it starts.
pub fn desired(facts: Facts<'_>) -> Desired {
    let owner = Owner::new(USER, USER);
    // A bundle from an older release has no certificate for the API. The node's own has the same names.
    let own = facts.secrets.identity_of(Entry::Api);
    let identity = own.as_ref().unwrap_or(&facts.secrets.identity);
    let mut desired = tls::apart(identity, SECRETS, &owner, &Names::USUAL);
    let operators = File::secret(facts.secrets.operator_authorities().to_owned(), owner.clone());
    desired.files.insert(format!("{SECRETS}/{OPERATORS}"), operators);
    if let Some(key) = facts.secrets.ceph.keys.get(ENTITY).filter(|_| facts.coordinates()) {
        let file = File::secret(keyring(ENTITY, key), owner.clone());
        desired.files.insert(format!("{SECRETS}/ceph.{ENTITY}.keyring"), file);
    }
    if let Some(kit) = &facts.secrets.recovery {
        desired.files.insert(KIT.into(), File::secret(kit.text(), owner.clone()));
    }
    // Serializing plain values cannot fail.
    let text = serde_json::to_string_pretty(&settings(facts)).unwrap_or_default();
    let path = format!("{SECRETS}/{SETTINGS}");
    desired.files.insert(path.clone(), File::secret(format!("{text}\n"), owner));
    let unit = DesiredUnit::default().restarts_on(format!("{SECRETS}/")).needs(path);
    desired.units.insert(UNIT, unit);
    desired
}

/// The Ethernet addresses of a node, each with its name.
fn macs(node: &Node) -> impl Iterator<Item = (MacAddr, NodeName)> {
    node.macs().map(move |mac| (*mac, node.name.clone()))
}

fn settings(facts: Facts<'_>) -> Settings {
    let entry = |node: &Node| NodeEntry {
        name: node.name.clone(),
        coordinator: node.role == Role::Coordinator,
        witness: node.witness,
        without_vms: !node.runs_vms,
        addresses: operators::addresses(node),
        devices: node.vm_devices.keys().cloned().collect(),
        labels: node.labels.clone(),
    };
    let api = facts.config.settings.api.as_ref();
    let secret = |name: &SecretName| facts.secrets.named.get(name).cloned();
    Settings {
        cluster: facts.config.name.clone(),
        node: facts.node.id,
        nodes: facts.config.nodes.values().map(|node| (node.id, entry(node))).collect(),
        macs: facts.config.nodes.values().flat_map(macs).collect(),
        floating: facts.floating(NetworkName::Upstream).collect(),
        survive: facts.config.settings.survive,
        declined: facts.config.settings.declined.clone(),
        has_receiver: !facts.config.settings.alerts.receivers.is_empty(),
        has_heartbeat: facts.config.settings.alerts.heartbeat.is_some(),
        balance: facts.config.settings.balance,
        site: facts.config.site(),
        backups: facts.config.settings.backups.clone(),
        zookeeper: facts.zookeeper_servers(),
        accounts: Accounts::of(facts),
        peer_key: facts.secrets.further(Entry::PeerKey).cloned(),
        pvc: facts.config.settings.pvc.clone(),
        api: api.cloned(),
        site_certificate: facts.secrets.further(Entry::SiteCertificate).cloned(),
        acme_tsig: api.and_then(Api::tsig_secret).and_then(secret),
        oidc_secret: api.and_then(Api::oidc_secret).and_then(secret),
        sealer: Sealer::of(facts.secrets),
    }
}
