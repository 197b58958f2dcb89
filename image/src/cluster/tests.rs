//! Tests of secrets and node bundles: which secrets a node gets, and when they are created and renewed.

use std::collections::BTreeSet;

use time::{Duration, OffsetDateTime};
use trilith_config::bundle::Bundle;
use trilith_config::cluster_file::{self, Config};
use trilith_config::edition::Edition;
use trilith_config::secrets::Secret;
use trilith_config::secrets::certificate::Certificate;
use trilith_config::secrets::needs::all_named;
use trilith_config::secrets::services::Entry;
use trilith_protocol::discover;
use trilith_types::names::{ClusterName, NodeId, SecretName};

use super::store::ClusterSecrets;
use super::{authority, init, make};

const HOMELAB: &str = include_str!("../../../tests/clusters/valid/homelab.yaml");
const EIGHT: &str = include_str!("../../../tests/clusters/valid/eight.yaml");
const NOW: OffsetDateTime = OffsetDateTime::UNIX_EPOCH.saturating_add(Duration::days(365 * 56));

fn id(number: u16) -> NodeId {
    NodeId::try_from(number).unwrap()
}

/// Creates the secrets of a cluster, including those that the cluster file names.
fn secrets(text: &str) -> (Config, ClusterSecrets) {
    let config = cluster_file::load(text).unwrap();
    let mut secrets = make::cluster(&config, Vec::new(), NOW).unwrap();
    for name in all_named(&config) {
        let value = Secret::from(format!("the-{name}"));
        secrets.named.insert(name, value);
    }
    (config, secrets)
}

/// Creates a node's bundle and parses it like the agent.
fn bundle(text: &str, secrets: &ClusterSecrets, node: u16) -> Bundle {
    let config = cluster_file::load(text).unwrap();
    let share = secrets.share(&config, config.node(id(node)).unwrap()).unwrap();
    Bundle::parse(
        &Bundle::write(id(node), text, &share, Edition::default(), &secrets.authority.current.key)
            .unwrap(),
    )
    .unwrap()
}

#[test]
fn every_node_of_the_samples_gets_a_valid_bundle() {
    for text in [HOMELAB, EIGHT] {
        let (config, secrets) = secrets(text);
        for node in config.nodes.keys() {
            bundle(text, &secrets, (*node).into());
        }
    }
}

#[test]
fn the_key_of_new_servers_is_valid_only_for_servers_and_for_30_days() {
    let (_, secrets) = secrets(HOMELAB);
    let pair = make::new_server(&secrets.authority.current, NOW).unwrap();
    let made = Certificate::read(&pair.certificate).unwrap();
    assert!(made.server && !made.client && !made.authority);
    assert_eq!(made.not_after - NOW.unix_timestamp(), 30 * 24 * 60 * 60);
    assert_eq!(trilith_config::operators::who(&made), None);
    let identity = discover::identity(pair.with_authority(&secrets.authority).reveal()).unwrap();
    assert_eq!((identity.certificate, identity.key), (pair.certificate, pair.key));
}

#[test]
fn a_hypervisor_gets_no_secret_of_the_coordinators() {
    let (config, secrets) = secrets(EIGHT);
    let share = bundle(EIGHT, &secrets, 2).secrets;
    let entities: Vec<&str> = share.ceph.keys.keys().map(String::as_str).collect();
    assert_eq!(entities, ["client.bootstrap-osd", "client.libvirt", "client.trilith"]);
    assert_eq!((share.postgres.as_ref(), share.zookeeper.patroni.as_ref()), (None, None));
    let named: Vec<&str> = share.named.keys().map(SecretName::as_str).collect();
    let own = [
        "trilith-api",
        "trilith-libvirt",
        "trilith-libvirt-clients",
        "trilith-libvirt-use",
        "trilith-operators",
        "trilith-zookeeper-reader",
    ];
    assert_eq!(named, own, "nor the passwords of routers and management controllers");

    // Search the text of the bundle as well: no secret of another node may appear anywhere in it.
    let node = config.node(id(2)).unwrap();
    let text =
        Bundle::write(node.id, EIGHT, &share, Edition::default(), &secrets.authority.current.key)
            .unwrap();
    let others = secrets.nodes.iter().filter(|(other, _)| **other != node.id);
    let people = secrets.operator_signer();
    let mut forbidden: Vec<&Secret> = vec![
        &secrets.authority.current.key,
        &secrets.operator.key,
        &people.key,
        &secrets.postgres.superuser,
        &secrets.postgres.replication,
        &secrets.postgres.rewind,
        secrets.zookeeper.patroni.as_ref().unwrap(),
        &secrets.named[&Entry::RecordsWriter.name()],
    ];
    forbidden.extend(others.flat_map(|(_, own)| [&own.identity.key, &own.ssh_host_key]));
    for entity in ["mon.", "client.admin", "mgr.r1n1", "mgr.r2n1", "mgr.r3n1"] {
        forbidden.push(&secrets.ceph.keys[entity]);
    }
    for secret in forbidden {
        // The first lines of all key files are the same.
        let telling = secret.reveal().lines().nth(2).unwrap_or(secret.reveal());
        assert!(!text.contains(telling));
    }
}

#[test]
fn a_coordinator_gets_the_keys_of_all_its_services() {
    let (_, secrets) = secrets(EIGHT);
    let share = bundle(EIGHT, &secrets, 4).secrets;
    let entities: Vec<&str> = share.ceph.keys.keys().map(String::as_str).collect();
    let all = [
        "client.admin",
        "client.bootstrap-osd",
        "client.libvirt",
        "client.trilith",
        "mgr.r1n1",
        "mgr.r2n1",
        "mgr.r3n1",
        "mon.",
    ];
    assert_eq!(entities, all);
    assert!(share.postgres.is_some() && share.zookeeper.patroni.is_some());
    let named: Vec<&str> = share.named.keys().map(SecretName::as_str).collect();
    let own = [
        "trilith-api",
        "trilith-libvirt",
        "trilith-libvirt-clients",
        "trilith-libvirt-use",
        "trilith-operators",
        "trilith-patroni",
        "trilith-peer-key",
        "trilith-zookeeper-reader",
        "trilith-zookeeper-records",
    ];
    assert_eq!(named, [&["bgp-core"][..], &own].concat());
}

#[test]
fn existing_secrets_are_kept() {
    let (config, secrets) = secrets(EIGHT);
    let mut again = secrets.clone();
    make::complete(&mut again, &config, NOW + Duration::days(365)).unwrap();
    assert_eq!(again, secrets);
    let passwords = [
        &secrets.bgp,
        &secrets.zookeeper.agent,
        &secrets.postgres.superuser,
        &secrets.postgres.replication,
        &secrets.postgres.rewind,
    ];
    let different: BTreeSet<&str> = passwords.iter().map(|password| password.reveal()).collect();
    assert_eq!(different.len(), passwords.len());
    assert!(different.iter().all(|password| password.len() == 32));
}

#[test]
fn a_new_node_gets_secrets_and_the_other_nodes_keep_theirs() {
    let (_, mut secrets) = secrets(HOMELAB);
    let before = secrets.clone();
    let more = format!(
        "{HOMELAB}  - id: 4\n    name: hv4\n    match: {{mac: [\"52:54:00:00:04:00\"]}}\n    \
         links: {{lan: {{nic: {{mac: \"52:54:00:00:04:00\"}}}}}}\n"
    );
    make::complete(&mut secrets, &cluster_file::load(&more).unwrap(), NOW).unwrap();
    assert_eq!(secrets.nodes.len(), 4);
    assert!(before.nodes.iter().all(|(id, own)| secrets.nodes[id] == *own));
    bundle(&more, &secrets, 4);
}

#[test]
fn a_new_address_or_old_age_renews_only_the_certificate() {
    let (config, before) = secrets(HOMELAB);
    let mut secrets = before.clone();
    let moved = HOMELAB.replace("10.10.0.", "10.20.0.");
    make::complete(&mut secrets, &cluster_file::load(&moved).unwrap(), NOW).unwrap();
    let (old, new) = (&before.nodes[&id(1)], &secrets.nodes[&id(1)]);
    assert_ne!(old.identity, new.identity);
    assert_eq!(old.ssh_host_key, new.ssh_host_key);
    bundle(&moved, &secrets, 1);

    let mut secrets = before.clone();
    make::complete(&mut secrets, &config, NOW + Duration::days(365 * 2)).unwrap();
    assert_eq!(secrets, before, "not half over yet");
    make::complete(&mut secrets, &config, NOW + Duration::days(365 * 3)).unwrap();
    assert_ne!(secrets.nodes[&id(1)].identity, before.nodes[&id(1)].identity);
    assert_ne!(secrets.operator, before.operator);
    assert_eq!(secrets.authority, before.authority);
}

#[test]
fn the_example_cluster_file_has_no_errors() {
    let name = ClusterName::try_from("attic".to_owned()).unwrap();
    let (_, public) = make::ssh_key("admin@attic").unwrap();
    let text = init::cluster_file(&name, &public);
    let checked = cluster_file::check(&text);
    let reasons: Vec<&str> = checked.problems.iter().map(|it| it.reason.as_str()).collect();
    let expected = |reason: &&str| reason.contains("is the template's");
    assert!(reasons.len() == 4 && reasons.iter().all(expected), "{reasons:#?}");
    assert_eq!(checked.config.unwrap().nodes.len(), 3);
    let (before, examples) = text.split_once("# backups:").unwrap();
    let is_example = |line: &&str| line.starts_with("#  ") || *line == "# alerts:";
    let lines = examples.lines().take_while(|it| !it.contains("BMC")).filter(is_example);
    let lines: Vec<&str> = lines.map(|line| &line[2..]).collect();
    let settings =
        cluster_file::load(&format!("{before}backups:\n{}", lines.join("\n"))).unwrap().settings;
    assert_eq!((settings.survive, settings.backups.schedules.len()), (1, 1));
    assert_eq!(settings.alerts.secrets().count(), 2);
    assert!(text.lines().all(|line| line.len() <= 150));
}

#[test]
fn each_copy_of_the_secrets_file_gives_a_node_the_same_key_for_its_osds() {
    let (config, plain) = secrets(HOMELAB);
    assert_eq!(bundle(HOMELAB, &plain, 1).secrets.further(Entry::OsdKey), None);
    let mut encrypted = config;
    for rule in encrypted.nodes.values_mut().flat_map(|node| &mut node.osds) {
        rule.encrypted = true;
    }
    let bundles = |mut copy: ClusterSecrets| {
        super::services::complete(&mut copy, &encrypted, NOW).unwrap();
        [1, 2].map(|node| bundle(HOMELAB, &copy, node))
    };
    let ([first, second], [again, _]) = (bundles(plain.clone()), bundles(plain.clone()));
    let without = bundle(HOMELAB, &plain, 1);
    let follow = [&again, &second, &without].map(|it| it.loses_osds_of(&first).is_none());
    assert_eq!(follow, [true, false, false]);
    assert_eq!(first.loses_osds_of(&without), None);
}

#[test]
fn the_example_for_two_servers_has_a_witness_and_no_errors() {
    let name = ClusterName::try_from("shop".to_owned()).unwrap();
    let text = init::for_two_servers(&init::cluster_file(&name, &make::ssh_key("a").unwrap().1));
    let checked = cluster_file::check(&text);
    let reasons: Vec<&str> = checked.problems.iter().map(|it| it.reason.as_str()).collect();
    assert!(reasons.iter().all(|it| it.contains("is the template's")), "{reasons:#?}");
    let config = checked.config.unwrap();
    let kinds = config.nodes.values().map(|it| (it.witness, it.runs_vms, it.osds.len()));
    assert!(kinds.eq([(false, true, 1), (false, true, 1), (true, false, 0)]));
    assert_eq!(config.settings.survive, 1);
    assert!(config.pair().is_some() && text.contains("two servers and a witness"));
    assert!(config.keeps_four_copies());
    for (count, cause) in [("count: 3", "hv1 has 3 OSDs"), ("count: 1", "only 2 OSDs")] {
        let problems = cluster_file::load(&text.replace("count: 2", count)).unwrap_err();
        assert!(problems.iter().any(|it| it.reason.contains(cause)), "{problems:#?}");
    }
}

#[test]
fn the_example_for_one_server_has_two_copies_and_no_errors() {
    let name = ClusterName::try_from("attic".to_owned()).unwrap();
    let text = init::for_one_server(&init::cluster_file(&name, &make::ssh_key("a").unwrap().1));
    let checked = cluster_file::check(&text);
    let reasons: Vec<&str> = checked.problems.iter().map(|it| it.reason.as_str()).collect();
    let warnings = ["is the template's", "with a single coordinator", "with two copies"];
    assert!(reasons.iter().all(|it| warnings.iter().any(|text| it.contains(text))), "{reasons:#?}");
    let config = checked.config.unwrap();
    assert_eq!((config.nodes.len(), config.coordinators.len(), config.settings.survive), (1, 1, 0));
    assert!(text.contains("count: 2") && text.contains("one node") && text.contains("two NVMe"));
}

#[test]
fn a_cluster_name_that_looks_like_another_yaml_value_stays_a_name() {
    let (_, public) = make::ssh_key("admin").unwrap();
    for name in ["2024", "1", "0x10", "1e3", "true", "no", "null"] {
        let name = ClusterName::try_from(name.to_owned()).unwrap();
        let config = cluster_file::load(&init::cluster_file(&name, &public)).unwrap();
        assert_eq!(config.name, name);
    }
}

#[test]
fn the_authority_is_valid_from_yesterday_for_20_years() {
    let pair = authority::new("home", NOW).unwrap();
    let authority = Certificate::read(&pair.certificate).unwrap();
    assert_eq!(authority.not_before, (NOW - Duration::days(1)).unix_timestamp());
    assert_eq!(authority.not_after, (NOW + Duration::days(365 * 20)).unix_timestamp());
    assert!(authority.authority && !authority.server && !authority.client);
    assert!(authority.is_signed_by(&authority));
    assert_eq!(authority.belongs_to(&pair.key), Ok(true));
}
