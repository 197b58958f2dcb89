//! Golden proposals: each case in `plans/discover` has the servers, and a cluster file if it is not that of
//! `trilith cluster init`.

use std::fmt::Write as _;

use trilith_config::cluster_file::{self, Severity, load};
use trilith_config::operators::who;
use trilith_config::secrets::certificate::Certificate;
use trilith_config::secrets::sample::Authority;
use trilith_types::yaml;

use super::sections::Section;
use super::*;

const TEMPLATE: &str = include_str!("../../../../../image/src/cluster/init/cluster.yaml");
const KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAILM+rvN+ot98qgEN796jTiQfZfG1KaT0PtFDJ/XFSqti";

pub(super) fn template() -> String {
    TEMPLATE.replace("CLUSTER_NAME", "attic").replace("SSH_PUBLIC_KEY", KEY)
}

fn found(servers: &str) -> Vec<Found> {
    yaml::from_str(servers).unwrap()
}

fn three_equal_servers() -> Vec<Found> {
    found(&trilith_golden::section("discover/three_equal_servers", "servers.yaml"))
}

/// The table of the servers, the changed parts of the cluster file, and its errors.
fn answer(servers: &str, file: Option<&str>) -> String {
    let file = file.map_or_else(template, str::to_owned);
    let found = found(servers);
    let Proposal { text, names, added, .. } =
        propose(&file, &load(&file).unwrap(), &found).unwrap();
    let mut answer = format!("{}\n\n{added} new\n", table(&found, &names).join("\n"));
    for key in ["coordinators", "nodes", "ceph"] {
        let Some(section) = Section::find(&text, key) else { continue };
        answer.push_str(section.key);
        answer.extend((key == "nodes").then(|| section.items().concat()));
    }
    let checked = cluster_file::check(&text);
    for problem in checked.problems.iter().filter(|it| it.severity == Severity::Error) {
        writeln!(answer, "! {}: {}", problem.path, problem.reason).unwrap();
    }
    if let Some(config) = checked.config {
        let again = propose(&text, &config, &found).unwrap();
        let unchanged = Proposal { text, names, added: 0, missing: 0 };
        assert_eq!(again, unchanged, "a second search changes nothing");
    }
    answer
}

#[test]
fn golden_proposals() {
    trilith_golden::check_cases("discover", 4, "answer.txt", |case| {
        answer(case.section("servers.yaml"), case.optional("cluster.yaml"))
    });
}

#[test]
fn the_server_with_the_least_memory_becomes_the_witness() {
    let mut found = three_equal_servers();
    found[0].server.memory = 2 << 30;
    let before = template().replace("name: hv3", "name: witness\n    witness: true");
    let after = propose(&before, &load(&before).unwrap(), &found).unwrap();
    assert_eq!(after.names, ["witness", "hv1", "hv2"]);
    let witness = Section::find(&after.text, "nodes").unwrap().items().pop().unwrap();
    assert!(witness.contains("witness: true") && witness.contains("system_disk"), "{witness}");
    assert!(!witness.contains("osds"), "{witness}");
}

#[test]
fn two_new_servers_keep_four_copies_only_with_two_equal_disks_each() {
    let before = template()
        .replace("name: hv3", "name: witness\n    witness: true")
        .replace("min_size: 400GB}\n", "min_size: 400GB}\n      count: 2\n")
        + copies::FOUR;
    let size = |change: fn(&mut Vec<Disk>)| {
        let mut found = three_equal_servers();
        change(&mut found[1].server.disks);
        let after = propose(&before, &load(&before).unwrap(), &found).unwrap();
        load(&after.text).unwrap().settings.ceph.pool.size
    };
    assert_eq!(size(|_| {}), 4);
    assert_eq!(size(|disks| disks.truncate(2)), 2);
    assert_eq!(size(|disks| disks[2].block.size *= 2), 2);
}

#[test]
fn copies_and_reserve_fit_the_servers_of_a_new_cluster() {
    let one_server = template() + copies::ONE_SERVER;
    let edited = template() + "ceph: {pool: {size: 2}}\n";
    for (case, file, servers, disks, copies, shared) in [
        ("one disk", &template(), 1, 1, 1, 1),
        ("one disk, with --servers 1", &one_server, 1, 1, 1, 1),
        ("one disk, with a person's settings", &edited, 1, 1, 2, 1),
        ("one disk for Ceph", &one_server, 1, 2, 1, 0),
        ("two disks for Ceph", &template(), 1, 3, 2, 0),
        ("two mini PCs", &template(), 2, 1, 2, 2),
        ("three mini PCs", &template(), 3, 1, 3, 3),
    ] {
        let mut found = three_equal_servers();
        found.truncate(servers);
        for Found { server, .. } in &mut found {
            server.disks.truncate(disks);
        }
        let after = propose(file, &load(file).unwrap(), &found).unwrap();
        assert_eq!(after.missing, 3 - servers, "{case}");
        let config = load(&after.text).unwrap();
        assert_eq!(config.settings.ceph.pool.size, copies, "{case}");
        assert_eq!(config.settings.declined.room, servers == 1, "{case}");
        let osds = config.nodes.values().flat_map(|node| &node.osds);
        assert_eq!(osds.filter(|osd| osd.system_size.is_some()).count(), shared, "{case}");
    }
}

#[test]
fn the_system_keeps_less_of_a_small_disk() {
    for (size, expected) in [
        (256_u64, "osds: [{system_size: 64GiB}]"),
        (119, "osds: [{system_size: 32GiB}]"),
        (30, "osds: [{system_size: 25GiB}]"),
        (29, "osds: []"),
    ] {
        let mut found = found(&trilith_golden::section("discover/a_mini_pc", "servers.yaml"));
        found[0].server.disks[0].block.size = size << 30;
        let after = propose(&template(), &load(&template()).unwrap(), &found).unwrap();
        assert!(after.text.contains(expected), "{size} GiB: {}", after.text);
    }
}

#[test]
fn edited_defaults_for_osds_reach_new_nodes() {
    let example = "- disk: {kind: nvme, min_size: 400GB}";
    for (rule, disks, is_inherited, per_disk) in [
        ("disk: {kind: nvme, min_size: 400GB}, per_disk: 2", 3, false, 2),
        ("disk: {kind: nvme, min_size: 400GB}", 1, false, 1),
        ("disk: {kind: hdd}, count: 2, per_disk: 2", 3, true, 2),
        ("disk: {kind: hdd}, count: 3, per_disk: 2", 3, false, 1),
        ("system_size: 40GiB", 3, true, 1),
    ] {
        let file = template().replace(example, &format!("- {{{rule}, encrypted: true}}"));
        let mut found = three_equal_servers();
        for Found { server, .. } in &mut found {
            server.disks.truncate(disks);
        }
        let text = propose(&file, &load(&file).unwrap(), &found).unwrap().text;
        assert_eq!(text.contains("\n    osds:"), !is_inherited, "{text}");
        for node in load(&text).unwrap().nodes.values() {
            let osds: Vec<_> =
                node.osds.iter().map(|it| (it.encrypted, it.per_disk.get())).collect();
            assert_eq!(osds, [(true, per_disk)], "{text}");
        }
    }
}

#[test]
fn edited_defaults_for_the_system_reach_new_nodes() {
    let example = "system_disk: {kind: ssd, max_size: 300GB}";
    let mut found = three_equal_servers();
    for Found { server, .. } in &mut found {
        server.disks[1].block.kind = server.disks[0].block.kind;
    }
    // Each case has the node's own rules, and the number of rules for OSDs. The first server has a
    // small SSD, a large one, and a hard disk.
    for (rules, own, osds) in [
        ("system_disk: {kind: ssd, min_size: 1TB}", "", 2),
        ("var_disk: {kind: ssd, min_size: 1TB}", "", 2),
        ("system_disk: {kind: ssd}\n  mirror_disk: {kind: ssd}", "", 1),
        ("system_disk: {kind: ssd}", "system_disk: {serial: \"S1A\"}", 2),
        ("var_disk: {kind: ssd}", "var_disk: {serial: \"S1A\"}", 2),
        (
            "system_disk: {kind: ssd, max_size: 300GB}\n  mirror_disk: {kind: ssd}",
            "system_disk: {serial: \"S1A\"}\n    mirror_disk: {serial: \"H1A\"}",
            1,
        ),
    ] {
        let file = template().replace(example, rules);
        let text = propose(&file, &load(&file).unwrap(), &found).unwrap().text;
        let node = Section::find(&text, "nodes").unwrap().items().remove(0);
        assert!(node.contains(own) && node.contains("_disk: ") != own.is_empty(), "{node}");
        assert_eq!(node.contains("do not fit"), !own.is_empty(), "{node}");
        let config = load(&text).unwrap();
        let disks = config.nodes.values().next().unwrap().osds.iter().map(|osd| osd.count.get());
        assert!(disks.eq([1].repeat(osds)), "{node}");
    }
}

#[test]
fn an_edited_node_of_the_template_is_not_replaced() {
    let file = template().replace("name: hv2\n", "name: hv2\n    labels: {rack: a}\n");
    let refusal = propose(&file, &load(&file).unwrap(), &three_equal_servers()).unwrap_err();
    assert!(refusal.to_string().starts_with("hv2 has settings of its own"), "{refusal}");
}

#[test]
fn the_rest_of_the_cluster_file_stays() {
    let before = template();
    let found = three_equal_servers();
    let after = propose(&before, &load(&before).unwrap(), &found).unwrap().text;
    let [old, new] = [&before, &after].map(|text| Section::find(text, "nodes").unwrap());
    assert_eq!(old.after, new.after);
    let old = old.before.split_once("# CHANGE: `trilith discover` enters").unwrap().0;
    let new = new.before.split_once("# `trilith discover` has found these servers").unwrap().0;
    assert_eq!(old, new);
}

#[test]
fn a_file_with_its_nodes_in_another_form_is_left_alone() {
    let file = template();
    let config = load(&file).unwrap();
    for changed in [file.replace("\nnodes:", "\n\"nodes\":"), "nodes: [{id: 1}]\n".to_owned()] {
        assert_eq!(propose(&changed, &config, &[]), Err(Refusal::NoList));
    }
}

#[test]
fn the_certificate_of_a_server_is_not_that_of_an_operator_or_node() {
    let names = certificate_names();
    let mut made = Certificate::read(&Authority::new("lab").issue(&names).certificate).unwrap();
    (made.client, made.server) = (true, false);
    assert_eq!(who(&made), None);
    assert!(trilith_types::names::NodeName::try_from(HOST.to_owned()).is_err());
}

#[test]
fn the_file_on_the_medium_has_key_certificate_and_authority() {
    let block =
        |kind: &str, text: &str| format!("-----BEGIN {kind}-----\n{text}\n-----END {kind}-----\n");
    let key = block("PRIVATE KEY", "a");
    let certificates = ["b", "c", "d"].map(|text| block("CERTIFICATE", text));
    let read = identity(&format!("{key}{}", certificates.concat())).unwrap();
    assert_eq!(read.key.reveal(), key);
    assert_eq!(read.certificate, certificates[0]);
    assert_eq!(read.authority, certificates[1..].concat());
    assert_eq!(identity(&certificates.concat()), None);
    assert_eq!(identity(&format!("{key}{}", certificates[0])), None);
}

#[test]
fn only_network_cards_that_are_down_are_set_up() {
    let link = |text: &str| yaml::from_str::<ObservedLink>(text).unwrap();
    let links = [
        link("{name: eno1, kind: nic}"),
        link("{name: eno2, kind: nic, up: true}"),
        link("{name: br0, kind: bridge}"),
    ];
    let steps: Vec<String> = set_up(&links).iter().map(ToString::to_string).collect();
    assert_eq!(steps.len(), 3, "{steps:?}");
    assert!(steps.iter().all(|step| step.contains("eno1")), "{steps:?}");
}
