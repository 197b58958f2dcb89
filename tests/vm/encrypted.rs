//! Tests encrypted OSDs in a cluster of one node: on the system disk, with metadata on another disk, and with new keys.

use std::time::Instant;

use anyhow::{Result, ensure};
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::command::run;
use trilith_tests::machine::{BOOT, Bus, Disk, Hardware};
use trilith_tests::network::Network;
use trilith_tests::node::Node;
use trilith_types::yaml::{self, Value};

use crate::discover::LESS_COMPILING;
use crate::install::{TARGET, size_of_var, wait_installed};
use crate::sriov::NOTHING;

const DISKS: &str = "
system_disk: {kind: nvme}
osds:
  - {system_size: 27GiB, class: ssd, encrypted: true}
  - {disk: {transport: sata}, class: ssd, encrypted: true, auto_replace: true, db: {disk: {serial: FAST}, size: 2GiB}}
ceph: {failure_domain: osd, pool: {size: 2, min_size: 1}}
";

/// The units that do nothing here, to leave the processor to Ceph.
const IDLE: [&str; 12] = [
    "apparmor.service",
    "frr.service",
    "libvirtd.service",
    "patroni.service",
    "prometheus.service",
    "trilith-api.service",
    "trilith-apparmor.service",
    "trilith-controller.service",
    "trilith-guard.service",
    "trilith-keeper.service",
    "trilith-monitor.service",
    "zookeeper.service",
];

/// Sets `$uuid` and `$part` to the UUID and the partition of the OSD on the system disk.
const OWN: &str = "set -e; part=/dev/nvme0n1p7; uuid=$(cryptsetup luksUUID $part)";

/// Stops all OSDs and closes their devices, so that they start from what their disks have.
const REOPEN: &str = "set -e; rm /var/lib/ceph/osd/*/ready; systemctl stop 'ceph-osd@*'; udevadm settle
    for it in /dev/mapper/trilith-osd-*; do cryptsetup close $it; done; systemctl restart --no-block 'trilith-osd@*'";

/// Replaces the pool by one with 4 placement groups. An emulated processor takes too long to recover 128.
const SMALL_POOL: &str = r#"/usr/lib/trilith/trilith-rados admin \
    '{"prefix": "config set", "who": "mon", "name": "mon_allow_pool_delete", "value": "true"}' \
    '{"prefix": "osd pool create", "pool": "small", "pg_num": 4, "autoscale_mode": "off"}' \
    '{"prefix": "osd pool rm", "pool": "machines", "pool2": "machines", "yes_i_really_really_mean_it": true}' \
    '{"prefix": "osd pool rename", "srcpool": "small", "destpool": "machines"}' | grep -c answer | grep 4"#;

#[test]
fn encrypted_osds_survive_the_loss_of_a_disk_and_of_the_tpm() -> Result<()> {
    let (network, begin) = (Network::isolate()?, Instant::now());
    let say = |what| eprintln!("{what} after {} s", begin.elapsed().as_secs());
    let cluster = Cluster::sample(&artifact::cluster("../warnings/one-server.yaml"))?;
    let disks: Value = yaml::from_str(DISKS)?;
    cluster.edit(|file| {
        file["ceph"] = disks["ceph"].clone();
        for key in ["system_disk", "osds"] {
            file["nodes"][0][key] = disks[key].clone();
        }
        file["nodes"][0]["match"]["mac"] = vec!["52:54:00:00:01:00"].into();
    })?;
    let mut spec = Node::spec(&network, &cluster, 1)?;
    spec.disks = vec![
        Disk::empty("OLD", Bus::Sata, 8),
        Disk { sector: 4096, ..Disk::empty("FAST", Bus::Virtio, 3) },
        Disk::empty(TARGET, Bus::Nvme, 35),
        Disk::medium(cluster.medium(&artifact::image()?)?, Bus::Usb),
    ];
    (spec.memory, spec.tpm, spec.drop_ins) = (6144, true, IDLE.map(|it| (it, NOTHING)).into());
    let mut node = Node::switch_on(Hardware::assemble(spec)?, &cluster, 1)?;
    wait_installed(&mut node)?;
    let mut hardware = node.kill();
    hardware.pull("MEDIUM")?;
    let node = serving(hardware, &cluster)?;
    say("both OSDs serve");
    ensure!((18..=19).contains(&size_of_var(&node)?));
    eventually(&node, SMALL_POOL)?;
    eventually(&node, "echo written | timeout 100 rados --pool machines put probe -")?;
    only_the_lockbox_gets_the_key(&node)?;
    say("only the lockbox gets the key");
    the_monitors_alone_open_no_disk(&node)?;
    say("OSDs of earlier releases and of other nodes need the key of this one");
    another_tpm_needs_the_operator(&node)?;
    say("the OSDs serve with another TPM");
    only_the_osd_of_the_system_disk_is_erased(&node, &cluster)?;
    say("the system disk has a new OSD");
    eventually(
        &node,
        "stat=$(ceph pg stat) && ! echo $stat | grep -E 'degraded|undersized|remapped|peering|recover|backfill'",
    )?;
    let old = node.ssh("cryptsetup luksUUID /dev/disk/by-id/ata-*OLD-part1")?;

    let mut hardware = node.kill();
    hardware.spec.disks[0] = Disk::empty("NEW", Bus::Sata, 8);
    // The stored bundle was sealed by the former TPM.
    hardware.spec.bundle = Some(cluster.bundle(1)?);
    let node = serving(hardware, &cluster)?;
    let keys = node.ssh("ceph config-key ls && ceph auth ls | grep ^client")?;
    ensure!(keys.matches("dm-crypt/").count() == 2 && !keys.contains(old.trim()), "{keys}");
    say("the lost disk is replaced, and its keys are gone");
    eventually(&node, "timeout 100 rados --pool machines get probe - | grep written")?;
    Ok(())
}

#[test]
fn an_encrypted_osd_starts_after_new_keys_for_ceph() -> Result<()> {
    let network = Network::isolate()?;
    let cluster = Cluster::sample(&artifact::cluster("../warnings/one-server.yaml"))?;
    cluster.edit(|file| {
        file["nodes"][0].as_mapping_mut().map(|node| node.remove("vm_devices"));
        file["nodes"][0]["osds"][0]["encrypted"] = true.into();
    })?;
    let mut spec = Node::spec(&network, &cluster, 1)?;
    spec.disks = vec![Disk::of(artifact::image()?), Disk::empty("DATA", Bus::Nvme, 20)];
    (spec.bundle, spec.drop_ins) = (Some(cluster.bundle(1)?), vec![LESS_COMPILING]);
    spec.drop_ins.extend(["prometheus.service", "trilith-monitor.service"].map(|it| (it, NOTHING)));
    (spec.memory, spec.tpm) = (8192, true);
    let node = Node::switch_on(Hardware::assemble(spec)?, &cluster, 1)?;
    node.wait_booted()?;
    for it in ["zookeeper", "ceph", "osds", "patroni", "libvirt"] {
        eventually(
            &node,
            &format!("trilithd status --subject {it} --wait converged --timeout 60"),
        )?;
    }
    eventually(&node, "echo written | timeout 100 rados --pool machines put probe -")?;
    let before = node.ssh("ceph auth get-key osd.0")?;

    cluster.make_operator(&["--admin"])?;
    let mut replace = cluster.operate(&["cluster", "replace-ceph-keys"])?;
    replace.arg("--identity").arg(cluster.identity());
    // On an emulated processor, Ceph sometimes answers too late. The same command then continues.
    let report = node.console().until("Ceph has new keys", BOOT, || {
        eprintln!(
            "{}",
            node.ssh("trilithd status --subject pools --wait converged --timeout 15 || true")?
        );
        run(&mut replace).inspect_err(|error| eprintln!("{error:#}"))
    })?;
    ensure!(report.contains("client.osd-lockbox."), "the key that stays is not named: {report}");
    ensure!(node.ssh("ceph auth get-key osd.0")? != before, "the OSD has its old key");
    node.ssh(&format!("rm /var/lib/ceph/osd/*/keyring && {{ {REOPEN}; }}"))?;
    eventually(&node, "timeout 100 rados --pool machines get probe - | grep written").map(drop)
}

fn eventually(node: &Node<'_>, command: &str) -> Result<String> {
    // The pause leaves the emulated processor to Ceph.
    node.console().until(command, BOOT, || node.ssh(&format!("{command} || {{ sleep 5; false; }}")))
}

/// Switches the node on, and waits for its OSDs.
fn serving(hardware: Hardware, cluster: &Cluster) -> Result<Node<'_>> {
    let node = Node::switch_on(hardware, cluster, 1)?;
    node.wait_booted()?;
    osds_serve(&node).map(|()| node)
}

fn osds_serve(node: &Node<'_>) -> Result<()> {
    eprintln!(
        "{}",
        eventually(node, "trilithd status --subject osds --wait converged --timeout 60")?
    );
    let kinds = node.ssh(
        "for it in /var/lib/ceph/osd/*/block*; do lsblk --noheadings --output TYPE $it; done",
    )?;
    ensure!(kinds.split_whitespace().eq(["crypt"; 3]), "{kinds}");
    Ok(())
}

fn only_the_lockbox_gets_the_key(node: &Node<'_>) -> Result<()> {
    let get = r#"'{"prefix": "config-key get", "key": "dm-crypt/osd/'$uuid'/luks"}' '{"prefix": "config-key dump"}' \
        '{"prefix": "auth get", "entity": "client.osd-lockbox.'$uuid'"}'"#;
    for (user, refusals) in [("admin", 0), ("trilith", 3), ("libvirt", 3), ("bootstrap-osd", 3)] {
        let answers = node.ssh(&format!("{OWN}; /usr/lib/trilith/trilith-rados {user} {get}"))?;
        ensure!(answers.matches(r#"{"refusal""#).count() == refusals, "{user}");
    }
    let found = node.ssh(&format!(
        "{OWN}; {{ ceph config-key get dm-crypt/osd/$uuid/luks; echo; ceph auth get-key client.osd-lockbox.$uuid; }} | grep . >/run/keys
         wc -l </run/keys; {{ head -c 1M $part; journalctl --output=cat; }} | grep -acFf /run/keys || true"
    ))?;
    ensure!(found.lines().eq(["2", "0"]), "a key is in the header or the journal: {found}");
    Ok(())
}

fn the_monitors_alone_open_no_disk(node: &Node<'_>) -> Result<()> {
    // `$parts`: the data and the metadata of the OSD on the SATA disk.
    let keys = "set -e; cd /run; data=$(ls /dev/disk/by-id/ata-*OLD-part1); uuid=$(cryptsetup luksUUID $data)
        parts=\"$data $(cryptsetup status trilith-osd-$uuid-db | sed -n 's/ *device: *//p')\"
        quick='--batch-mode --pbkdf=pbkdf2 --pbkdf-force-iterations=1000'";
    let opens = |file: &str| {
        format!(
            "{keys}; for it in $parts; do cryptsetup open --test-passphrase --key-file {file} $it && echo yes || echo no; done"
        )
    };
    let is_bound = format!("test \"$({} | xargs)\" = 'no no'", opens("share"));
    node.ssh(&format!(
        "{keys}; printf %s \"$(ceph config-key get dm-crypt/osd/$uuid/luks)\" >share
         cat share trilith/agent/osd.key >both; printf %sformer $(cat share) >former; {is_bound}"
    ))?;
    // The first is as an earlier release leaves it, and the second as another node does.
    node.ssh(&format!(
        "{keys}; set -- $parts
         cryptsetup luksAddKey $quick --new-key-slot 0 --key-file both $1 share; cryptsetup luksKillSlot --key-file share $1 1
         cryptsetup luksChangeKey $quick --key-slot 1 --key-file both $2 former; {REOPEN}
         systemctl restart trilith-osd-keys"
    ))?;
    eventually(node, "grep 'needs the key of the node' /run/trilith/osds/disk-*/state")?;
    node.ssh("echo former >/run/trilith/osds/node-key-$(cryptsetup luksUUID /dev/disk/by-id/ata-*OLD-part1)")?;
    eventually(node, "test $(ls /var/lib/ceph/osd/*/ready | wc -l) = 2")?;
    eventually(node, &format!("({is_bound})"))?;
    ensure!(node.ssh(&opens("both"))? == "yes\nyes\n", "the key of this node does not open them");
    osds_serve(node)
}

fn another_tpm_needs_the_operator(node: &Node<'_>) -> Result<()> {
    node.ssh(&format!("set -e; tpm2_clear; {REOPEN}"))?;
    eventually(node, "grep 'the TPM cannot open its key' /run/trilith/osds/disk-nvme0n1/state")?;
    node.ssh("for uuid in $(cat /var/lib/ceph/osd/*/fsid); do ceph auth get-key client.osd-lockbox.$uuid >/run/trilith/osds/lockbox-$uuid; done")?;
    osds_serve(node)?;
    node.ssh(&format!("! ls /run/trilith/osds/lockbox-* && {{ {REOPEN}; }}"))?;
    eventually(node, "test $(ls /var/lib/ceph/osd/*/ready | wc -l) = 2")?;
    osds_serve(node)
}

fn only_the_osd_of_the_system_disk_is_erased(node: &Node<'_>, cluster: &Cluster) -> Result<()> {
    let table = "partx --show /dev/nvme0n1 && wipefs /dev/nvme0n1 /dev/nvme0n1p[1-6]";
    let before = node.ssh(table)?;
    node.ssh("cat /var/lib/ceph/osd/*/keyring | grep key >/run/keys")?;
    cluster.make_operator(&["--admin"])?;
    run(&mut cluster.look("hv1", &["disk", "replace", TARGET, "--reuse", "--now", "--yes"])?)?;
    eventually(
        node,
        "cat /run/trilith/osds/progress-* >&2; cat /var/lib/ceph/osd/*/keyring | grep key | grep -qvFf /run/keys",
    )?;
    osds_serve(node)?;
    ensure!(node.ssh(table)? == before, "the system has changed");
    Ok(())
}
