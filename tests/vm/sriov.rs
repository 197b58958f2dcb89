//! Tests a VM with virtual functions of QEMU's Intel 82576, which moves between two nodes. Their agents, libvirt,
//! `trilith-network` and `trilith-drain` are real. Two emulated nodes are too slow for Ceph and ZooKeeper, so the test writes
//! the records and the requests of the controller, and starts a VM without disks.

use std::fs::{self, File};
use std::io::{Seek as _, Write as _};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use trilith_cluster::networks::changes::ObjectChanges as _;
use trilith_cluster::networks::join;
use trilith_cluster::networks::ports::PortChanges as _;
use trilith_cluster::vms::Vm;
use trilith_config::cluster_file;
use trilith_node::vms::arrival;
use trilith_node::vms::definition::{Processor, definition};
use trilith_node::vms::orders::Desired;
use trilith_protocol::drain::{REQUEST, STATE};
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::command::{run, sh};
use trilith_tests::machine::{Disk, Hardware, Nic, Place, Spec};
use trilith_tests::network::{Network, Switch};
use trilith_tests::node::Node;
use trilith_types::networks::{Records, Site, catalog};
use trilith_types::vms::features::Features;

/// The longest wait for a step of an emulated node, and of a VM in it.
const SLOW: Duration = Duration::from_mins(15);
/// The units that do nothing here, to leave the processor to the VM.
const IDLE: [&str; 8] = [
    "ceph-mgr@hv1.service",
    "ceph-mon@hv1.service",
    "frr.service",
    "patroni.service",
    "trilith-api.service",
    "trilith-guard.service",
    "trilith-keeper.service",
    "zookeeper.service",
];
/// The drop-in for such a unit.
pub(crate) const NOTHING: &str = "[Service]\nType=simple\nWatchdogSec=0\nPIDFile=\nExecStartPre=\nExecStartPost=\nExecStart=\nExecStart=sleep infinity\n";
/// The addresses that `tests/guest/failover` gives to its first card and to its second one.
const ADDRESSES: [&str; 2] = ["10.100.0.2", "10.101.0.2"];
const ID: &str = "00000000-0000-4000-8000-000000000001";
/// The folder of the VM's kernel, and the log of its console.
const FILES: &str = "/var/lib/libvirt/images";
const CONSOLE: &str = "/var/log/libvirt/qemu/one.console.log";

#[test]
fn a_vm_has_its_functions_in_their_vlans_and_moves_with_them() -> Result<()> {
    let network = Network::isolate()?;
    let switches = [network.switch("lan")?, network.switch("fast")?];
    switches[0].peer(&["10.10.0.254/24"])?;
    switches[1].tagged_peer(&[100], &["10.100.0.1/24"])?;
    switches[1].tagged_peer(&[101], &["10.101.0.1/24"])?;
    let file = artifact::repository().join("tests/vm/sriov.yaml");
    let site = cluster_file::load(&fs::read_to_string(&file)?).ok().context("invalid file")?.site();
    let (cluster, (records, definition)) = (Cluster::sample(&file)?, describe(&site)?);
    let nodes = [start(&cluster, &switches, 1)?, start(&cluster, &switches, 2)?];
    nodes.iter().try_for_each(|node| prepare(node, &records))?;
    write(&nodes[0], "/run/one.xml", &definition)?;
    nodes[0].ssh("virsh create /run/one.xml")?;
    has_functions(&nodes[0])?;
    nodes[0].ssh(&format!("grep 'failover: ready' {CONSOLE}"))?;
    eprintln!("the VM answers through both functions");
    for (from, to) in [(0, 1), (1, 0)] {
        make_move(&nodes[from], &nodes[to], to + 1)?;
        has_functions(&nodes[to])?;
        eprintln!("the VM has moved to hv{}", to + 1);
    }
    a_refused_move_leaves_the_functions(&nodes)?;
    let boots = nodes[1].ssh(&format!("grep -c 'failover: ready' {CONSOLE} || true"))?;
    ensure!(boots.trim() == "0", "the VM has booted again");
    nodes[0].ssh("virsh destroy one")?;
    has_none(&nodes[0])?;
    for node in &nodes {
        let denied = node.ssh("journalctl --dmesg --quiet --grep='apparmor=.DENIED' || true")?;
        ensure!(denied.is_empty(), "{denied}");
        // The agent has tested KVM at the boot. On a kernel that has KVM, it must not do so again and again.
        node.ssh(
            "for it in 1 2 3 4 5 6 7 8; do ! pgrep -f 'isa-debugco[n]' || exit 1; sleep 1; done",
        )?;
    }
    Ok(())
}

/// The records for a VM with both kinds of cards, and its definition with the cards that the agent would give it.
fn describe(site: &Site) -> Result<(String, String)> {
    let mut records = Records::default();
    for (name, vlan) in [("a", 100), ("b", 101)] {
        let request = serde_json::from_value(json!({"trunk": "fast", "vlan": vlan}))?;
        records.add_network(&name.to_owned().try_into()?, &request, site)?;
    }
    let spec = json!({"memory": 1 << 28, "nics": [{"network": "a", "sriov": "macvtap"}, {"network": "b", "sriov": "hostdev"}]});
    let order =
        serde_json::from_value(json!({"name": "one", "start": 1, "power": "on", "spec": spec}))?;
    let vm = Vm::new(
        ID.to_owned().try_into()?,
        "one".to_owned().try_into()?,
        serde_json::from_value(spec)?,
        1.try_into()?,
    );
    records.connect(&vm)?;
    let processor = Processor {
        kvm: true,
        hidden: &Features::default(),
        address_bits: 46,
        has_nested_vmx: false,
    };
    let whole =
        definition(&vm.id, &order, &Desired::default(), processor).map_err(anyhow::Error::msg)?;
    let cards = whole.find("<interface").zip(whole.rfind("</interface>"));
    let cards = cards.and_then(|(first, last)| whole.get(first..last)).context("no cards")?;
    let definition = format!(
        "<domain type='kvm'><name>one</name><uuid>{ID}</uuid><memory unit='MiB'>256</memory>
         <metadata><trilith:vm xmlns:trilith='https://trilith.dev/vm' start='1'/></metadata>
         <os><type machine='q35'>hvm</type><kernel>{FILES}/linux</kernel><initrd>{FILES}/initrd.cpio</initrd>
         <cmdline>console=ttyS0 quiet no_timer_check PATH=/bin</cmdline></os><features><acpi/><apic/></features>
         <devices><controller type='pci' model='pcie-root'/>{ports}{cards}</interface><controller type='usb' model='none'/><memballoon model='none'/>
         <serial type='file'><source path='{CONSOLE}'/></serial></devices></domain>",
        ports = "<controller type='pci' model='pcie-root-port'/>".repeat(3)
    );
    Ok((serde_json::to_string(&join::catalog(records, [&vm].into_iter(), &[]))?, definition))
}

fn start<'a>(cluster: &'a Cluster, switches: &[Switch; 2], id: u16) -> Result<Node<'a>> {
    let mut spec = Spec::new(&format!("hv{id}"));
    for (number, (switch, place)) in switches.iter().zip([Place::Slot, Place::Sriov]).enumerate() {
        let tap = format!("tap{id}{number}");
        switch.tap(&tap)?;
        spec.nics.push(Nic { mac: format!("52:54:00:00:0{id}:0{number}"), tap, place });
    }
    (spec.disks, spec.bundle) = (vec![Disk::of(artifact::image()?)], Some(cluster.bundle(id)?));
    (spec.memory, spec.iommu, spec.drop_ins) = (6144, true, IDLE.map(|it| (it, NOTHING)).into());
    Node::switch_on(Hardware::assemble(spec)?, cluster, id)
}

/// Waits until a node has its functions and libvirt, and gives it the records and the VM's kernel.
fn prepare(node: &Node<'_>, records: &str) -> Result<()> {
    node.wait_booted()?;
    node.ssh("dmesg --console-level 1; systemctl stop 'trilith-console@*'")?;
    let kernel = File::open(artifact::target().join("guests/failover.tar"))
        .context("ci/test networks-sriov builds the VM's kernel")?;
    run(node.ssh_command()?.stdin(kernel).arg(format!("mkdir -p {FILES}; tar -x -C {FILES}")))?;
    has_none(node)?;
    node.console().until("libvirt answers", SLOW, || node.ssh("virsh domcapabilities"))?;
    write(node, arrival::KNOWN, &json!([ID]).to_string())?;
    write(node, catalog::FILE, records)
}

/// Writes a file on a node by renaming.
fn write(node: &Node<'_>, path: &str, text: &str) -> Result<()> {
    let mut file = tempfile::tempfile()?;
    file.write_all(text.as_bytes())?;
    file.rewind()?;
    run(node.ssh_command()?.stdin(file).arg(format!("cat >{path}.new && mv {path}.new {path}")))
        .map(drop)
}

fn make_move(from: &Node<'_>, to: &Node<'_>, id: usize) -> Result<()> {
    // The move waits for the new node after it has removed the device.
    to.ssh("systemctl kill --kill-whom=main --signal=STOP libvirtd")?;
    request_move(from, id)?;
    from.console().until("the standby card answers", SLOW, || {
        ensure!(!functions(from)?.contains("vlan 101"), "the VM has its device");
        sh(&format!("ping -c 3 -w 10 {}", ADDRESSES[1]))
    })?;
    to.ssh("systemctl kill --kill-whom=main --signal=CONT libvirtd")?;
    has_none(from)?;
    from.ssh(&format!("chattr -i {REQUEST}; rm -f {REQUEST}")).map(drop)
}

fn request_move(from: &Node<'_>, to: usize) -> Result<()> {
    let moves = json!([{"machine": ID, "name": "one", "to": format!("hv{to}"), "number": to}]);
    let signal = "systemctl kill trilith-controller --signal";
    from.ssh(&format!("systemctl stop trilith-drain; rm -f {STATE}; {signal} STOP"))?;
    write(from, REQUEST, &json!({"moves": moves}).to_string())?;
    // A controller without ZooKeeper removes the request.
    from.ssh(&format!("chattr +i {REQUEST}; {signal} CONT")).map(drop)
}

fn a_refused_move_leaves_the_functions([own, other]: &[Node<'_>; 2]) -> Result<()> {
    write(other, catalog::FILE, "{}")?;
    request_move(own, 2)?;
    own.console()
        .until("the move has failed", SLOW, || own.ssh(&format!("grep 'have no card' {STATE}")))?;
    has_functions(own)?;
    has_none(other)
}

/// The settings of the functions on a node, and then their drivers.
fn functions(node: &Node<'_>) -> Result<String> {
    node.ssh("ip link | grep ' vf '; for it in /sys/bus/pci/drivers/igb/0*/virtfn*/driver; do readlink $it || true; done")
}

/// Waits until both cards answer through their functions on this node, each in its VLAN.
fn has_functions(node: &Node<'_>) -> Result<()> {
    let standby = "ip -d -s -j link show type tun | grep -o '\"rx\":{\"bytes\":[0-9]*'";
    node.console().until("the VM answers through its functions", SLOW, || {
        let found = functions(node)?;
        let parts =
            ["vlan 100, spoof checking on", "vlan 101, spoof checking on", "/igbvf", "/vfio-pci"];
        ensure!(
            parts.iter().all(|it| found.contains(it)) && !found.contains("trust on"),
            "{found}"
        );
        let before = node.ssh(standby)?;
        for address in ADDRESSES {
            sh(&format!("ping -c 3 -w 10 {address}"))?;
        }
        ensure!(node.ssh(standby)? == before, "the standby card is in use");
        Ok(())
    })
}

/// Waits until no function of a node has an address, a VLAN or a driver.
fn has_none(node: &Node<'_>) -> Result<()> {
    node.console().until("the functions are free", SLOW, || {
        let found = functions(node)?;
        let is_free = |line: &str| line.contains("00:00:00:00:00:00") && !line.contains("vlan");
        ensure!(found.lines().count() == 3 && found.lines().all(is_free), "{found}");
        Ok(())
    })
}
