use trilith_config::cluster_file::{load, load_bundled};

use super::*;
use crate::networks::sample::CLUSTER;

const EVERY_KEY: &str = include_str!("../../../../../../image/src/manual/every-key.yaml");

/// In each line: a text of the sample, its replacement, and a key that must need a confirmation.
const HARMFUL: &str = r#"
size: 3, min_size: 2 | size: 2, min_size: 2 | ceph.pool.size
size: 3, min_size: 2 | size: 3, min_size: 1 | ceph.pool.min_size
size: 3, min_size: 2 | size: 5, min_size: 4 | ceph.pool.min_size
failure_domain: rack | failure_domain: host | ceph.failure_domain
synchronous: true | synchronous: false | postgres.patroni.synchronous
coordinators: [1, 2, 3] | coordinators: [1, 3] | coordinators
survive: 1, balance | balance | vms.survive
fencing: true | fencing: false | availability.fencing
boot_time: 20m | boot_time: 2m | availability.boot_time
min_charge: 50 | min_charge: 10 | ups.min_charge
floating: 192.0.2.250 | # | networks.upstream
nas2: | nas3: | backups.targets.nas2
5]:/backups | 6]:/backups | backups.targets.nas2
verify_every: 7d | verify: false | backups.targets.nas1.verify
nightly: | daily: | backups.schedules.nightly
daily: 7 | daily: 6 | backups.schedules.nightly.keep
every: 1d | every: 7d | backups.schedules.nightly.every
to: nas1 | to: nas2 | backups.schedules.nightly.to
{tier: gold} | {tier: gold, site: a} | backups.schedules.nightly.labels
{tier: test} | {} | backups
command: shutdown.reboot 1 | command: none | ups.command
prove: true | # | backups.schedules.nightly.prove
metrics: 90d, metrics_size | metrics_size | history.metrics
metrics_size: 8GiB | metrics_size: 5GiB | history.metrics_size
events: 180d | events: 30d | history.events
keep: 4GiB | # | logging.keep
remote: {address | # | logging.remote
pager: {webhook | # | alerts.receivers.pager
auth_secret: tickets} | auth_secret: tickets}, urgency: risk | alerts.receivers.tickets.urgency
to: [ops@example.net] | to: [new@example.net] | alerts.receivers.ops.mail.to
siem.example.net:6514", protocol: syslog-tls | siem.example.net:514", protocol: syslog-udp | alerts.receivers.siem
heartbeat: { | # | alerts.heartbeat
[100-199, 210] | [100-198, 210] | vm_networks.trunks.lan
routed: [203.0.113.0/24, | routed: [203.0.113.0/25, | vm_networks.routed
nat: true | nat: false | vm_networks.nat
secret: bgp-core, bfd | bfd | frr.peers
networks: {front: vms.example.net} | # | dns.publish.networks
e8d58606b5dc4a39 | e8d58606b5dc4a30 | dns.publish.inherit
trust: 8f | trust: 9f | update.trust
- id: 4 | - id: 5 | nodes[hv4]
wipe: [S4EVNX0R123456] | wipe: [OTHER] | nodes[hv1].wipe
overwrite: [ZL2ABCDE] | overwrite: [OTHER] | nodes[hv2, hv3, hv4].osds
count: 8 | count: 7 | nodes[hv2, hv3, hv4].osds
encrypted: true | # | nodes[hv2, hv3, hv4].osds
encrypt_var: true | # | nodes[hv1, hv2].encrypt_var
outlets: [ | # | nodes[hv1].outlets
dongle: "0403:6001", front | front | nodes[hv2].vm_devices
"#;

/// Changes that give more protection, or do not touch it.
const HARMLESS: [(&str, &str); 7] = [
    ("size: 3, min_size: 2", "size: 4, min_size: 3"),
    ("daily: 7", "daily: 14"),
    ("labels: {tier: gold}", "#"),
    ("events: 180d", "events: 200d"),
    ("urgency: outage", "urgency: later"),
    ("wipe: [S4EVNX0R123456]", "#"),
    ("ntp1.example.net", "ntp2.example.net"),
];

fn after(old: &str, new: &str) -> Result<Vec<Loss>, String> {
    assert!(EVERY_KEY.contains(old), "{old}");
    let changed = load_bundled(&EVERY_KEY.replacen(old, new, 1));
    let changed = changed.map_err(|problems| format!("{problems:?}"))?;
    Ok(between(&load_bundled(EVERY_KEY).unwrap(), &changed))
}

#[test]
fn each_harmful_change_is_named() {
    let missed = HARMFUL.trim().lines().filter_map(|line| {
        let [old, new, key] = line.split(" | ").collect::<Vec<_>>().try_into().unwrap();
        let losses = after(old, new);
        let is_named = losses.as_ref().is_ok_and(|all| all.iter().any(|it| it.key == key));
        (!is_named).then(|| format!("{line}: {losses:?}"))
    });
    assert_eq!(missed.collect::<Vec<_>>().join("\n"), "");
}

#[test]
fn harmless_change_needs_no_confirmation() {
    for (old, new) in HARMLESS {
        assert_eq!(after(old, new), Ok(Vec::new()), "{old}");
    }
}

#[test]
fn new_nfs_server_of_backups_needs_a_confirmation() {
    let with =
        |targets: &str| load(&format!("{CLUSTER}\nbackups: {{targets: {{{targets}}}}}\n")).unwrap();
    let (none, one) = (load(CLUSTER).unwrap(), with("a: {nfs: '192.0.2.77:/a'}"));
    let named = with("a: {nfs: 'nas.example.net:/a'}");
    for (changed, servers) in [(&one, "from 192.0.2.77,"), (&named, "from all servers")] {
        let losses = between(&none, changed);
        assert!(losses.len() == 1 && losses[0].consequence.contains(servers), "{losses:?}");
    }
    let same_server = with("a: {nfs: '192.0.2.77:/a'}, b: {nfs: '192.0.2.77:/b'}");
    assert_eq!(between(&one, &same_server), Vec::<Loss>::new());
}

#[test]
fn declined_heartbeat_needs_one_confirmation() {
    let declined = load(&format!("{CLUSTER}\nalerts: {{heartbeat: {{}}}}\n")).unwrap();
    let losses = between(&load(CLUSTER).unwrap(), &declined);
    assert!(losses.len() == 1 && losses[0].key == "alerts.heartbeat", "{losses:?}");
    assert_eq!(between(&declined, &declined), Vec::<Loss>::new());
}

#[test]
fn installation_names_the_disks_that_it_may_erase() {
    let config = load_bundled(EVERY_KEY).unwrap();
    let all = of_installation(config.nodes.values().take(1));
    let expected = "nodes[hv1].wipe: everything on the disk S4EVNX0R123456 can be destroyed";
    assert_eq!(all.iter().map(ToString::to_string).collect::<Vec<_>>(), [expected]);
}
