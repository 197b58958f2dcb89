//! Tests the image for arm64 on emulated servers. `ci/test arm64` builds it, and selects it and its tools tree.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::command::run;
use trilith_tests::machine::{Bus, Disk, Hardware, in_tools};
use trilith_tests::netboot::{Lan, Way};
use trilith_tests::network::Network;
use trilith_tests::node::Node;
use trilith_tests::operator::{Operator, version};
use trilith_tests::server::Server;
use trilith_tests::trip::Trip;
use trilith_tests::upgrade::Absence;
use trilith_types::architecture::Architecture;

use crate::discover::LESS_COMPILING;
use crate::encrypted_var::hypervisor;
use crate::faults::next_image;
use crate::install::{SIZE, TARGET, wait_installed};
use crate::nested::the_agent_had_enough_memory;

/// The longest wait for a step of an emulated node, and of a VM in it.
const SLOW: Duration = Duration::from_mins(20);

#[test]
fn a_server_forms_a_cluster_and_runs_a_vm() -> Result<()> {
    let network = Network::isolate()?;
    let cluster = Cluster::sample(&artifact::cluster("../warnings/one-server.yaml"))?;
    cluster.edit(|file| {
        file["nodes"][0].as_mapping_mut().map(|node| node.remove("vm_devices"));
    })?;
    let mut spec = Node::spec(&network, &cluster, 1)?;
    spec.disks = vec![Disk::of(artifact::image()?), Disk::empty("DATA", Bus::Nvme, 20)];
    (spec.bundle, spec.drop_ins) = (Some(cluster.bundle(1)?), vec![LESS_COMPILING]);
    (spec.architecture, spec.memory, spec.cores) = (Architecture::Arm64, 8192, 2);
    let node = Node::switch_on(Hardware::assemble(spec)?, &cluster, 1)?;
    node.wait_booted()?;
    // The pause leaves the emulated processor to the services.
    let eventually = |command: &str| {
        let paused = format!("{command} || {{ sleep 10; false; }}");
        node.console().until(command, SLOW, || node.ssh(&paused)).map(|said| eprintln!("{said}"))
    };
    for subject in ["zookeeper", "ceph", "osds", "patroni", "libvirt"] {
        eventually(&format!("trilithd status --subject {subject} --wait converged --timeout 60"))?;
    }
    eventually("trilithd status --subject libvirt | grep 'kvm: *works'")?;
    cluster.make_operator(&["--admin"])?;
    let trilith = |line: &str| run(&mut cluster.operate(&line.split(' ').collect::<Vec<_>>())?);
    let add = format!("image add linux {}", linux(&cluster)?);
    node.console().until("Ceph takes an image", SLOW, || trilith(&add))?;
    let create = "vm create one --image linux --cpus 1 --memory 1GiB --tpm --detach";
    node.console().until("the node has room", SLOW, || trilith(create))?;
    eventually("grep --text 'Linux version' /var/log/libvirt/qemu/one.console.log")?;
    node.ssh("virsh dumpxml one | grep \"<domain type='kvm'\"")?;
    node.ssh("virsh dumpxml one | grep \"model='apparmor'\"")?;
    node.ssh("virsh dumpxml --migratable one | /usr/lib/trilith/trilith-drain admit")?;
    trilith("vm set one --memory 1152MiB --add-card upstream --add-disk 1MiB")?;
    let denied = node.ssh("journalctl --dmesg --quiet --grep='apparmor=.DENIED' || true")?;
    ensure!(denied.is_empty(), "{denied}");
    the_agent_had_enough_memory(&node)?;
    node.no_unit_has_failed()
}

/// Creates a disk that boots the kernel and the initrd of the image, and returns its path.
fn linux(cluster: &Cluster) -> Result<String> {
    let (uki, disk) =
        (artifact::image()?.with_extension("efi"), cluster.file().with_file_name("linux"));
    let script = r#"mkfs.vfat -C "$1" 110000 && mmd -i "$1" EFI EFI/BOOT && mcopy -i "$1" "$2" ::EFI/BOOT/BOOTAA64.EFI"#;
    let mut sh = in_tools("sh", &[&uki, disk.parent().context("no folder")?])?;
    run(sh.args(["-c", script, "sh"]).args([&disk, &uki]))?;
    Ok(disk.display().to_string())
}

#[test]
fn a_server_is_installed_from_the_network_and_upgraded() -> Result<()> {
    let images = [artifact::image()?, next_image()?];
    let operator = Operator::kept_for_arm64(&[&images[0], &images[1]])?;
    let (first, next) = (version(&images[0])?, version(&images[1])?);
    let lan = Lan::of(hypervisor()?)?;
    let mut spec = lan.machine(Way::Pxe)?.spec;
    (spec.architecture, spec.memory) = (Architecture::Arm64, 4096);
    spec.disks = vec![Disk::empty(TARGET, Bus::Nvme, SIZE)];
    let ipxe = artifact::tools()?.join("usr/lib/ipxe/ipxe-arm64.efi").display().to_string();
    let options = ["--version", first.as_str(), "--approve", "auto", "--ipxe", &ipxe];
    let _netboot = lan.serve(&operator.releases(), &options)?;
    let mut node = Node::switch_on(Hardware::assemble(spec)?, &lan.cluster, 1)?;
    wait_installed(&mut node)?;
    node.wait_booted_after(node.console().mark())?;
    ensure!(node.var()? == "/dev/nvme0n1p6 ext4");

    let server = Server::start(&operator.releases(), "10.10.0.254".parse()?)?;
    let absence = Absence::watch(node.address()?)?;
    let mut trip = Trip { node, operator: &operator, server: &server, absence };
    let (ended, _) = trip.activate(&trip.request(&next)?)?;
    ensure!(ended.rests_on(&next), "{ended}");
    trip.node.no_unit_has_failed()
}
