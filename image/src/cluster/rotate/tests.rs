use std::collections::BTreeSet;

use time::OffsetDateTime;
use trilith_config::bundle::Bundle;
use trilith_config::cluster_file::{self, Config};
use trilith_config::edition::Edition;
use trilith_config::secrets::certificate::Certificate;
use trilith_config::secrets::sealing::Sealer;
use trilith_config::secrets::services::{Entry, LibvirtUse};
use trilith_types::names::NodeId;

use super::*;

const HOMELAB: &str = include_str!("../../../../tests/clusters/valid/homelab.yaml");

fn start() -> (Config, ClusterSecrets, OffsetDateTime) {
    let config = cluster_file::load(HOMELAB).unwrap();
    let now = OffsetDateTime::now_utc();
    let secrets = make::cluster(&config, Vec::new(), now).unwrap();
    (config, secrets, now)
}

fn node() -> NodeId {
    NodeId::try_from(1).unwrap()
}

fn bundle(config: &Config, secrets: &ClusterSecrets) -> Bundle {
    let node = node();
    let share = secrets.share(config, config.node(node).unwrap()).unwrap();
    let signer = &secrets.authority.current.key;
    Bundle::parse(&Bundle::write(node, HOMELAB, &share, Edition::default(), signer).unwrap())
        .unwrap()
}

/// Whether a node with the bundle `here` trusts the certificate of a node with the bundle `there`.
fn trusts(here: &Bundle, there: &Bundle) -> bool {
    let trusted = Certificate::read_all(&here.secrets.identity.authority).unwrap();
    let other = Certificate::read(&there.secrets.identity.certificate).unwrap();
    trusted.iter().any(|authority| other.is_signed_by(authority))
}

#[test]
fn nodes_trust_each_other_at_each_step_of_replacing_the_authority() {
    let (config, mut secrets, now) = start();
    let first = secrets.authority.current.clone();
    let mut bundles = vec![bundle(&config, &secrets)];
    for step in ["step 1 of 3", "step 2 of 3", "step 3 of 3"] {
        let said = rotate(&mut secrets, &config, &Kind::Authority, now).unwrap();
        assert!(said.starts_with(step), "{said}");
        bundles.push(bundle(&config, &secrets));
        let [.., before, after] = bundles.as_slice() else { unreachable!() };
        assert!(trusts(before, after) && trusts(after, before), "{step}");
    }
    let trusted =
        |at: usize| Certificate::read_all(&bundles[at].secrets.identity.authority).unwrap().len();
    assert_eq!([trusted(0), trusted(1), trusted(2), trusted(3)], [1, 2, 2, 1]);
    assert!(!trusts(&bundles[3], &bundles[0]), "the old one counts no more");
    assert_ne!(secrets.authority.current, first);
    assert_eq!((&secrets.authority.next, &secrets.authority.last), (&None, &None));
}

#[test]
fn replacing_a_secret_changes_no_other_secret() {
    let (config, before, now) = start();
    let mut seen = BTreeSet::new();
    for (name, kind) in Kind::all(&before) {
        if matches!(kind, Kind::Authority | Kind::OperatorAuthority) {
            continue;
        }
        let mut after = before.clone();
        rotate(&mut after, &config, &kind, now).unwrap();
        bundle(&config, &after);
        let changed = changed(&before, &after);
        let count = if kind == Kind::Certificates { 5 } else { 1 };
        assert_eq!(changed.len(), count, "{name}: {changed:?}");
        assert!(
            kind == Kind::Operator || seen.insert(changed),
            "{name} replaces what another does"
        );
    }
}

#[test]
fn sealed_secrets_open_after_every_replacement() {
    let (config, mut secrets, now) = start();
    let keys = |secrets: &ClusterSecrets| Sealer::of(&bundle(&config, secrets).secrets).unwrap();
    let stolen = keys(&secrets);
    let old = stolen.seal("alice", "old").unwrap();
    for (_, kind) in Kind::all(&secrets) {
        rotate(&mut secrets, &config, &kind, now).unwrap();
    }
    rotate(&mut secrets, &config, &Kind::PeerKey, now).unwrap();
    assert_eq!(keys(&secrets).open("alice", &old).unwrap().reveal(), "old");
    assert!(stolen.open("alice", &keys(&secrets).seal("alice", "new").unwrap()).is_err());
}

/// Returns the names of the secrets that differ, with one entry for each Ceph key.
fn changed(before: &ClusterSecrets, after: &ClusterSecrets) -> Vec<String> {
    let ClusterSecrets { operator, nodes, ceph, zookeeper, postgres, bgp, .. } = after;
    let own = |of: &ClusterSecrets, host: bool| -> Vec<String> {
        let pick = |own: &super::super::store::NodeOwn| {
            let secret = if host { &own.ssh_host_key } else { &own.identity.key };
            secret.reveal().to_owned()
        };
        of.nodes.values().map(pick).collect()
    };
    assert_eq!(nodes.len(), before.nodes.len());
    let service = |entry: Entry| {
        let name = if entry == Entry::Patroni { entry.name() } else { entry.of_node(node()) };
        before.named[&name] != after.named[&name]
    };
    let mut names: Vec<String> = [
        ("operator", *operator != before.operator),
        ("identities", own(before, false) != own(after, false)),
        ("host keys", own(before, true) != own(after, true)),
        ("zookeeper agent", zookeeper.agent != before.zookeeper.agent),
        ("zookeeper patroni", zookeeper.patroni != before.zookeeper.patroni),
        ("postgres superuser", postgres.superuser != before.postgres.superuser),
        ("postgres replication", postgres.replication != before.postgres.replication),
        ("postgres rewind", postgres.rewind != before.postgres.rewind),
        ("bgp", *bgp != before.bgp),
        ("peer key", before.named[&Entry::PeerKey.name()] != after.named[&Entry::PeerKey.name()]),
        ("libvirt", service(Entry::Libvirt)),
        ("patroni", service(Entry::Patroni)),
        ("api", service(Entry::Api)),
    ]
    .into_iter()
    .filter(|(_, changed)| *changed)
    .map(|(name, _)| name.to_owned())
    .collect();
    let keys = ceph.keys.iter().filter(|(entity, key)| before.ceph.keys.get(*entity) != Some(key));
    names.extend(keys.map(|(entity, _)| entity.clone()));
    names
}

/// In a cluster of an older release, live migration works between all nodes at each step. In the end libvirt no longer
/// accepts the general certificates, nor any of a hypervisor.
#[test]
fn libvirt_gets_separate_certificates_in_three_steps() {
    let (config, mut secrets, now) = start();
    let accepted = |secrets: &ClusterSecrets| {
        let own = bundle(&config, secrets).secrets;
        (own.libvirt_use(), own.libvirt_is_for_coordinators())
    };
    let last = (LibvirtUse::Own, true);
    assert_eq!(accepted(&secrets), last, "a new cluster");
    secrets.named.clear();
    make::complete(&mut secrets, &config, now).unwrap();
    let mut uses = vec![accepted(&secrets)];
    for step in ["step 1 of 3", "step 2 of 3", "step 3 of 3", "replaced"] {
        let said = rotate(&mut secrets, &config, &Kind::Libvirt, now).unwrap();
        assert!(said.starts_with(step), "{said}");
        uses.push(accepted(&secrets));
    }
    assert_eq!(
        uses[..3],
        [LibvirtUse::General, LibvirtUse::Both, LibvirtUse::Own].map(|it| (it, false))
    );
    assert_eq!(uses[3..], [last, last]);
}

#[test]
fn the_old_agent_password_is_valid_until_all_nodes_have_the_new_one() {
    let (config, mut secrets, now) = start();
    let first = secrets.zookeeper.agent.clone();
    let mut step = || {
        let said = rotate(&mut secrets, &config, &Kind::ZooKeeper(Keeper::Agent), now).unwrap();
        let bundle = bundle(&config, &secrets).secrets;
        (said, bundle.zookeeper.agent.clone(), bundle.further(Entry::FormerAgent).cloned())
    };
    let (said, second, former) = step();
    assert!(said.starts_with("step 1 of 2") && second != first, "{said}");
    assert_eq!(former, Some(first));
    let (said, third, former) = step();
    assert!(said.starts_with("step 2 of 2"), "{said}");
    assert_eq!((third, former), (second, None));
}

/// Whether the ports for operators and the services between nodes trust the read-only operator in `of`.
fn admits(node: &Bundle, of: &ClusterSecrets) -> [bool; 2] {
    let operator = Certificate::read(&of.operator.certificate).unwrap();
    [node.secrets.operator_authorities(), &node.secrets.identity.authority].map(|trusted| {
        Certificate::read_all(trusted).unwrap().iter().any(|it| operator.is_signed_by(it))
    })
}

/// The nodes get the bundles of each step from an operator whose certificate was made after that step.
#[test]
fn operators_reach_the_nodes_at_each_step_and_earlier_ones_are_refused_in_the_end() {
    let (config, new, now) = start();
    let old = make::for_any_release(&config, Vec::new(), now).unwrap();
    assert_eq!(admits(&bundle(&config, &new), &new), [true, false]);
    assert_eq!(admits(&bundle(&config, &old), &old), [true, true]);
    for (first, kind, steps, is_shared) in [
        (&new, Kind::OperatorAuthority, 2, false),
        (&new, Kind::Authority, 3, false),
        (&old, Kind::OperatorAuthority, 2, false),
        (&old, Kind::Authority, 3, true),
    ] {
        let mut secrets = first.clone();
        for step in 1..=steps {
            let before = bundle(&config, &secrets);
            let said = rotate(&mut secrets, &config, &kind, now).unwrap();
            assert!(said.starts_with(&format!("step {step} of {steps}")), "{said}");
            assert!(admits(&before, &secrets)[0], "{kind:?}, step {step}");
        }
        let last = bundle(&config, &secrets);
        assert_eq!(admits(&last, &secrets), [true, is_shared], "{kind:?}");
        assert!(!admits(&last, first)[0], "{kind:?}");
    }
}
