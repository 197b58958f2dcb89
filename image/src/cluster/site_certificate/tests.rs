use std::fs;

use time::Duration;
use trilith_config::secrets::needs::CertificateNames;

use super::*;
use crate::cluster::authority::{self, Purpose};
use crate::cluster::{KeyPair, make};

const LAB: &str = include_str!("../../../../tests/clusters/valid/lab.yaml");
const API: &str = "api: {name: cloud.example.net, certificate: {file: a.crt, key_file: a.key}}";
const NOW: OffsetDateTime = OffsetDateTime::UNIX_EPOCH.saturating_add(Duration::days(365 * 56));

struct Site {
    folder: tempfile::TempDir,
    cluster: Cluster,
    secrets: ClusterSecrets,
}

impl Site {
    fn new() -> Self {
        let (folder, text) = (tempfile::tempdir().unwrap(), format!("{LAB}{API}\n"));
        let config = cluster_file::load(&text).unwrap();
        let secrets = make::cluster(&config, Vec::new(), NOW).unwrap();
        let cluster = Cluster { file: folder.path().join("cluster.yaml"), text, config };
        Self { folder, cluster, secrets }
    }

    fn issue(&self, name: &str, at: OffsetDateTime) -> KeyPair {
        let names =
            CertificateNames { dns: [name.to_owned()].into(), ..CertificateNames::person("site") };
        authority::issue(&self.secrets.authority.current, &names, &Purpose::Node, at).unwrap()
    }

    fn apply(&mut self, chain: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> Result<()> {
        fs::write(self.folder.path().join("a.crt"), chain).unwrap();
        fs::write(self.folder.path().join("a.key"), key).unwrap();
        store(&self.cluster, &mut self.secrets, NOW)
    }

    fn of_node(&self, id: u16) -> Option<Secret> {
        let config = &self.cluster.config;
        let share = self.secrets.share(config, config.node(id.try_into().unwrap()).unwrap());
        share.unwrap().further(Entry::SiteCertificate).cloned()
    }
}

#[test]
fn files_are_read_as_people_save_them() {
    let mut site = Site::new();
    let KeyPair { certificate, key } = site.issue("*.example.net", NOW);
    let root = site.secrets.authority.trusted();
    let mixed = format!("{}{certificate}Bag Attributes\n{}", root.trim(), key.reveal());
    let windows = format!("\u{feff}{}", mixed.replace('\n', " \r\n  "));
    let wide: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for file in [mixed.into_bytes(), windows.into_bytes(), wide] {
        site.apply(&file, &file).unwrap();
        assert_eq!(site.of_node(1), Some(join(&key, &format!("{certificate}{root}"))));
    }
    let der = |text: &str| pem_rfc7468::decode_vec(text.as_bytes()).unwrap().1;
    site.apply(der(&certificate), der(key.reveal())).unwrap();
    assert_eq!(site.of_node(1), Some(join(&key, &certificate)));
    assert_eq!(site.of_node(4), None, "a hypervisor");
}

#[test]
fn wrong_files_are_refused_with_the_reason() {
    let mut site = Site::new();
    let right = site.issue("cloud.example.net", NOW);
    let with_key = |key: &str| KeyPair { key: key.to_owned().into(), ..right.clone() };
    let root = site.secrets.authority.current.clone();
    let edwards = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap().serialize_der();
    let p521 =
        rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P521_SHA512).unwrap().serialize_der();
    for (pair, reason) in [
        (KeyPair { key: right.key.clone(), ..root.clone() }, "an authority's certificate"),
        (root, "that of an authority"),
        (with_key(&pem("PRIVATE KEY", &edwards).unwrap()), "unsupported type"),
        (with_key(&pem("PRIVATE KEY", &p521).unwrap()), "unsupported type"),
        (site.issue("example.net", NOW), "is not for cloud.example.net"),
        (site.issue("cloud.example.net", NOW - Duration::days(3650)), "expired on"),
        (site.issue("cloud.example.net", NOW + Duration::days(3)), "not valid yet"),
        (with_key(site.secrets.operator.key.reveal()), "does not belong"),
        (with_key(&right.certificate), "no private key"),
        (with_key("-----BEGIN ENCRYPTED PRIVATE KEY-----"), "passphrase"),
        (KeyPair { certificate: right.certificate[..200].into(), ..right.clone() }, "no whole"),
    ] {
        let error = format!("{:#}", site.apply(&pair.certificate, pair.key.reveal()).unwrap_err());
        assert!(error.contains(reason), "{error}");
        let Cluster { file, text, config } = &site.cluster;
        let found = problem(file, text, config, NOW).unwrap();
        assert!(found.reason.contains(reason) && found.position.line == text.lines().count());
    }
    assert_eq!(site.of_node(1), None);
}

#[test]
fn the_stored_copy_outlives_its_files_and_its_end() {
    let mut site = Site::new();
    assert!(store(&site.cluster, &mut site.secrets, NOW).is_err());
    let KeyPair { certificate, key } = site.issue("cloud.example.net", NOW);
    site.apply(&certificate, key.reveal()).unwrap();
    let outdated = site.issue("cloud.example.net", NOW).key;
    site.apply(&certificate, outdated.reveal()).unwrap();
    for name in ["a.key", "a.crt"] {
        fs::remove_file(site.folder.path().join(name)).unwrap();
        store(&site.cluster, &mut site.secrets, NOW + Duration::days(3650)).unwrap();
        assert_eq!(site.of_node(1), Some(join(&key, &certificate)));
    }
    site.cluster.config.settings.api = None;
    store(&site.cluster, &mut site.secrets, NOW).unwrap();
    assert_eq!(site.of_node(1), None);
}
