use std::assert_matches;

use trilith_types::yaml;

use super::*;
use crate::bundle::sample as signed;
use crate::secrets::Secret;
use crate::secrets::sample::{self, Authority};

const HOMELAB: &str = include_str!("../../../../../tests/clusters/valid/homelab.yaml");
const EIGHT: &str = include_str!("../../../../../tests/clusters/valid/eight.yaml");
const WITH_BMCS: &str = include_str!("../../../../../tests/clusters/warnings/metadata-disk.yaml");

fn id(number: u16) -> NodeId {
    NodeId::try_from(number).unwrap()
}

fn secrets(cluster: &str, node: u16) -> NodeSecrets {
    sample::secrets(&cluster_file::load(cluster).unwrap(), id(node))
}

#[test]
fn bundle_survives_writing_and_reading() {
    for (cluster, node) in [(HOMELAB, 3), (EIGHT, 1), (EIGHT, 2)] {
        let secrets = secrets(cluster, node);
        let text = signed::bundle(id(node), cluster, &secrets).unwrap();
        let bundle = Bundle::parse(&text).unwrap();
        assert_eq!(bundle.node, id(node));
        assert_eq!(bundle.config, cluster_file::load(cluster).unwrap());
        assert_eq!(bundle.secrets, secrets);
        let raw: RawBundle = yaml::from_str(&text).unwrap();
        assert_eq!(raw.cluster, cluster, "verbatim");
    }
}

/// The first release accepted a memory target that Ceph ignores.
#[test]
fn bundle_may_have_what_older_releases_accepted() {
    let cluster = format!("{HOMELAB}\nceph: {{osd_memory: 512MiB}}\n");
    cluster_file::load(&cluster).unwrap_err();
    let text = signed::bundle(id(1), &cluster, &secrets(HOMELAB, 1)).unwrap();
    assert_eq!(Bundle::parse(&text).unwrap().node, id(1));
}

/// A bundle must contain the operator's file unchanged, with any kind of line breaks.
#[test]
fn bundle_keeps_the_line_breaks_of_the_cluster_file() {
    let dos = HOMELAB.replace('\n', "\r\n");
    let text = signed::bundle(id(1), &dos, &secrets(HOMELAB, 1)).unwrap();
    let raw: RawBundle = yaml::from_str(&text).unwrap();
    assert_eq!(raw.cluster, dos);
}

#[test]
fn unreadable_and_inconsistent_bundles_are_refused() {
    let refusal = |text: &str| Bundle::parse(text).unwrap_err().to_string();
    let good = secrets(HOMELAB, 1);
    assert_matches!(signed::bundle(id(9), HOMELAB, &good), Err(BundleError::NoSuchNode(_)));
    assert_matches!(signed::bundle(id(1), "version: 1", &good), Err(BundleError::BadConfig(_)));
    assert_eq!(
        refusal("nonsense"),
        "the bundle cannot be read: unexpected content at line 1, column 1"
    );
    assert_eq!(
        refusal("{version: 1, node: 1, cluster: ''}"),
        "this program reads version 3 of the node bundle, not 1: make it with the `trilith` of the same release"
    );
    assert_eq!(
        refusal("{version: 3, node: 1, cluster: ''}"),
        "the bundle cannot be read: missing field `secrets`"
    );
    let text = signed::bundle(id(1), HOMELAB, &good).unwrap();
    assert_eq!(
        refusal(&signed::sign(&text.replace("version: 1\n", "version: 7\n"))),
        "the cluster file in the bundle has problems, such as: version: this program reads version 1 of the \
         cluster file, not 7"
    );
}

/// Any change after the signature is detected.
#[test]
fn changed_bundle_is_refused() {
    let text = signed::bundle(id(1), HOMELAB, &secrets(HOMELAB, 1)).unwrap();
    assert_eq!(signed::sign(&text).split_once('\n').unwrap().1, text.split_once('\n').unwrap().1);
    let (line, body) = text.split_once('\n').unwrap();
    let refusal = |text: &str| Bundle::parse(text).unwrap_err();
    for changed in [
        text.replace("node: 1\n", "node: 2\n"),
        text.replace("mtu: 1500", "mtu: 1400"),
        text.replace('\n', "\r\n"),
        format!("{text} "),
        format!("{text}# a comment\n"),
        text.trim_end().to_owned(),
        text.replacen("# signature: ", "# signature: AAAA", 1),
        // Signed by an authority that is not in the bundle.
        bundle_sign_by_another(body),
    ] {
        assert_matches!(refusal(&changed), BundleError::Changed, "{changed}");
    }
    for unsigned in [body.to_owned(), format!("\n{text}"), format!("# signature: ?\n{body}")] {
        assert_matches!(refusal(&unsigned), BundleError::Unsigned, "{unsigned}");
    }
    assert!(Bundle::parse(&format!("{line}\n{body}")).is_ok());
}

fn bundle_sign_by_another(body: &str) -> String {
    sign(body, &Authority::new("home").key()).unwrap()
}

/// Errors name the key with the problem, never its value.
#[test]
fn errors_contain_no_secrets() {
    let text = signed::bundle(id(1), HOMELAB, &secrets(HOMELAB, 1)).unwrap();
    for (from, to) in [
        ("  bgp: secret-of-bgp", "  bgp: [secret-of-bgp]"),
        ("  bgp: secret-of-bgp", "  secret-of-bgp"),
        (
            "  zookeeper:\n    agent: secret-of-zookeeper-agent",
            "  zookeeper: secret-of-zookeeper-agent",
        ),
        ("node: 1", "node: secret-of-node"),
    ] {
        assert!(text.contains(from), "{from}");
        let error = Bundle::parse(&text.replace(from, to)).unwrap_err();
        assert!(!format!("{error} {error:?}").contains("secret-of"), "{error:?}");
    }
    let bundle = Bundle::parse(&text).unwrap();
    assert!(!format!("{bundle:?}").contains("secret-of"));
}

/// Changes the secrets of a bundle, and returns the problems that are found.
fn problems_of(cluster: &str, node: u16, change: impl FnOnce(&mut NodeSecrets)) -> Vec<String> {
    let mut secrets = secrets(cluster, node);
    change(&mut secrets);
    match signed::bundle(id(node), cluster, &secrets) {
        Ok(_) => Vec::new(),
        Err(BundleError::BadSecrets(problems)) => {
            problems.iter().map(ToString::to_string).collect()
        }
        Err(error) => panic!("{error}"),
    }
}

#[test]
fn every_missing_secret_is_reported() {
    let help = "make a new bundle with `trilith cluster bundle`";
    let problems = problems_of(EIGHT, 1, |secrets| {
        secrets.postgres = None;
        secrets.zookeeper.patroni = None;
        secrets.ceph.keys.retain(|entity, _| entity != "mon." && entity != "mgr.r2n1");
        secrets.named.retain(|name, _| name.as_str() != "bgp-core");
    });
    assert_eq!(
        problems,
        [
            format!("secret ceph.keys.mgr.r2n1: is missing, and this node uses it: {help}"),
            format!("secret ceph.keys.mon.: is missing, and this node uses it: {help}"),
            format!("secret zookeeper.patroni: is missing, and this node is a coordinator: {help}"),
            format!("secret postgres: is missing, and this node is a coordinator: {help}"),
            format!("secret named.bgp-core: is missing, and the cluster file refers to it: {help}"),
        ]
    );
    let none = problems_of(EIGHT, 2, |secrets| assert!(secrets.postgres.is_none()));
    assert!(none.is_empty(), "a hypervisor needs less: {none:?}");
}

#[test]
fn malformed_secrets_are_refused() {
    let problems = problems_of(HOMELAB, 1, |secrets| {
        secrets.ceph.fsid = "the-fsid".into();
        secrets.ceph.keys.insert("client.admin".into(), Secret::from("AAAA".to_owned()));
        secrets.bgp = Secret::from("two\nlines".to_owned());
        secrets.zookeeper.agent = Secret::from(String::new());
        secrets.ssh_host_key = Secret::from("ssh-ed25519 AAAA".to_owned());
    });
    assert_eq!(
        problems,
        [
            "secret ceph.fsid: is not a UUID in lower case",
            "secret ceph.keys.client.admin: is not a Ceph key",
            "secret zookeeper.agent: is empty",
            "secret bgp: is not one line of at most 1024 bytes",
            "secret ssh_host_key: is not an unencrypted OpenSSH ed25519 key",
        ]
    );
}

#[test]
fn certificate_must_match_node_key_and_authority() {
    let of_another_node = |secrets: &mut NodeSecrets| {
        secrets.identity = self::secrets(HOMELAB, 2).identity;
    };
    assert_eq!(
        problems_of(HOMELAB, 1, of_another_node),
        [
            "secret identity.certificate: is not this node's: its subject is not CN=hv1.home.example.net",
            "secret identity.certificate: is not this node's: it lacks 10.10.0.1, hv1, hv1.home.example.net",
        ]
    );
    let of_another_authority = |secrets: &mut NodeSecrets| {
        secrets.identity.authority = Authority::new("home").certificate;
    };
    assert_eq!(
        problems_of(HOMELAB, 1, of_another_authority),
        ["secret identity.certificate: is not signed by the cluster's authority"]
    );
    let of_another_key = |secrets: &mut NodeSecrets| {
        secrets.identity.key = self::secrets(HOMELAB, 1).identity.key;
    };
    assert_eq!(
        problems_of(HOMELAB, 1, of_another_key),
        ["secret identity.key: does not match the certificate"]
    );
    let certificate_as_authority = |secrets: &mut NodeSecrets| {
        secrets.identity.authority = secrets.identity.certificate.clone();
    };
    assert_eq!(
        problems_of(HOMELAB, 1, certificate_as_authority),
        [
            "secret identity.authority: has a certificate that is not an authority's",
            "secret identity.certificate: is not signed by the cluster's authority",
        ]
    );
    let torn = |secrets: &mut NodeSecrets| secrets.identity.certificate.truncate(100);
    assert_eq!(
        problems_of(HOMELAB, 1, torn),
        ["secret identity.certificate: it is not PEM with a block \"CERTIFICATE\""]
    );
    let no_key = |secrets: &mut NodeSecrets| secrets.identity.key = Secret::from("?".to_owned());
    assert_eq!(
        problems_of(HOMELAB, 1, no_key),
        ["secret identity.key: it is not PEM with a block \"PRIVATE KEY\""]
    );
}

/// While the authority is being replaced, the bundle has two, and either may have signed.
#[test]
fn certificate_may_be_signed_by_either_of_two_authorities() {
    for order in [[0, 1], [1, 0]] {
        let problems = problems_of(HOMELAB, 1, |secrets| {
            let other = Authority::new("home");
            let both = [secrets.identity.authority.clone(), other.certificate];
            secrets.identity.authority = order.map(|which: usize| both[which].as_str()).concat();
        });
        assert!(problems.is_empty(), "{problems:?}");
    }
}

/// Older releases accepted values that the services refuse. A node must still start with such a bundle.
#[test]
fn limits_of_services_apply_only_to_new_bundles() {
    let mut secrets = secrets(EIGHT, 1);
    let text = signed::bundle(id(1), EIGHT, &secrets).unwrap();
    let (password, long) = ("secret-of-bgp-core", "x".repeat(81));
    assert!(text.contains(password) && text.contains("max_connections: 300"));
    let old = text.replace(password, &long).replace("max_connections: 300", "max_connections: 20");
    let bundle = Bundle::parse(&signed::sign(&old)).unwrap();
    assert_eq!(bundle.config.settings.postgres.max_connections, 20);

    let file = EIGHT.replace("max_connections: 300", "max_connections: 20");
    assert!(cluster_file::load(&file).is_err());
    let name = SecretName::try_from("bgp-core".to_owned()).unwrap();
    secrets.named.insert(name, Secret::from(long));
    let error = signed::bundle(id(1), EIGHT, &secrets).unwrap_err().to_string();
    assert!(error.contains("at most 80 bytes, and this one has 81"), "{error}");
}

/// 800ff9b3 accepted this file. Without its bundle, an upgraded node could not be reached for a correction.
#[test]
fn a_bundle_with_the_as_number_of_a_ring_still_loads() {
    let case = trilith_golden::Case::read("tests/clusters/invalid/frr.txtar");
    let file = case.section("frr-asn-of-ring.yaml");
    assert!(cluster_file::load(file).is_err());
    assert!(cluster_file::load_bundled(file).is_ok());
}

/// Agents of older releases refuse a bundle without the entry.
#[test]
fn bundle_has_an_entry_for_a_management_controller_also_without_its_password() {
    let bmc = SecretName::try_from("bmc".to_owned()).unwrap();
    let named = |secrets: &NodeSecrets| {
        Bundle::parse(&signed::bundle(id(1), WITH_BMCS, secrets).unwrap()).unwrap().secrets.named
    };
    let mut secrets = secrets(WITH_BMCS, 1);
    assert!(named(&secrets).contains_key(&bmc));
    assert_eq!(secrets::needs::bmc_password(&named(&secrets), &bmc), None);
    secrets.named.insert(bmc.clone(), Secret::from("swordfish".to_owned()));
    assert_eq!(named(&secrets)[&bmc].reveal(), "swordfish");
}

#[test]
fn only_the_authority_can_permit_a_reset() {
    let cluster = format!("# erase-node\n{HOMELAB}");
    let text = signed::bundle(id(1), &cluster, &secrets(HOMELAB, 1)).unwrap();
    let plain = Bundle::parse(&text).unwrap();
    assert!(!plain.resets);
    let permitted = reset::permit(&text, &sample::AUTHORITY.key()).unwrap();
    assert_eq!(Bundle::parse(&permitted).unwrap(), Bundle { resets: true, ..plain });
    let forged = text.replacen("\nversion:", "\n# erase-node\nversion:", 1);
    assert_matches!(Bundle::parse(&forged), Err(BundleError::Changed));
}
