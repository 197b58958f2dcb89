//! Checks the definition of a VM that arrives from another node.
//!
//! The old node supplies the definition, and libvirt applies it as root. Without this check, an attacker on one node could
//! take over each node that gets a VM from it. The check knows what is harmless, and refuses everything else.

use std::collections::BTreeSet;
use std::time::Duration;

use roxmltree::{Document, Node};
use trilith_types::architecture::Architecture;
use trilith_types::names::{MacAddr, VmId};

use super::{VmError, definition, gateway, identity};
use crate::vm_networks::names;

/// The file that switches the check for an [`objection`] on.
pub const SWITCH: &str = "/run/trilith/libvirt/check-arrivals";
/// The IDs of the VMs that may arrive, in JSON. The controller writes them after it has reported the boot of this node and
/// has named the VMs to the keeper. Before that, a fence would not stop them: it names the boot that is on record.
pub const KNOWN: &str = "/run/trilith-controller/known.json";
/// An empty file on hypervisors of a large cluster. They read the record of a VM only after they have become its target.
pub const LATE: &str = "/run/trilith-controller/learns-late";
/// The time for which an arriving VM waits to become one of the [`KNOWN`] ones, if [`LATE`] exists.
pub const PATIENCE: Duration = Duration::from_secs(10);

/// The folder of the sockets of consoles and screens.
const SOCKETS: &str = "/run/trilith-vms/";
/// The folder in which a VM may write the output of its console.
const LOGS: &str = "/var/log/libvirt/";
/// The folders with disks, kernels and firmware that a VM may read.
const FILES: [&str; 6] = [
    gateway::FOLDER,
    "/var/lib/libvirt/images/",
    "/usr/share/AAVMF/",
    "/usr/share/OVMF/",
    "/usr/share/qemu/",
    "/usr/share/seabios/",
];

/// The permitted children of `<domain>`, besides `<metadata>` and our own arguments of QEMU.
const PARTS: &str = "name uuid genid title description maxMemory memory currentMemory memtune blkiotune vcpu vcpus \
    iothreads iothreadids cputune numatune resource sysinfo os features cpu clock on_poweroff on_reboot on_crash pm \
    devices seclabel";
/// The permitted children of `<devices>`.
const DEVICES: &str = "emulator disk controller interface serial console channel input hub graphics sound audio video \
    watchdog memballoon rng panic tpm memory";
/// The permitted children of a card in a network of VMs.
const PORT: &str = "mac target model driver link boot teaming alias address";

/// Describes the first part of a definition that would give the VM access to its node; `None`: there is none. The
/// definition must be in the form in which libvirt prints it.
///
/// # Errors
/// The definition is not XML.
pub fn objection(xml: &str) -> Result<Option<String>, VmError> {
    let document = Document::parse(xml)?;
    let parts = document.root_element().children().filter(Node::is_element);
    let mut checked =
        parts.filter(|part| !part.has_tag_name("metadata") && !is_own_command_line(*part));
    let refused = checked.find_map(|part| part.descendants().find(|it| !is_harmless(*it)));
    Ok(refused.and_then(|it| xml.get(it.range())?.lines().next().map(str::to_owned)))
}

/// Whether a definition is that of a VM which the cluster has started, and which is not among the [`KNOWN`] ones.
pub fn is_unknown(xml: &str, known: &BTreeSet<VmId>) -> bool {
    let id = || {
        let document = Document::parse(xml).ok()?;
        VmId::try_from(super::child(document.root_element(), "uuid")?.text()?.to_owned()).ok()
    };
    definition::start(xml).is_some() && id().is_none_or(|id| !known.contains(&id))
}

/// Whether these are the arguments of QEMU with which [`super::definition`] adds the screen for the API, a UUID and the allocator.
fn is_own_command_line(part: Node<'_, '_>) -> bool {
    let arguments = part.children().filter(|it| it.is_element() && !is_allocator(*it));
    let values: Vec<_> = arguments
        .map(|it| it.attribute("value").filter(|_| it.tag_name().name() == "arg"))
        .collect();
    let [Some("-vnc"), Some(screen), rest @ ..] = values.as_slice() else { return false };
    let is_rest_harmless = match rest {
        [] => true,
        [Some("-smbios"), Some(option)] => {
            option.strip_prefix(identity::UUID_OPTION).is_some_and(identity::is_uuid)
        }
        _ => false,
    };
    let socket = screen.strip_prefix("unix:").and_then(|it| it.strip_suffix(",id=api"));
    part.tag_name().name() == "commandline"
        && is_rest_harmless
        && socket.is_some_and(|socket| !socket.contains(',') && is_below(socket, SOCKETS))
}

fn is_allocator(element: Node<'_, '_>) -> bool {
    element.tag_name().name() == "env"
        && element.attribute("name") == Some("LD_PRELOAD")
        && element.attribute("value") == Some(definition::ALLOCATOR)
}

fn is_harmless(element: Node<'_, '_>) -> bool {
    let Some(parent) = element.parent_element().filter(|_| element.is_element()) else {
        return true;
    };
    let (above, name) = (parent.tag_name().name(), element.tag_name().name());
    let text = element.text().unwrap_or_default().trim();
    let is = |key, values: &str| element.attribute(key).is_none_or(|it| has_word(values, it));
    let is_known = match (above, name) {
        ("domain", "seclabel") => element.attribute("type") == Some("dynamic"),
        ("domain", _) => has_word(PARTS, name),
        ("devices", "emulator") => text == Architecture::NATIVE.emulator(),
        ("devices", "disk") => is("type", "file network"),
        ("devices", "interface") => is("type", "bridge direct network") || is_port(element),
        ("devices", "input") => is("type", "mouse keyboard tablet"),
        ("devices", "graphics") => is("type", "vnc"),
        ("devices", "audio") => is("type", "none"),
        ("devices", "memory") => is("model", "dimm"),
        ("devices", _) => has_word(DEVICES, name),
        ("os", "type" | "cmdline") => true,
        ("os" | "acpi", _) => text.is_empty() || is_file(text),
        ("rng", "backend") => ["", "/dev/urandom", "/dev/random"].contains(&text),
        ("tpm", "backend") => is("type", "emulator"),
        ("interface", "source") => is("mode", "bridge"),
        (_, "source") => is("protocol", "rbd"),
        (_, "backingStore" | "dataStore") => is("type", "file network"),
        (_, "baselabel" | "path" | "mirror" | "reservations" | "backend") => false,
        (_, "seclabel") => !element.has_children(),
        _ => true,
    };
    is_known && element.tag_name().namespace().is_none() && has_harmless_paths(element, parent)
}

/// Whether this is a card in a network of VMs as [`super::definition`] defines it: libvirt gives its interface no
/// addresses or routes. If libvirt does not create the interface, the hook `qemu.d/functions` checks that it is the VM's own.
fn is_port(card: Node<'_, '_>) -> bool {
    let value = |part, key| super::child(card, part).and_then(|part| part.attribute(key));
    let mac = value("mac", "address").and_then(|mac| MacAddr::try_from(mac.to_owned()).ok());
    let mut parts = card.children().filter(Node::is_element);
    card.attribute("type") == Some("ethernet")
        && mac.is_some_and(|mac| value("target", "dev").and_then(names::mac) == Some(mac))
        && parts.all(|part| has_word(PORT, part.tag_name().name()))
}

fn has_harmless_paths(element: Node<'_, '_>, parent: Node<'_, '_>) -> bool {
    let is_port = has_word("serial console channel", parent.tag_name().name());
    element.attributes().all(|attribute| {
        let path = attribute.value();
        match (attribute.name(), parent.attribute("type")) {
            ("file", _) if element.has_tag_name("log") => is_below(path, LOGS),
            ("file" | "template", _) => is_file(path),
            ("path", Some("file")) if is_port => is_below(path, LOGS),
            ("path", Some("pty")) if is_port => true,
            ("path", Some("unix")) if is_port => {
                element.attribute("mode") == Some("bind") && is_below(path, SOCKETS)
            }
            ("path" | "dir" | "socket" | "rendernode" | "master" | "slave", _) => false,
            _ => true,
        }
    })
}

fn has_word(words: &str, word: &str) -> bool {
    words.split_whitespace().any(|it| it == word)
}

fn is_file(path: &str) -> bool {
    FILES.iter().any(|folder| is_below(path, folder))
}

fn is_below(path: &str, folder: &str) -> bool {
    path.starts_with(folder) && path.split('/').all(|part| part != "..")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vms::definition::{Processor, definition};
    use trilith_types::vms::features::Features;
    use trilith_types::yaml;

    /// A definition with UEFI, a TPM, an ISO image, network cards and all settings of the board.
    fn ordered() -> String {
        let vm = "00000000-0000-4000-8000-000000000001".to_owned().try_into().unwrap();
        let order = "{name: web1, start: 3, power: on, spec: {memory: 2147483648, tpm: true, iso: a, cpus: 2, \
            hardware: {revision: 2, os: windows, clock: Europe/Berlin, second_iso: b, netboot: first, cpu_model: EPYC, \
            no_nesting: true, smbios: {serial: a, uuid: 564d0000-0000-0000-0000-00000000abcd}}, \
            disks: [{size: 512, bus: sata}, {size: 512, bus: virtio}], \
            nics: [{network: c, model: vmxnet3, down: true}, {network: upstream}, {network: front}, {network: a, sriov: macvtap}, {network: b, sriov: hostdev}]}}";
        let desired = "{secret: s, upstream: {link: eth0, bridge: false}}";
        let processor = Processor {
            kvm: true,
            hidden: &Features::default(),
            address_bits: 46,
            has_nested_vmx: true,
        };
        let (order, desired) = (yaml::from_str(order).unwrap(), yaml::from_str(desired).unwrap());
        definition(&vm, &order, &desired, processor).unwrap()
    }

    #[test]
    fn vms_of_the_cluster_are_accepted() {
        assert_eq!(objection(&ordered()), Ok(None));
    }

    #[test]
    fn vm_of_the_cluster_arrives_only_where_its_record_is_known() {
        let known = |last: char| {
            [format!("00000000-0000-4000-8000-00000000000{last}").try_into().unwrap()].into()
        };
        assert!(is_unknown(&ordered(), &BTreeSet::new()) && is_unknown(&ordered(), &known('2')));
        assert!(!is_unknown(&ordered(), &known('1')));
        assert!(!is_unknown("<domain><name>by-hand</name></domain>", &BTreeSet::new()));
    }

    #[test]
    fn access_to_the_node_is_refused_and_named() {
        let devices = [
            "<disk type='file'><source file='/run/trilith/libvirt/clientkey.pem'/></disk>",
            "<disk type='file'><source file='/var/lib/libvirt/images/../../trilith/bundle.cred'/></disk>",
            "<disk type='file'><source file='etc/shadow'/></disk>",
            "<disk type='block'><source dev='/dev/sda'/></disk>",
            "<disk type='network'><source protocol='ssh' name='a'/></disk>",
            "<disk type='network'><backingStore type='block'><source dev='/dev/sda'/></backingStore></disk>",
            "<filesystem><source dir='/'/></filesystem>",
            "<hostdev type='pci'/>",
            "<interface type='hostdev'/>",
            "<interface type='ethernet'><mac address='52:00:00:00:00:01'/><target dev='eth0'/></interface>",
            "<interface type='ethernet'><mac address='52:00:00:00:00:01'/><target dev='tr-520000000001'/><source/></interface>",
            "<interface type='bridge'><script path='/bin/sh'/></interface>",
            "<interface type='direct'><source dev='eth0' mode='passthrough'/></interface>",
            "<serial type='file'><source path='/etc/passwd'/></serial>",
            "<serial type='dev'><source path='/var/log/libvirt/a'/></serial>",
            "<channel type='unix'><source mode='connect' path='/run/trilith-vms/a'/></channel>",
            "<serial type='pty'><log file='/etc/passwd'/></serial>",
            "<memory model='nvdimm'><source><path>/dev/sda</path></source></memory>",
            "<tpm><backend type='emulator'><source type='file' path='/etc/passwd'/></backend></tpm>",
            "<rng><backend model='random'>/dev/sda</backend></rng>",
            "<emulator>/bin/sh</emulator>",
        ];
        let devices = devices.map(|device| ("<devices>", format!("<devices>{device}")));
        let others = [
            ("<os>", "<os><kernel>/run/trilith/libvirt/clientkey.pem</kernel>"),
            ("<os>", "<seclabel type='static' model='dac'><label>+0:+0</label></seclabel><os>"),
            ("<os>", "<seclabel type='none' model='apparmor'/><os>"),
            ("<os>", "<sysinfo type='fwcfg'><entry file='/etc/shadow'/></sysinfo><os>"),
            ("<os>", "<qemu:capabilities/><os>"),
            ("</qemu:commandline>", "<qemu:env name='LD_PRELOAD' value='a'/></qemu:commandline>"),
            (".so.4", ".so.4:/tmp/a"),
            ("LD_PRELOAD", "LD_AUDIT"),
            ("00abcd", "00abcd,serial=a"),
            ("type=1,", "type=11,"),
            ("'-smbios'", "'-name'"),
            ("<qemu:arg value='-smbios'", "<qemu:env name='A' value='-smbios'"),
            (",id=api", ",id=other,id=api"),
        ];
        for (old, new) in devices.into_iter().chain(others.map(|(old, new)| (old, new.into()))) {
            let xml = ordered().replacen(old, &new, 1);
            let named = objection(&xml).unwrap().unwrap_or_else(|| panic!("accepted: {new}"));
            assert!(new.contains(&named) || named.starts_with("<qemu:"), "{new}: {named}");
        }
    }
}
