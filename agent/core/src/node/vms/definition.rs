//! The definition of a VM for libvirt 11 (formatdomain).
//!
//! It is the same on every node except for the link of the upstream network, so a VM can move to every node whose link
//! has the same name. The monitors of Ceph are found through the node's `ceph.conf`.

use ring::digest::{SHA256, digest};
use roxmltree::Document;

use super::board::{Board, Uefi};
use super::child;
use super::login;
use super::orders::{Desired, SHARED_LINK, Upstream};
use super::scsi;
use crate::node::vm_networks::names;
use crate::types::architecture::Architecture;
use crate::types::names::{MacAddr, PciPath, VmId, VmName};
use crate::types::networks::functions::Sriov;
use crate::types::vms::features::Features;
use crate::types::vms::{Attached, Boot, Firmware, Limits, Nic, Order, Spec, UPSTREAM};
use crate::types::vms::{CARD_PREFIX, console, screen, volumes};

/// The beginning of the alias of a card with a given Ethernet address. Cards that a person adds with virsh lack it.
pub(super) const GIVEN: &str = "ua-given-";

/// The XML namespace of the element that contains the number of a VM's start.
const NAMESPACE: &str = "https://trilith.dev/vm";

/// The factor by which the memory can grow while a VM runs. An OS reserves tables for all that it may get.
const GROWTH: u64 = 4;
/// The most memory that can be added to a running VM, in bytes. Small processors can address no more than 512 GiB.
const MOST_ADDED: u64 = 64 << 30;
/// The least memory of a VM that can grow while it runs, in bytes. Linux reserves 64 MiB for the chance.
const LEAST_GROWING: u64 = 1 << 30;

/// The most CPUs that a running VM can get. An OS reserves memory for each one that it may get.
const MOST_GROWING_CPUS: u16 = 64;
/// The CPU time for one per cent of a CPU, in microseconds of each period of the kernel's scheduler (100 ms).
pub const QUOTA: u64 = 1000;
/// The number of the disk in the first slot for volumes, above those of the VM's own disks.
const FIRST_SLOT: usize = 52;

/// The name of the CD drive in libvirt, which no disk has.
const DRIVE: &str = "sdzz";

/// The folder of libvirt's logs, of which the agent removes the oldest ([`crate::node::var_space`]).
const LOGS: &str = "/var/log/libvirt/qemu";

/// The way in which a node provides CPUs.
#[derive(Debug, Clone, Copy)]
pub struct Processor<'a> {
    /// Whether VMs run under KVM.
    pub kvm: bool,
    /// The features that VMs do not get, because other nodes lack them.
    pub hidden: &'a Features,
}

/// Defines a VM for its start on this node.
///
/// # Errors
/// Why the VM cannot run on this node, for people.
pub fn definition(
    vm: &VmId,
    order: &Order,
    desired: &Desired,
    Processor { kvm, hidden }: Processor<'_>,
) -> Result<String, String> {
    let Order { name, start, spec, attached: _, power: _, control: _, freeze: _ } = order;
    let (architecture, board) = (desired.architecture, Board::of(desired.architecture));
    let firmware = match spec.firmware {
        Firmware::Uefi => uefi(vm, spec, desired),
        Firmware::Bios if architecture == Architecture::Amd64 => String::new(),
        Firmware::Bios => {
            return Err(format!("{architecture} has no BIOS: create the VM with UEFI"));
        }
    };
    // The screen for the API is an argument of QEMU, because libvirt would require a node's certificate on its socket.
    Ok(format!(
        "<domain type='{kind}' xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>
  <name>{name}</name>
  <uuid>{vm}</uuid>
  <metadata><trilith:vm xmlns:trilith='{NAMESPACE}' start='{start}'/></metadata>{resources}
  <os>
    <type arch='{processor}' machine='{machine}'>hvm</type>{firmware}
  </os>
  <features>{features}</features>
  <clock offset='utc'/>
  <on_poweroff>destroy</on_poweroff>
  <on_reboot>restart</on_reboot>
  <on_crash>destroy</on_crash>{sleep}
  <devices>
    <emulator>{emulator}</emulator>{own}{common}
  </devices>
  <qemu:commandline><qemu:arg value='-vnc'/><qemu:arg value='unix:{screen},id=api'/></qemu:commandline>
</domain>
",
        kind = if kvm { "kvm" } else { "qemu" },
        name = escaped(name.as_str()),
        resources = resources(spec, board, Processor { kvm, hidden }),
        processor = architecture.processor(),
        machine = architecture.machine(),
        emulator = architecture.emulator(),
        features = board.uefi(spec).features,
        sleep = board.sleep,
        own = own_devices(vm, order, desired)?,
        common = common_devices(vm, name, board),
        screen = screen(vm),
    ))
}

/// The CPUs and the memory, with room for more. All CPUs are cores of one processor, because Windows uses at most two
/// processors.
fn resources(spec: &Spec, board: &Board, Processor { kvm, hidden }: Processor<'_>) -> String {
    let (memory, cpus) = (spec.memory.div_ceil(1024), spec.cpus);
    let cores = cpus.saturating_mul(board.cpu_growth).min(MOST_GROWING_CPUS).max(cpus);
    let mut lines = vec![
        format!("<memory unit='KiB'>{memory}</memory>"),
        format!("<vcpu current='{cpus}'>{cores}</vcpu>"),
    ];
    let disable = |name| format!("<feature policy='disable' name='{}'/>", escaped(name));
    let mut cpu = format!("<topology sockets='1' cores='{cores}' threads='1'/>");
    cpu.extend(hidden.names().map(disable));
    if spec.memory >= LEAST_GROWING {
        let most = memory.saturating_mul(GROWTH).min(memory + (MOST_ADDED >> 10));
        lines.push(format!("<maxMemory slots='16' unit='KiB'>{most}</maxMemory>"));
        let last = cores.saturating_sub(1);
        let cell = format!("<cell id='0' cpus='0-{last}' memory='{memory}' unit='KiB'/>");
        cpu.extend(["<numa>", &cell, "</numa>"]);
    }
    if spec.limits.cpu > 0 {
        let quota = u64::from(spec.limits.cpu) * QUOTA;
        lines.push(format!("<cputune><global_quota>{quota}</global_quota></cputune>"));
    }
    let mode = if kvm { board.cpu } else { board.emulated_cpu };
    lines.push(format!("{mode}{cpu}</cpu>"));
    lines.iter().flat_map(|line| ["\n  ", line]).collect()
}

/// The devices that depend on the description of a VM, and its PCIe ports.
fn own_devices(vm: &VmId, order: &Order, desired: &Desired) -> Result<String, String> {
    let Order { spec, attached, .. } = order;
    let board = Board::of(desired.architecture);
    let mut devices = "\n    <controller type='pci' model='pcie-root'/>".to_owned();
    devices += &"\n    <controller type='pci' model='pcie-root-port'/>"
        .repeat(board.ports + spec.nics.len() + spec.functions().count() + spec.devices.len());
    devices += scsi::bridge(spec.disks.len());
    for number in 0..spec.disks.len() {
        let boot = if number == 0 { boot(spec, Boot::Disk) } else { String::new() };
        let more = scsi::own(number) + &boot + &iotune(spec.limits);
        devices += &disk(&volumes::disk(vm, number), number, &more, desired);
    }
    let more = scsi::target(scsi::SEED) + "\n      <readonly/>";
    devices += &disk(&volumes::seed(vm), spec.disks.len(), &more, desired);
    devices.extend(attached.iter().map(|it| volume(it, spec, desired)));
    devices += &drive(spec, desired);
    for (nic, mac) in spec.nics.iter().zip(macs(vm, spec)) {
        devices += &card(nic, mac, desired.upstream.as_ref())?;
    }
    for name in &spec.devices {
        let address = desired.devices.get(name).and_then(host_device);
        devices += &address.ok_or_else(|| format!("its node has no device {name} for VMs"))?;
    }
    // libvirt runs swtpm, and its hook copies the state from and to Ceph (`/etc/libvirt/hooks/qemu.d/tpm`).
    let tpm =
        format!("\n    <tpm model='{}'><backend type='emulator' version='2.0'/></tpm>", board.tpm);
    Ok(devices + if spec.tpm { &tpm } else { "" })
}

/// A PCI device of the node. libvirt takes it from its driver while the VM runs.
fn host_device(path: &PciPath) -> Option<String> {
    let address = pci_address(path)?;
    Some(format!(
        "
    <hostdev mode='subsystem' type='pci' managed='yes'>
      <source><address {address}/></source>
    </hostdev>"
    ))
}

/// The attributes of a PCI address.
pub(super) fn pci_address(path: &PciPath) -> Option<String> {
    let parts: Vec<&str> = path.as_str().split([':', '.']).collect();
    let [domain, bus, slot, function] = parts[..] else { return None };
    Some(format!("domain='0x{domain}' bus='0x{bus}' slot='0x{slot}' function='0x{function}'"))
}

/// The place of a device in the boot order.
fn boot(spec: &Spec, device: Boot) -> String {
    let order: &[Boot] = if spec.boot.is_empty() { &[Boot::Disk, Boot::Cd] } else { &spec.boot };
    let place = order.iter().position(|other| *other == device);
    place.map(|place| format!("\n      <boot order='{}'/>", place + 1)).unwrap_or_default()
}

/// The limits of a disk.
pub(super) fn iotune(Limits { iops, bandwidth, cpu: _ }: Limits) -> String {
    if (iops, bandwidth) == (0, 0) {
        return String::new();
    }
    format!(
        "\n      <iotune><total_iops_sec>{iops}</total_iops_sec>\
         <total_bytes_sec>{bandwidth}</total_bytes_sec></iotune>"
    )
}

/// The CD drive, with or without a medium.
pub(super) fn drive(spec: &Spec, desired: &Desired) -> String {
    let (bus, target) = Board::of(desired.architecture).drive;
    let source = spec.iso.as_ref().map(|image| source(&volumes::image(image), desired));
    format!(
        "
    <disk type='{kind}' device='cdrom'>
      <driver name='qemu' type='raw'/>{source}
      <target dev='{DRIVE}' bus='{bus}'/>
      <address type='drive' controller='0' bus='0' target='{target}' unit='0'/>
      <readonly/>{boot}
    </disk>",
        kind = if source.is_some() { "network" } else { "file" },
        source = source.unwrap_or_default(),
        boot = boot(spec, Boot::Cd),
    )
}

/// The devices that every VM has.
///
/// The machine type q35 has a watchdog of its own, which resets the VM if its OS uses it. libvirt's socket of the screen is in
/// a folder that only root and QEMU can read. The socket of the console keeps its owner, so that it gets the
/// group of its folder.
fn common_devices(vm: &VmId, name: &VmName, Board { video, panic, .. }: &Board) -> String {
    format!(
        "
    <controller type='usb' model='none'/>
    <controller type='scsi' model='virtio-scsi'/>
    <serial type='unix'>
      <source mode='bind' path='{console}'><seclabel model='dac' relabel='no'/></source>
      <log file='{LOGS}/{name}.console.log' append='on'/>
      <target port='0'/>
    </serial>
    <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>
    <graphics type='vnc'><listen type='socket'/></graphics>
    {video}
    <rng model='virtio'><backend model='random'>/dev/urandom</backend></rng>
    <memballoon model='virtio'/>
    {panic}",
        console = escaped(&console(vm)),
        name = escaped(name.as_str()),
    )
}

/// The number of the start in a definition; `None`: the VM was not started by an order.
pub fn start(definition: &str) -> Option<u64> {
    let document = Document::parse(definition).ok()?;
    let metadata = child(document.root_element(), "metadata")?;
    let own = metadata.children().find(|node| node.has_tag_name((NAMESPACE, "vm")))?;
    own.attribute("start")?.parse().ok()
}

/// The Ethernet address of each network card.
pub fn macs(vm: &VmId, spec: &Spec) -> Vec<MacAddr> {
    spec.nics
        .iter()
        .enumerate()
        .map(|(card, nic)| nic.mac.unwrap_or_else(|| mac(vm, card)))
        .collect()
}

/// The Ethernet address of a network card without a given one: locally administered, and the same at each start.
pub fn mac(vm: &VmId, card: usize) -> MacAddr {
    let hash = digest(&SHA256, format!("{vm} {card}").as_bytes());
    let mut address = [CARD_PREFIX; 6];
    for (byte, random) in address.iter_mut().skip(1).zip(hash.as_ref().iter()) {
        *byte = *random;
    }
    MacAddr(address)
}

/// UEFI, with its variables in a volume of the VM.
fn uefi(vm: &VmId, spec: &Spec, desired: &Desired) -> String {
    let source = source(&volumes::firmware(vm), desired);
    let Uefi { code, secure, .. } = Board::of(desired.architecture).uefi(spec);
    format!(
        "
    <loader readonly='yes'{secure} type='pflash'>{code}</loader>
    <nvram type='network'>{source}</nvram>"
    )
}

/// A disk with the name for this number, and with further elements.
pub(super) fn disk(volume: &str, number: usize, more: &str, desired: &Desired) -> String {
    format!(
        "
    <disk type='network' device='disk'>
      <driver name='qemu' type='raw' cache='none' discard='unmap' error_policy='stop' rerror_policy='stop'/>
      {source}
      <target dev='{name}' bus='scsi'/>{more}
    </disk>",
        source = source(volume, desired),
        name = disk_name(number),
    )
}

/// An attached volume. Its name is its serial number, by which the OS finds it.
pub(super) fn volume(it: &Attached, spec: &Spec, desired: &Desired) -> String {
    let (number, name) = (FIRST_SLOT + usize::from(it.slot), escaped(it.name.as_str()));
    let mut more =
        format!("\n      <serial>{name}</serial>{}{}", scsi::target(number), iotune(spec.limits));
    if it.slot == 0 && spec.disks.is_empty() && !spec.boot.is_empty() {
        more += &boot(spec, Boot::Disk);
    }
    disk(&volumes::separate(&it.id), number, &more, desired)
}

/// A volume in Ceph, with the key for it.
fn source(volume: &str, desired: &Desired) -> String {
    let auth = match &desired.user {
        Some(user) => login::element(user, login::SECRET),
        None => login::element("libvirt", &desired.secret),
    };
    format!("<source protocol='rbd' name='{}/{}'>{auth}</source>", volumes::POOL, escaped(volume))
}

/// The name of a disk as Linux counts them: `sda` to `sdz`, then `sdaa`.
fn disk_name(number: usize) -> String {
    let mut name = if number < 26 { "sd".to_owned() } else { disk_name(number / 26 - 1) };
    name.extend(('a'..='z').nth(number % 26));
    name
}

/// A network card. In an upstream network without a bridge, it shares the link of the node (macvtap): then the VM reaches all machines on the
/// network except its own node.
pub(super) fn card(nic: &Nic, mac: MacAddr, upstream: Option<&Upstream>) -> Result<String, String> {
    let alias =
        nic.mac.map(|_| format!("<alias name='{GIVEN}{}'/>", names::port(mac))).unwrap_or_default();
    if nic.network != UPSTREAM {
        // libvirt only creates the interface. `trilith-network` connects it once its rules are in force.
        let (managed, teaming) = match nic.sriov {
            None => ("", ""),
            // The hook `qemu.d/functions` creates this interface.
            Some(Sriov::Macvtap) => (" managed='no'", ""),
            Some(Sriov::Hostdev) => ("", "\n      <teaming type='persistent'/>"),
        };
        return Ok(format!(
            "
    <interface type='ethernet'>
      <mac address='{mac}'/>
      <target dev='{}'{managed}/>
      <model type='virtio'/>{alias}{teaming}
    </interface>",
            names::port(mac)
        ));
    }
    let Upstream { link, bridge, .. } = upstream.ok_or("this node has no upstream network")?;
    let (kind, source) = if *bridge {
        ("bridge", format!("bridge='{}'", escaped(link.as_str())))
    } else {
        ("direct", format!("dev='{SHARED_LINK}' mode='bridge'"))
    };
    Ok(format!(
        "
    <interface type='{kind}'>
      <mac address='{mac}'/>
      <source {source}/>
      <model type='virtio'/>{alias}
    </interface>"
    ))
}

/// Escapes the characters with a meaning in XML.
pub fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '\'' => escaped.push_str("&apos;"),
            '"' => escaped.push_str("&quot;"),
            c => escaped.push(c),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;
    use crate::golden;
    use crate::types::status::hosting::Vm;

    fn id() -> VmId {
        VmId::try_from("2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa".to_owned()).unwrap()
    }

    /// `plans/vm_definitions`: an order with the node's properties, and the definition of the VM. Each one can be read
    /// again, and its VM can move.
    #[test]
    fn golden_definitions() {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Case {
            kvm: bool,
            #[serde(default)]
            hidden: Features,
            desired: Desired,
            order: Order,
        }
        golden::check_cases("vm_definitions", 5, "domain.xml", |read| {
            let Case { kvm, hidden, desired, order } =
                match serde_yaml::from_str(&read("case.yaml")) {
                    Ok(case) => case,
                    Err(error) => return format!("{error}\n"),
                };
            match definition(&id(), &order, &desired, Processor { kvm, hidden: &hidden }) {
                Ok(xml) => {
                    let vm = Vm::read(&xml, |_| false).unwrap();
                    assert_eq!((vm.stuck, start(&xml)), (None, Some(order.start)), "{xml}");
                    xml
                }
                Err(error) => format!("{error}\n"),
            }
        });
    }

    #[test]
    fn only_a_definition_of_ours_has_the_number_of_a_start() {
        let own = format!("<a:vm xmlns:a='{NAMESPACE}' start='7'/>");
        let with = |metadata: &str| format!("<domain><metadata>{metadata}</metadata></domain>");
        assert_eq!(start(&with(&own)), Some(7));
        for other in ["", "<vm start='7'/>", "<a:vm xmlns:a='https://example.org' start='7'/>"] {
            assert_eq!(start(&with(other)), None, "{other}");
        }
        assert_eq!(start("<domain/>"), None);
    }

    #[test]
    fn each_card_has_its_own_local_address() {
        let (first, second) = (mac(&id(), 0), mac(&id(), 1));
        assert_ne!(first, second);
        assert_eq!((first.0[0], mac(&id(), 0)), (0x52, first));
    }

    #[test]
    fn disks_are_named_as_by_linux_and_texts_are_escaped() {
        let names = [0, 25, 26, 51, 52].map(disk_name);
        assert_eq!(names, ["sda", "sdz", "sdaa", "sdaz", "sdba"]);
        assert_eq!(escaped("<a b='\"&\"'>"), "&lt;a b=&apos;&quot;&amp;&quot;&apos;&gt;");
    }
}
