//! Golden trees of the files of whole nodes, with fake secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use trilith_config::cluster_file::{self, Config, Node, Role};
use trilith_config::secrets::certificate::Certificate;
use trilith_config::secrets::services::{COORDINATORS, Entry, LibvirtUse, join};
use trilith_config::secrets::{Ceph, Identity, NodeSecrets, Postgres, Secret, ZooKeeper, sample};
use trilith_types::names::{NodeId, SecretName};
use trilith_types::yaml;

use super::{Facts, services};
use crate::services::owned::{self, libvirt};
use crate::services::{Desired, Owner};

const SAMPLES: [(&str, &str, &[u16]); 6] = [
    ("homelab", include_str!("../../../../../tests/clusters/valid/homelab.yaml"), &[1]),
    ("bonds", include_str!("../../../../../tests/clusters/valid/bonds.yaml"), &[2]),
    ("eight", include_str!("../../../../../tests/clusters/valid/eight.yaml"), &[1, 8]),
    ("five", include_str!("../../../../../tests/clusters/valid/five.yaml"), &[14, 300]),
    ("ring", include_str!("../../../../../tests/clusters/valid/ring.yaml"), &[1]),
    ("racks", include_str!("../../../../../tests/clusters/valid/racks.yaml"), &[1]),
];

#[test]
fn a_witness_runs_only_the_services_that_vote() {
    let file = include_str!("../../../../../tests/clusters/warnings/witness.yaml");
    let config = cluster_file::load(file).unwrap();
    let units = |id: u16| {
        let node = config.node(id.try_into().unwrap()).unwrap();
        let desired = services(Facts::new(&config, node.id, &secrets(&config, node)).unwrap());
        let names = desired.units.keys().map(|it| it.to_string().replace(node.name.as_str(), ""));
        names.collect::<BTreeSet<_>>()
    };
    let missing = Vec::from_iter(&units(1) - &units(3));
    assert_eq!(missing, ["ceph-mgr@.service", "patroni.service", "prometheus.service"]);
}

fn secret(name: impl std::fmt::Display) -> Secret {
    Secret::from(format!("secret-of-{name}"))
}

fn pem(what: &str) -> String {
    format!("-----BEGIN {what}-----\nnot a real one\n-----END {what}-----\n")
}

/// All secrets that the node could need, the same at each call.
fn secrets(config: &Config, node: &Node) -> NodeSecrets {
    let coordinates = node.role == Role::Coordinator;
    let mut entities = vec!["client.libvirt".to_owned(), "client.trilith".to_owned()];
    if coordinates {
        entities.extend(["mon.", "client.admin"].map(str::to_owned));
        entities.extend(config.coordinator_nodes().map(|node| format!("mgr.{}", node.name)));
    }
    if coordinates || !node.osds.is_empty() {
        entities.push("client.bootstrap-osd".into());
    }
    let peers = config.settings.frr.iter().flat_map(|frr| &frr.peers);
    let named: BTreeSet<&SecretName> = peers.filter_map(|peer| peer.secret.as_ref()).collect();
    let pair = join(&Secret::from(pem("PRIVATE KEY")), &pem("CERTIFICATE"));
    let certificate = |of: &str| Secret::from(pair.reveal().replace("real", &format!("real {of}")));
    let mut services = vec![
        (Entry::Libvirt.name(), certificate("libvirt")),
        (Entry::LibvirtUse.name(), Secret::from(LibvirtUse::Own.word().to_owned())),
        (Entry::LibvirtClients.name(), Secret::from(COORDINATORS.to_owned())),
        (Entry::Api.name(), certificate("api")),
        (Entry::RecordsReader.name(), secret(Entry::RecordsReader)),
    ];
    if coordinates {
        services.push((Entry::RecordsWriter.name(), secret(Entry::RecordsWriter)));
    }
    NodeSecrets {
        identity: Identity {
            authority: pem("CERTIFICATE"),
            certificate: pem("CERTIFICATE"),
            key: Secret::from(pem("PRIVATE KEY")),
        },
        ceph: Ceph {
            fsid: "5f5be4a3-1f1c-4c9b-8a53-0c7e7e9a4b11".into(),
            keys: entities.into_iter().map(|name| (name.clone(), secret(name))).collect(),
            libvirt_uuid: "0d0d7e3e-6b0e-4d7b-9b43-8c2e54f8a9c2".into(),
        },
        zookeeper: ZooKeeper {
            agent: secret("zookeeper-agent"),
            patroni: coordinates.then(|| secret("zookeeper-patroni")),
        },
        postgres: coordinates.then(|| Postgres {
            superuser: secret("postgres-superuser"),
            replication: secret("postgres-replication"),
            rewind: secret("postgres-rewind"),
        }),
        bgp: secret("bgp"),
        ssh_host_key: Secret::from(pem("OPENSSH PRIVATE KEY")),
        named: named.into_iter().map(|name| (name.clone(), secret(name))).chain(services).collect(),
        recovery: None,
    }
}

fn node_services(config: &Config, id: u16) -> Desired {
    let id = NodeId::try_from(id).unwrap();
    let secrets = secrets(config, config.node(id).unwrap());
    services(Facts::new(config, id, &secrets).unwrap())
}

#[test]
fn golden_trees() {
    for (name, text, nodes) in SAMPLES {
        let config = cluster_file::load(text).unwrap();
        for id in nodes {
            let desired = node_services(&config, *id);
            let mut tree: BTreeMap<String, String> = desired
                .files
                .iter()
                .map(|(path, file)| (path.trim_start_matches('/').into(), file.content.clone()))
                .collect();
            tree.insert("files.txt".into(), files(&desired));
            tree.insert("units.yaml".into(), units(&desired));
            trilith_golden::check_tree(&format!("render/{name}-node{id}"), &tree);
        }
    }
}

/// Modes, owners and checkers.
fn files(desired: &Desired) -> String {
    let mut text = String::new();
    for (path, file) in &desired.files {
        let checker = file.checker.map_or_else(String::new, |checker| format!(", {checker}"));
        writeln!(text, "{path} {:04o} {}{checker}", file.mode, file.owner).unwrap();
    }
    text
}

fn units(desired: &Desired) -> String {
    yaml::to_string(&desired.units).unwrap() + &yaml::to_string(&desired.instances).unwrap()
}

/// Units and files must be recognised as the agent's when they are no longer desired.
#[test]
fn all_rendered_units_and_files_are_recognised_as_owned() {
    for (_, text, nodes) in SAMPLES {
        let config = cluster_file::load(text).unwrap();
        for id in nodes {
            let desired = node_services(&config, *id);
            for unit in desired.units.keys() {
                assert!(owned::is_unit(unit), "{unit}");
            }
            for path in desired.files.keys() {
                assert!(owned::is_file(path), "{path}");
            }
            for template in desired.instances.keys() {
                assert!(owned::TEMPLATES.contains(template), "{template}");
            }
        }
    }
}

/// Every certificate and every private key in a text, each in PEM.
fn blocks<'a>(text: &'a str, label: &str) -> Vec<&'a str> {
    let end = format!("-----END {label}-----\n");
    let begin = format!("-----BEGIN {label}-----");
    text.split_inclusive(&end).filter_map(|part| Some(&part[part.find(&begin)?..])).collect()
}

/// The certificates whose key a user other than root can read, by subject, with the file.
fn readable(desired: &Desired) -> BTreeMap<String, String> {
    let texts = || desired.files.values().flat_map(|file| blocks(&file.content, "CERTIFICATE"));
    let certificates: Vec<_> = texts().map(|it| Certificate::read(it).unwrap()).collect();
    let mut found = BTreeMap::new();
    for (path, file) in desired.files.iter().filter(|(_, file)| file.owner != Owner::default()) {
        for key in blocks(&file.content, "PRIVATE KEY") {
            let key = Secret::from(key.to_owned());
            let own = certificates.iter().find(|it| it.belongs_to(&key) == Ok(true)).unwrap();
            found.insert(format!("CN={}", own.names.common), path.clone());
        }
    }
    found
}

/// libvirt's administrator is root on the node, so no key that another user can read may give access to it, on this
/// node or others.
#[test]
fn no_other_service_can_read_a_key_that_gives_access_to_libvirt() {
    for (name, text, nodes) in SAMPLES {
        let config = cluster_file::load(text).unwrap();
        for id in nodes.iter().map(|id| NodeId::try_from(*id).unwrap()) {
            let mut secrets = sample::secrets(&config, id);
            let render =
                |secrets: &NodeSecrets| services(Facts::new(&config, id, secrets).unwrap());
            let desired = render(&secrets);
            let admitted = desired.files[libvirt::CONFIG].content.clone();
            let own = Certificate::read(&desired.files[CLIENT].content).unwrap().names.common;
            assert!(own.starts_with("libvirt.") && admitted.contains(&format!("\"CN={own}\"")));
            secrets.named.insert(Entry::LibvirtClients.name(), COORDINATORS.to_owned().into());
            let fewer = &render(&secrets).files[libvirt::CONFIG].content;
            let coordinates = config.coordinator_nodes().any(|node| node.id == id);
            assert_eq!(fewer.contains(&format!("\"CN={own}\"")), coordinates, "{name} {id}");
            let readable = readable(&desired);
            assert!(!readable.is_empty());
            for (subject, path) in readable {
                assert!(!admitted.contains(&format!("\"{subject}\"")), "{name} {id}: {path}");
            }

            // While some nodes may have only their general certificate, libvirt accepts that one, and presents it to
            // them.
            secrets.named.remove(&Entry::LibvirtUse.name());
            let general = render(&secrets);
            let admitted = &general.files[libvirt::CONFIG].content;
            let shown = Certificate::read(&general.files[CLIENT].content).unwrap().names.common;
            for subject in [own, shown.clone()] {
                assert!(admitted.contains(&format!("\"CN={subject}\"")), "{subject}: {admitted}");
            }
            assert_eq!(
                shown,
                Certificate::read(&secrets.identity.certificate).unwrap().names.common
            );
        }
    }
}

/// The certificate that the node's libvirtd presents to other nodes.
const CLIENT: &str = "/run/trilith/libvirt/clientcert.pem";

/// Patroni's entries in ZooKeeper stay accessible when the coordinators, their names or the domain change: all
/// coordinators have one common certificate, whose subject is on every access list.
#[test]
fn patroni_entries_in_zookeeper_are_accessible_by_a_common_certificate() {
    let config = cluster_file::load(SAMPLES[0].1).unwrap();
    let id = NodeId::try_from(1).unwrap();
    let patroni = |secrets: &NodeSecrets| {
        let files = services(Facts::new(&config, id, secrets).unwrap()).files;
        let text = &files["/run/trilith/patroni/patroni.yml"].content;
        let value: serde_json::Value =
            serde_json::from_str(text.strip_prefix(super::HEADER).unwrap()).unwrap();
        let file = |key: &str| files[value["zookeeper"][key].as_str().unwrap()].content.clone();
        let shown = Certificate::read(&file("cert")).unwrap();
        assert_eq!(shown.belongs_to(&Secret::from(file("key"))), Ok(true));
        let owners = value["zookeeper"]["set_acls"].as_object().unwrap().keys().cloned();
        (shown.names.common, owners.collect::<BTreeSet<String>>())
    };
    let mut secrets = sample::secrets(&config, id);
    let (shown, owners) = patroni(&secrets);
    assert_eq!(shown, "former.example.net");
    let nodes = ["hv1", "hv2", "hv3"].map(|name| format!("CN={name}.home.example.net"));
    let mut all = BTreeSet::from(nodes);
    // A bundle of an older release has no common certificate.
    secrets.named.remove(&Entry::Patroni.name());
    assert_eq!(patroni(&secrets), ("hv1.home.example.net".to_owned(), all.clone()));
    all.insert("CN=former.example.net".into());
    assert_eq!(owners, all);
}

/// Only the owner can read a secret, and outside of /run secrets are only in FRR's configuration.
#[test]
fn secrets_are_readable_only_by_their_owner_and_stay_in_memory() {
    for (name, text, nodes) in SAMPLES {
        let config = cluster_file::load(text).unwrap();
        for id in nodes {
            for (path, file) in node_services(&config, *id).files {
                let holds =
                    ["secret-of-", "PRIVATE KEY"].iter().any(|it| file.content.contains(it));
                assert!(!holds || file.mode.trailing_zeros() >= 3, "{name} {path} {:o}", file.mode);
                let hidden = path.starts_with("/run/trilith/") || path == owned::frr::CONFIG;
                assert!(!holds || hidden, "{name} {path}");
            }
        }
    }
}

/// Two coordinators exist only in node bundles, while `trilith apply` changes the list.
#[test]
fn only_an_ensemble_of_two_has_an_oracle() {
    let lab = include_str!("../../../../../tests/clusters/valid/lab.yaml");
    for (list, has_one) in
        [("[1]", false), ("[1, 2]", true), ("[1, 2, 3]", false), ("[1, 2, 3, 4]", false)]
    {
        let text = lab.replace("coordinators: [1, 2, 3]", &format!("coordinators: {list}"));
        let config = cluster_file::load_bundled(&text).unwrap();
        let desired = node_services(&config, 1);
        let file = &desired.files["/etc/zookeeper/zoo.cfg"].content;
        assert_eq!(file.contains("\noraclePath="), has_one, "{list}");
        assert_eq!(file.matches("\nserver.").count(), config.coordinators.len(), "{list}");
    }
}

/// Until the pools have their new copies, Ceph may refuse to stop any OSD.
#[test]
fn growth_of_the_pools_restarts_no_daemon_of_ceph() {
    let site = include_str!("../../../../../tests/clusters/warnings/witness.yaml");
    let site = site.replace("    witness: true\n", "");
    let site = site.replace("{disk: {id: lab-osd0}, class: ssd}", "{disk: {kind: ssd}, count: 2}");
    let file = |ceph: &str| {
        let text = site.replace("ceph:\n  pool: {size: 2}", &format!("ceph: {ceph}"));
        let config = cluster_file::load(&text).unwrap();
        node_services(&config, 1).files.remove(owned::ceph::CONFIG).unwrap()
    };
    let single = file("{pool: {size: 1, min_size: 1}}");
    for ceph in ["{pool: {size: 2}}", "{failure_domain: osd, pool: {size: 4}}", "{pool: {size: 3}}"]
    {
        let grown = file(ceph);
        assert_ne!(grown.content, single.content, "{ceph}");
        assert!(grown.is_known_to_readers_of(&single.content), "{ceph}");
    }
}
