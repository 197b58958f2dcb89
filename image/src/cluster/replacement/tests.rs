//! Tests the secrets in the bundles of each step.

use trilith_config::cluster_file;
use trilith_config::secrets::ceph_key::KeyType;
use trilith_config::secrets::certificate::Certificate;
use trilith_config::secrets::needs::Needs;
use trilith_config::secrets::redact::Redactor;
use trilith_config::secrets::{NodeSecrets, check};

use super::*;

const LAB: &str = include_str!("../../../../tests/clusters/valid/lab.yaml");
const NOW: OffsetDateTime = OffsetDateTime::UNIX_EPOCH.saturating_add(time::Duration::days(20_000));

/// The secrets of the lost coordinator's position, before the first step and after each one.
fn bundles(steps: impl IntoIterator<Item = Step>) -> Vec<NodeSecrets> {
    let config =
        cluster_file::load(&LAB.replace("node_defaults:", "node_defaults:\n  encrypt_var: true"))
            .unwrap();
    let node = config.coordinator_nodes().next().unwrap();
    let mut secrets = make::cluster(&config, Vec::new(), NOW).unwrap();
    secrets
        .ceph
        .keys
        .values_mut()
        .for_each(|key| *key = make::ceph_key(KeyType::Aes, NOW).unwrap());
    let mut all = vec![secrets.share(&config, node).unwrap()];
    for step in steps {
        let next = Replacement { nodes: [node.id].into(), step };
        let daemons = if step == Step::CephKeys { KeyType::Aes256k } else { KeyType::Aes };
        secrets.replace(&next, KeyTypes { daemons, clients: KeyType::Aes }, &config, NOW).unwrap();
        assert_eq!(secrets.replacement(), Some(next));
        all.push(secrets.share(&config, node).unwrap());
    }
    assert!(all.iter().all(|it| check(it, &Needs::of(&config, node)).is_empty()));
    all
}

fn trusts(one: &NodeSecrets, other: &NodeSecrets) -> bool {
    let shown = Certificate::read(&other.identity.certificate).unwrap();
    Certificate::read_all(&one.identity.authority).unwrap().iter().any(|it| shown.is_signed_by(it))
}

/// Each text of a bundle's secrets, with its name.
fn texts(name: &str, value: &serde_json::Value) -> Vec<(String, String)> {
    match value.as_object() {
        Some(all) => all.iter().flat_map(|(name, value)| texts(name, value)).collect(),
        None => vec![(name.to_owned(), value.as_str().unwrap().to_owned())],
    }
}

/// This fails for each new kind of secret, until the replacement covers it.
#[test]
fn the_new_server_shares_only_the_listed_secrets_with_the_old_one() {
    let all = bundles([Step::FOR_NODES; 2].concat());
    for (old, new) in [(&all[0], &all[5]), (&all[5], &all[10])] {
        let redactor = Redactor::new(old);
        let [known, now] = [old, new].map(|it| texts("", &serde_json::json!(it)));
        let kept = now.iter().filter(|(_, text)| {
            known.iter().any(|(_, old)| old == text) && redactor.clean(text) != **text
        });
        let kept: BTreeSet<_> = kept.map(|(name, _)| name.clone()).collect();
        // The command reports the first one. No access list has the other two.
        let expected = [Entry::PeerKey, Entry::OtherWriter, Entry::OtherReader];
        assert_eq!(kept, expected.map(|it| it.name().to_string()).into());
        assert!(!trusts(new, old) && new.lost().is_empty());
    }
    assert_eq!(
        (all[5].vm_entity(), all[10].vm_entity()),
        (Some("client.vms-1"), Some("client.vms-2"))
    );
}

#[test]
fn successive_bundles_work_together_even_if_a_second_loss_restarts_the_steps() {
    let earlier = [&Step::FOR_NODES[..], &Step::FOR_CEPH].concat();
    for done in 0..=earlier.len() {
        let all = bundles([&earlier[..done], &Step::FOR_NODES].concat());
        for (one, other) in all.windows(2).flat_map(|it| [(&it[0], &it[1]), (&it[1], &it[0])]) {
            assert!(trusts(one, other));
            for (used, second) in RECORDS {
                assert!([one.further(used), one.further(second)].contains(&other.further(used)));
            }
            let user = other.vm_entity().unwrap_or(ENTITY);
            assert_eq!(one.ceph.keys[user], other.ceph.keys[user]);
        }
    }
}

#[test]
fn only_the_keys_of_ceph_change_and_later_ones_keep_their_type() {
    let all = bundles([&Step::FOR_CEPH[..], &Step::FOR_NODES].concat());
    let types = |it: &NodeSecrets| KeyTypes::in_use(&it.ceph.keys);
    let expected = [KeyType::Aes, KeyType::Aes256k, KeyType::Aes256k]
        .map(|daemons| KeyTypes { daemons, clients: KeyType::Aes });
    assert_eq!([&all[0], &all[3], &all[8]].map(types), expected);
    let mut rest = NodeSecrets { ceph: all[0].ceph.clone(), ..all[3].clone() };
    assert!(rest.named.remove(&Entry::VmEntity.name()).is_some());
    assert_eq!(rest, all[0]);
}

#[test]
fn a_new_key_of_the_backups_begins_with_the_old_one() {
    let mut secrets = make::cluster(&cluster_file::load(LAB).unwrap(), Vec::new(), NOW).unwrap();
    secrets.set(Entry::BackupKey, "first".to_owned().into());
    secrets.replace_backup_key().unwrap();
    let key: Vec<_> = secrets.named[&Entry::BackupKey.name()].reveal().split(' ').collect();
    assert_eq!((key[0], key.len()), ("first", 2));
}
