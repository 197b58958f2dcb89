//! The recorded folder of an operator.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use trilith_cluster::access::tokens;
use trilith_config::bundle::Bundle;
use trilith_config::enrollment::Enrollment;
use trilith_config::operators;
use trilith_config::secrets::certificate::Certificate;
use trilith_golden::{lost_values, recorded};

use crate::records::snapshot;
use crate::unpack;

/// The files that the tests read. Those of the backups read `backup-key`.
const FILES: [&str; 18] = [
    "backup-key",
    "bundle-1.yaml",
    "bundle-4.yaml",
    "cluster.yaml",
    "config/trilith/logins/chosen",
    "config/trilith/logins/lab.json",
    "config/trilith/logins/robot.json",
    "identity",
    "keys/KEK.pem",
    "keys/PK.pem",
    "keys/db.pem",
    "keys/offline.age",
    "keys/online.age",
    "keys/roots/1.root.json",
    "keys/verity.pem",
    "operator.pem",
    "robot.pem",
    "secrets.age",
];

/// Runs today's `trilith` in the folder, and returns its standard output.
fn trilith(folder: &Path, line: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_trilith"));
    command.args(line.split(' ')).current_dir(folder);
    command.env("XDG_CONFIG_HOME", folder.join("config")).env_remove("TRILITH_LOGIN");
    let output = command.output().unwrap();
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn read(folder: &Path, name: &str) -> String {
    fs::read_to_string(folder.join(name)).unwrap()
}

fn decrypted_secrets(folder: &Path) -> String {
    let identity: age::x25519::Identity = read(folder, "identity").parse().unwrap();
    let encrypted = fs::read(folder.join("secrets.age")).unwrap();
    String::from_utf8(age::decrypt(&identity, &encrypted).unwrap()).unwrap()
}

#[test]
fn each_file_has_a_reader() {
    let mut archive = tar::Archive::new(File::open(recorded("operator.tar")).unwrap());
    let entries = archive.entries().unwrap().map(Result::unwrap);
    let files = entries.filter(|entry| entry.header().entry_type().is_file());
    let paths = files.map(|entry| entry.path().unwrap().display().to_string().replace("./", ""));
    // Only git reads a .gitignore.
    let found: BTreeSet<String> = paths.filter(|path| !path.ends_with(".gitignore")).collect();
    assert_eq!(found, BTreeSet::from(FILES.map(str::to_owned)));
}

#[test]
fn secrets_stay_and_give_bundles_that_the_nodes_accept() {
    let unpacked = unpack("operator.tar");
    let folder = unpacked.path();
    trilith(folder, "config check");
    let before = decrypted_secrets(folder);
    for node in [1, 4] {
        let old_text = read(folder, &format!("bundle-{node}.yaml"));
        let new_text =
            trilith(folder, &format!("cluster bundle --node {node} --identity identity"));
        let old = Bundle::parse(&old_text).unwrap();
        let new = Bundle::parse(&new_text).unwrap();
        let enrolled = Enrollment::of(&old).unwrap();
        enrolled.admits(&Enrollment::of(&new).unwrap(), &new.signer).unwrap();
        assert!(new.edition > old.edition);
        let lost = lost_values(&old_text, &new_text).unwrap();
        assert!(!lost.iter().any(|path| path.starts_with("/secrets/ceph")), "{lost:?}");
    }
    let after = decrypted_secrets(folder);
    assert!(after != before, "the editions of the new bundles are not stored");
    let lost = lost_values(&before, &after).unwrap();
    assert!(lost.iter().all(|path| path.contains("edition") || is_renewed(path)), "{lost:?}");
}

/// Whether a value of the secrets file belongs to a certificate that is past half of its life.
fn is_renewed(path: &str) -> bool {
    let half_life: jiff::Timestamp = "2029-07-01T00:00:00Z".parse().unwrap();
    let certificates =
        ["/operator/", "/identity/", "/trilith-api", "/trilith-libvirt", "/trilith-patroni"];
    jiff::Timestamp::now() > half_life && certificates.iter().any(|name| path.contains(name))
}

#[test]
fn signing_keys_are_shown_and_replaced() {
    let unpacked = unpack("operator.tar");
    let folder = unpacked.path();
    let before = trilith(folder, "keys show --keys keys");
    trilith(folder, "keys rotate db --yes --keys keys --identity identity");
    trilith(folder, "keys rotate targets --yes --keys keys --identity identity");
    let after = trilith(folder, "keys show --keys keys");
    assert!(before.contains("root: version 1,") && !after.contains("root: version 1,"), "{after}");
    assert_eq!(before.lines().last(), after.lines().last(), "the line `trust` has changed");
}

#[test]
fn certificate_token_and_logins_name_their_holders() {
    let unpacked = unpack("operator.tar");
    let folder = unpacked.path();
    let file = read(folder, "operator.pem");
    let (_key, chain) = file.split_once("-----END PRIVATE KEY-----").unwrap();
    let certificates = Certificate::read_all(chain).unwrap();
    assert_eq!(operators::who(&certificates[0]).unwrap().name, "admin:alice");

    let file = read(folder, "robot.pem");
    let (token, authorities) = file.split_once('\n').unwrap();
    assert!(snapshot().tokens[&tokens::name(token).unwrap()].value.is(token));
    assert!(Certificate::read_all(authorities).unwrap().iter().all(|it| it.authority));

    let logins: Vec<Value> = serde_json::from_str(&trilith(folder, "login --list --json")).unwrap();
    let listed: Vec<_> =
        logins.iter().map(|it| (it["identity"].as_str().unwrap(), it["chosen"] == true)).collect();
    assert_eq!(listed, [("user:carol", true), ("token:robot", false)]);
}
