//! Tests nodes without a disk that boot from a medium. The stick and the disc have the same content.

use anyhow::{Context as _, Result, ensure};
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::laid::enroll_from;
use trilith_tests::machine::{BOOT, Bus, Disk, Hardware, Machine, REACTION};
use trilith_tests::network::Network;
use trilith_tests::node::Node;
use trilith_tests::operator::{Operator, version};
use trilith_types::names::EndorsementKey;
use trilith_types::status::NodeStatus;
use trilith_types::yaml::Value;

use crate::faults::checks_signatures;
use crate::homelab::KEPT;
use crate::install;

#[test]
fn a_stick_boots_the_matching_node() -> Result<()> {
    starts(Bus::Usb)
}

#[test]
fn a_disc_boots_the_matching_node() -> Result<()> {
    starts(Bus::Optical)
}

/// The node finds its own bundle on the medium, changes nothing on existing disks, and reports both on the console.
fn starts(bus: Bus) -> Result<()> {
    let network = Network::isolate()?;
    let cluster = Cluster::sample(&artifact::cluster("homelab.yaml"))?;
    // A node with a system disk would be installed on it.
    cluster.edit(|file| {
        file["node_defaults"].as_mapping_mut().map(|all| all.remove("system_disk"));
    })?;
    let mut spec = Node::spec(&network, &cluster, 2)?;
    spec.disks = vec![Disk::medium(cluster.medium(&artifact::image()?)?, bus)];
    let node = Node::switch_on(Hardware::assemble(spec)?, &cluster, 2)?;
    node.console().wait("booted from a medium with 3 bundles", BOOT)?;
    node.console().wait("this is node hv2 (ID 2) of cluster home", BOOT)?;
    node.console().wait("medium: used, by the MAC address 52:54:00:00:02:00", REACTION)?;
    node.console().wait("kept in memory", REACTION)?;
    node.wait_booted()?;
    node.ping_all()?;
    let var = node.var()?;
    ensure!(var.ends_with(" tmpfs"), "/var is {var}");
    node.no_unit_has_failed()?;
    let bundles = node.ssh("stat --format %a /run/trilith-boot /run/trilith-boot/medium/*")?;
    ensure!(bundles.split_whitespace().collect::<Vec<_>>() == ["700", "600", "600", "600"]);
    Ok(())
}

/// A VM in setup mode boots a medium whose operator has created Secure Boot keys. From the first boot on, the firmware
/// only starts programs that the operator has signed. The installed disk also enrolls the keys if the firmware has lost
/// them. A change of keys must not cost the node its bundle, which is encrypted with the TPM.
#[test]
fn medium_and_disk_enroll_secure_boot_keys() -> Result<()> {
    let network = Network::isolate()?;
    let cluster = install::cluster()?;
    let image = artifact::image()?;
    let operator = Operator::new()?;
    operator.enroll()?;
    operator.release_all(&[&image])?;
    let medium = cluster.medium(&operator.disk_image(&version(&image)?)?)?;
    let mut spec = Node::spec(&network, &cluster, 1)?;
    (spec.secure_boot, spec.tpm) = (true, true);
    spec.disks = vec![
        Disk::medium(medium, Bus::Usb),
        Disk::empty(install::TARGET, Bus::Nvme, install::SIZE),
    ];
    let mut node = Node::switch_on(Hardware::assemble(spec)?, &cluster, 1)?;
    install::wait_installed(&mut node)?;
    let mut hardware = node.kill();
    hardware.pull("MEDIUM")?;
    let node = Node::switch_on(hardware, &cluster, 1)?;
    node.wait_booted()?;
    ensure!(checks_signatures(&node)?, "the medium has not enrolled the keys");
    let kept = |status: &NodeStatus| status.bundle.source.as_deref() == Some(KEPT);
    node.wait_status("the bundle is kept encrypted", kept)?;
    let before = node.ssh("tpm2_pcrread sha256:7")?;
    let hardware = node.kill();
    operator.rotate("db")?;
    enroll_from(&hardware.file(install::TARGET)?, &operator)?;
    hardware.forget()?;
    let node = Node::switch_on(hardware, &cluster, 1)?;
    node.wait_booted()?;
    ensure!(checks_signatures(&node)?, "the disk has not enrolled the keys");
    ensure!(node.ssh("tpm2_pcrread sha256:7")? != before, "PCR 7 has not changed");
    node.wait_status("the bundle comes from the disk", kept)?;
    install::runs_from(&node, "nvme0n1")
}

/// No bundle on the medium matches this VM. The operator adds the TPM's fingerprint from the console to the cluster
/// file. The next medium has a bundle for the VM, which only this TPM can decrypt.
#[test]
fn an_unknown_server_is_recognised_by_its_tpm() -> Result<()> {
    let network = Network::isolate()?;
    let cluster = Cluster::sample(&artifact::cluster("homelab.yaml"))?;
    let mut spec = Node::spec(&network, &cluster, 2)?;
    for nic in &mut spec.nics {
        nic.mac = nic.mac.replace("52:54:00:00:02:", "52:54:00:00:63:");
    }
    let mac = spec.nics.first().context("the node has no NIC")?.mac.clone();
    spec.disks = vec![Disk::medium(cluster.medium(&artifact::image()?)?, Bus::Usb)];
    spec.tpm = true;
    let machine = Machine::start(spec)?;
    let console = machine.console();
    console.wait("medium: refused: none of the 3 bundles is for this machine", BOOT)?;
    console.wait(&format!("mac: [\"{mac}\""), REACTION)?;
    let tpm = console.until("the key of its TPM", REACTION, || {
        let line = console.wait("      tpm: ", REACTION)?;
        Ok(EndorsementKey::try_from(line.trim().trim_start_matches("tpm: ").to_owned())?)
    })?;
    eprintln!("the VM's TPM: {tpm}");

    let mut hardware = machine.kill();
    cluster.edit(|file| file["nodes"][1]["match"] = mapping("tpm", tpm.as_str()))?;
    hardware.spec.disks = vec![Disk::medium(cluster.medium(&artifact::image()?)?, Bus::Usb)];
    let machine = hardware.start()?;
    let console = machine.console();
    console.wait("hv2: opened by this machine's TPM", BOOT)?;
    console.wait("medium: used, by its TPM", REACTION)?;
    Ok(())
}

fn mapping(key: &str, value: &str) -> Value {
    Value::Mapping([(key.into(), value.into())].into_iter().collect())
}
