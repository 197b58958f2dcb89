//! The definition of a VM for libvirt 11 (formatdomain).
//!
//! It is the same on every node except for the link of the upstream network, so a VM can move to every node whose link
//! has the same name. The monitors of Ceph are found through the node's `ceph.conf`.

use aws_lc_rs::digest::{SHA256, digest};
use roxmltree::Document;
use trilith_types::architecture::Architecture;
use trilith_types::names::{MacAddr, PciPath, VmDevice, VmId};
use trilith_types::vms::features::Features;
use trilith_types::vms::hardware::{Bus, CardModel, Os};
use trilith_types::vms::{CARD_PREFIX, Firmware, Order, Spec, console, screen, volumes};

use super::board::{Board, Uefi, is_revised};
use super::orders::Desired;
use super::{cards, child, drives, gateway, identity, pci, resources, usb};

/// The allocator of QEMU, with which librbd is faster. Releases without revisions refuse a VM that arrives with it. It must not
/// be in the environment of libvirtd: the QEMU that libvirt examines then hangs in `dlopen` after one fork in ten.
pub const ALLOCATOR: &str = "libtcmalloc_minimal.so.4";

/// The XML namespace of the element that contains the number of a VM's start.
const NAMESPACE: &str = "https://trilith.dev/vm";

/// The CPU time for one per cent of a CPU, in microseconds of each period of the kernel's scheduler (100 ms).
pub const QUOTA: u64 = 1000;

/// The folder of libvirt's logs, of which the agent removes the oldest ([`crate::var_space`]).
const LOGS: &str = "/var/log/libvirt/qemu";

/// The way in which a node provides CPUs.
#[derive(Debug, Clone, Copy)]
pub struct Processor<'a> {
    /// Whether VMs run under KVM.
    pub kvm: bool,
    /// The features that VMs do not get, because other nodes lack them.
    pub hidden: &'a Features,
    /// The width of the node's physical addresses; 0: it is unknown.
    pub address_bits: u8,
    /// Whether KVM can give VMs Intel's extensions for virtualisation.
    pub has_nested_vmx: bool,
}

/// Defines a VM for its start on this node.
///
/// # Errors
/// Why the VM cannot run on this node, for people.
pub fn definition(
    vm: &VmId,
    order: &Order,
    desired: &Desired,
    processor: Processor<'_>,
) -> Result<String, String> {
    let Order { name, start, spec, .. } = order;
    let architecture = desired.architecture;
    check(spec, architecture)?;
    let board = Board::of(architecture);
    let allocator = format!("<qemu:env name='LD_PRELOAD' value='{ALLOCATOR}'/>");
    // The screen for the API is an argument of QEMU, because libvirt would require a node's certificate on its socket.
    Ok(format!(
        "<domain type='{kind}' xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>
  <name>{name}</name>
  <uuid>{vm}</uuid>
  <metadata><trilith:vm xmlns:trilith='{NAMESPACE}' start='{start}'/></metadata>{resources}{machine}
  <on_poweroff>destroy</on_poweroff>
  <on_reboot>restart</on_reboot>
  <on_crash>destroy</on_crash>{sleep}
  <devices>
    <emulator>{emulator}</emulator>{own}{controllers}{common}
  </devices>
  <qemu:commandline><qemu:arg value='-vnc'/><qemu:arg value='unix:{screen},id=api'/>{arguments}{allocator}</qemu:commandline>
</domain>
",
        kind = if processor.kvm { "kvm" } else { "qemu" },
        name = escaped(name.as_str()),
        resources = resources::elements(spec, board, processor),
        machine = machine(vm, order, desired, processor),
        emulator = architecture.emulator(),
        sleep = board.sleep,
        own = own_devices(vm, order, desired)?,
        controllers = controllers(spec, desired),
        common = common_devices(vm, order, board),
        screen = screen(vm),
        allocator = if is_revised(spec) { allocator.as_str() } else { "" },
        arguments = identity::arguments(&spec.hardware.smbios)?,
    ))
}

/// Refuses the hardware that an architecture lacks.
fn check(spec: &Spec, architecture: Architecture) -> Result<(), String> {
    let of_pcs = [
        (spec.firmware == Firmware::Bios, "BIOS: create the VM with UEFI"),
        (spec.disks.iter().any(|it| it.bus == Bus::Sata), "SATA: choose another --bus"),
        (
            spec.nics.iter().any(|it| it.model == CardModel::Vmxnet3),
            "vmxnet3: choose another --card-model",
        ),
        (spec.hardware.cpu_model.is_some(), "CPU models: use --cpu-model auto"),
    ];
    let lacking = of_pcs.iter().find(|(is_used, _)| *is_used && !Board::of(architecture).is_pc);
    lacking.map_or(Ok(()), |(_, part)| Err(format!("{architecture} has no {part}")))
}

/// The identity, the type, the firmware, the features and the clock of the machine.
fn machine(
    vm: &VmId,
    Order { spec, control, .. }: &Order,
    desired: &Desired,
    processor: Processor<'_>,
) -> String {
    let board = Board::of(desired.architecture);
    let has_hyper_v = processor.kvm && board.is_pc && spec.hardware.os == Os::Windows;
    let generation =
        (board.is_pc && is_revised(spec)).then(|| identity::generation(vm, control.generation));
    let sysinfo = identity::sysinfo(&spec.hardware.smbios);
    let kernel = spec.share.as_ref().map(|_| gateway::boot(desired.architecture));
    let firmware = match spec.firmware {
        Firmware::Uefi => uefi(vm, spec, desired),
        Firmware::Bios => String::new(),
    };
    format!(
        "{generation}{sysinfo}
  <os>
    <type arch='{processor}' machine='{machine}'>hvm</type>{firmware}{kernel}{smbios}
  </os>
  <features>{features}{hyper_v}</features>
  {clock}",
        generation = generation.unwrap_or_default(),
        kernel = kernel.unwrap_or_default(),
        processor = desired.architecture.processor(),
        machine = desired.architecture.machine(),
        smbios = if sysinfo.is_empty() { "" } else { "\n    <smbios mode='sysinfo'/>" },
        features = board.uefi(spec).features,
        hyper_v = if has_hyper_v { resources::hyper_v(spec, processor) } else { String::new() },
        clock = resources::clock(spec, has_hyper_v),
    )
}

/// The devices that depend on the description of a VM, and its PCIe ports.
fn own_devices(vm: &VmId, order: &Order, desired: &Desired) -> Result<String, String> {
    let (spec, board) = (&order.spec, Board::of(desired.architecture));
    let mut devices = pci::controllers(spec, board);
    devices += &drives::all(vm, order, desired);
    devices += &cards::all(vm, spec, desired.upstream.as_ref())?;
    for name in &spec.devices {
        let address = desired.devices.get(name).and_then(host_device);
        devices += &address.ok_or_else(|| format!("its node has no device {name} for VMs"))?;
    }
    // libvirt runs swtpm, and its hook copies the state from and to Ceph (`/etc/libvirt/hooks/qemu.d/tpm`).
    let tpm =
        format!("\n    <tpm model='{}'><backend type='emulator' version='2.0'/></tpm>", board.tpm);
    Ok(devices + if spec.tpm { &tpm } else { "" })
}

/// A device of the node. libvirt takes it from its driver while the VM runs.
fn host_device(device: &VmDevice) -> Option<String> {
    let Some(path) = device.pci() else { return usb::element(device) };
    let address = pci_address(&path)?;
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

/// The place of a device in the boot order, from 1; `None`: the VM does not boot from it.
pub(super) fn boot_order(place: Option<usize>) -> String {
    place.map_or_default(|place| format!("\n      <boot order='{place}'/>"))
}

/// The controllers for USB and SCSI, and the tablet of a PC, which keeps the pointer of the OS under that of the viewer.
fn controllers(spec: &Spec, desired: &Desired) -> String {
    let has_tablet = is_revised(spec) && Board::of(desired.architecture).is_pc;
    let usb = if has_tablet || usb::is_used(spec, desired) {
        format!(
            "<controller type='usb' model='qemu-xhci' ports='15'>{}</controller>",
            pci::slot(pci::USB)
        )
    } else {
        "<controller type='usb' model='none'/>".to_owned()
    };
    let scsi = if is_revised(spec) {
        let slot = pci::slot(pci::SCSI);
        format!(
            "<controller type='scsi' model='virtio-scsi'><driver iothread='1'/>{slot}</controller>"
        )
    } else {
        "<controller type='scsi' model='virtio-scsi'/>".to_owned()
    };
    let tablet = if has_tablet { "\n    <input type='tablet' bus='usb'/>" } else { "" };
    format!("\n    {usb}\n    {scsi}{tablet}")
}

/// The devices that every VM has.
///
/// The machine type q35 has a watchdog of its own, which resets the VM if its OS uses it. libvirt's socket of the screen is in
/// a folder that only root and QEMU can read. The socket of the console keeps its owner, so that it gets the
/// group of its folder.
fn common_devices(vm: &VmId, Order { name, spec, .. }: &Order, board: &Board) -> String {
    let Board { video, panic, .. } = board;
    // QEMU ignores the reports while a PCI device of the node can write into the memory.
    let reporting = if is_revised(spec) { " freePageReporting='on'" } else { "" };
    format!(
        "
    <serial type='unix'>
      <source mode='bind' path='{console}'><seclabel model='dac' relabel='no'/></source>
      <log file='{LOGS}/{name}.console.log' append='on'/>
      <target port='0'/>
    </serial>
    <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>
    <graphics type='vnc'><listen type='socket'/></graphics>
    {video}
    <rng model='virtio'><backend model='random'>/dev/urandom</backend></rng>
    <memballoon model='virtio'{reporting}/>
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
    let source = drives::source(&volumes::firmware(vm), desired);
    let Uefi { code, secure, .. } = Board::of(desired.architecture).uefi(spec);
    format!(
        "
    <loader readonly='yes'{secure} type='pflash'>{code}</loader>
    <nvram type='network'>{source}</nvram>"
    )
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
    use trilith_types::yaml;

    use super::*;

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
        trilith_golden::check_cases("vm_definitions", 5, "domain.xml", |file| {
            let Case { kvm, hidden, desired, order } =
                match yaml::from_str(file.section("case.yaml")) {
                    Ok(case) => case,
                    Err(error) => return format!("{error}\n"),
                };
            match definition(
                &id(),
                &order,
                &desired,
                Processor { kvm, hidden: &hidden, address_bits: 48, has_nested_vmx: true },
            ) {
                Ok(xml) => {
                    let vm = crate::vms::read_vm(&xml, |_| false).unwrap();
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
        let names = [0, 25, 26, 51, 52].map(drives::letters);
        assert_eq!(names, ["a", "z", "aa", "az", "ba"]);
        assert_eq!(escaped("<a b='\"&\"'>"), "&lt;a b=&apos;&quot;&amp;&quot;&apos;&gt;");
    }
}
