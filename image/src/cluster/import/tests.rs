//! Tests of the import of pvc-ansible inventories. Every secret in them contains the word "hush".

use std::fs;

use trilith_config::cluster_file;
use trilith_config::secrets::Secret;

use super::convert::{Converted, Inventory, convert};
use super::files;
use super::hosts::Hosts;
use crate::cluster::vault::Lock;
use crate::cluster::{init, make, now};

const BONDED: &str = include_str!("samples/bonded.yml");
const FLAT: &str = include_str!("samples/flat.yml");
const HOSTS: &str = "[Site_A]\nhv[1:3].example.net ansible_password=hush\n[all:vars]\npin=hush\n";

/// Converts variables, and checks that no output contains a secret.
fn converted(text: &str) -> Result<Converted, String> {
    let (hosts, files) = (Hosts::parse(HOSTS).unwrap(), vec![("pvc.yml".into(), text.into())]);
    let result = convert(&Inventory { hosts, group: "Site_A".into(), files, unread: Vec::new() });
    let result = result.map_err(|error| format!("{error:#}"));
    assert!(!format!("{result:?}").contains("hush"), "{result:?}");
    result
}

/// Reads an inventory that consists of these files.
fn read(all: &[(&str, &str)], folder: &str, group: Option<&str>) -> Result<Inventory, String> {
    let root = tempfile::tempdir().unwrap();
    for (name, text) in all {
        let path = root.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let read = files::read(&root.path().join("hosts"), &root.path().join(folder), group);
    read.map_err(|error| format!("{error:#}"))
}

#[test]
fn samples_give_the_golden_cluster_files_and_these_are_valid() {
    for (name, text) in [("bonded", BONDED), ("flat", FLAT)] {
        let result = converted(text).unwrap();
        let file = trilith_golden::repository("image/src/cluster/import/samples").join(name);
        trilith_golden::check_file(file.with_extension("cluster.yaml"), &result.text);
        trilith_golden::check_file(file.with_extension("txt"), &result.report("cluster.yaml"));
        cluster_file::load(&result.text).unwrap();
    }
}

#[test]
fn equal_passwords_share_a_secret_and_encrypted_ones_stay_unset() {
    for (text, expected) in [
        (BONDED, vec![("bmc", Some("hush-bmc"))]),
        (FLAT, vec![("bmc", Some("hush{{one")), ("bmc-2", None)]),
        (BONDED.replace("hush-bmc", "0x10").as_str(), vec![("bmc", None)]),
    ] {
        let secrets = converted(text).unwrap().secrets;
        let all = secrets.iter().map(|(name, it)| (name.as_str(), it.as_ref().map(Secret::reveal)));
        assert_eq!(all.collect::<Vec<_>>(), expected);
    }
}

#[test]
fn unreadable_values_are_errors_that_name_the_variable() {
    for (value, expected) in [
        ("\"{{ site | default('hush') }}\"", "local_domain has a Jinja expression"),
        ("'{% if hush %}'", "local_domain has a Jinja expression"),
        ("'{{ nothing }}'", "local_domain refers to a variable that"),
        ("'a.{{ local_domain }}'", "local_domain has a loop"),
        ("'{{ root_password }}'", "local_domain refers to a secret"),
        ("!vault hush", "local_domain is encrypted"),
        ("[hush]", "local_domain is not a single value"),
        ("", "local_domain is missing"),
        ("!!int hush", "pvc.yml:3: invalid YAML"),
        ("a\nlocal_domain: b", "local_domain appears twice"),
    ] {
        let error = converted(&BONDED.replace("upstream.local", value)).unwrap_err();
        assert!(error.contains(expected), "{value}: {error}");
    }
}

#[test]
fn all_errors_are_reported_at_once() {
    let error = converted("").unwrap_err();
    assert_eq!(error.matches("is missing").count(), 3, "{error}");
}

#[test]
fn mistyped_passwords_are_not_listed_as_keys() {
    for typo in ["password:hush", "password: a,hush"] {
        converted(&BONDED.replace("password: hush-bmc", typo)).unwrap();
    }
}

#[test]
fn an_unsupported_bond_mode_is_left_to_the_check() {
    let text = converted(&BONDED.replace("802.3ad", "balance-rr")).unwrap().text;
    assert_eq!(cluster_file::load(&text).unwrap_err()[0].path, "links.bond0.bond.mode");
}

#[test]
fn one_of_several_clusters_is_chosen_by_option_or_folder() {
    let all = [("hosts", "[a]\nhv1\n[b]\nhv2"), ("vars/a/pvc.yml", ""), ("vars/b.yml", "")];
    let group = |folder, group| read(&all, folder, group).map(|it| it.group);
    assert!(group("vars", None).unwrap_err().ends_with("--group with one of a, b"));
    assert!(group("vars", Some("c")).unwrap_err().contains("no cluster c"));
    assert_eq!(group("vars", Some("b")).unwrap(), "b");
    assert_eq!(group("vars/a", None).unwrap(), "a");
}

#[test]
fn files_are_read_in_order_of_precedence() {
    let all = [
        ("hosts", "[z:children]\na\n[a]\nhv1"),
        ("vars/all.yml", "1"),
        ("vars/z", "2"),
        ("vars/a/base.yml", "3"),
        ("vars/a/pvc.yml", "4"),
        ("vars/a/README.md", "5"),
        ("host_vars/hv1.yml", "6"),
    ];
    let Inventory { files, unread, .. } = read(&all, "vars", None).unwrap();
    assert_eq!(files.into_iter().map(|(_, text)| text).collect::<String>(), "1234");
    assert_eq!(unread.len(), 1);
}

#[test]
fn crlf_and_byte_order_marks_make_no_difference() {
    let [hosts, text] = [HOSTS, FLAT].map(|it| format!("\u{feff}{}", it.replace('\n', "\r\n")));
    let inventory = read(&[("hosts", &hosts), ("vars/Site_A", &text)], "vars", None).unwrap();
    assert_eq!(convert(&inventory).unwrap().text, converted(FLAT).unwrap().text);
}

#[test]
fn encrypted_files_and_hosts_in_yaml_are_refused() {
    for (hosts, expected) in [("[a]\nhv1", "ansible-vault decrypt"), ("all:\n", "INI format")] {
        let all = [("hosts", hosts), ("vars/a", "$ANSIBLE_VAULT;1.1;AES256\n00")];
        assert!(read(&all, "vars", None).err().unwrap().contains(expected));
    }
}

#[test]
fn imported_cluster_gets_signing_keys_and_an_update_section() {
    let folder = tempfile::tempdir().unwrap();
    let text = converted(BONDED).unwrap().text;
    let config = cluster_file::load(&text).unwrap();
    let lock = Lock::Recipients(vec![make::ssh_key("owner").unwrap().1]);
    let secrets = make::cluster(&config, lock.recipients(), now()).unwrap();
    init::create(folder.path(), &text, &lock, secrets).unwrap();
    let written = fs::read_to_string(folder.path().join("cluster.yaml")).unwrap();
    assert!(written.starts_with(&text), "the reported line numbers stay valid");
    assert!(cluster_file::load(&written).unwrap().settings.update.is_some());
    assert!(folder.path().join("signing/offline.age").exists());
}
