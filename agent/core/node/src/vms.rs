//! VMs on this node. This file parses libvirt's descriptions of running VMs, and finds the reasons why a VM cannot move to
//! another node.
//!
//! libvirt refuses migrations that would lose data, but a refused migration halts a rollout. So all reasons that can be
//! known in advance are found here and reported to a person. Where libvirt would permit a harmful migration, these
//! rules are stricter: a disk that is a device of this node would be another device on the next node.

use aws_lc_rs::digest::{SHA256, digest};
use roxmltree::{Document, Node};
use trilith_types::networks::functions::Counts;
use trilith_types::status::hosting::Vm;

pub mod arrival; // checks the definition of a VM that arrives from another node
pub mod board; // hardware that depends on the architecture
mod boot; // the boot order
mod cards; // network cards in the definition
pub mod cpu; // CPU models in libvirt's descriptions
pub mod definition; // the definition of a VM for libvirt
mod drives; // disks and CD drives in the definition
pub mod functions; // cards with virtual functions (SR-IOV)
pub mod gateway; // the system of the VMs that serve shares
mod identity; // SMBIOS and the generation ID
pub mod late; // steps whose call of libvirt has outlasted its time limit
pub mod live; // changes of running VMs
pub mod login; // the Ceph user of VMs after a replacement of the keys
pub mod machine_types; // versions of QEMU's virtual hardware
pub mod mirror; // copies a disk of a running VM to another pool
pub mod orders; // starts and stops the VMs that the controller has ordered
mod pci; // the addresses of devices
mod resources; // CPUs, memory and clock in the definition
mod scsi; // the addresses of disks
#[cfg(test)]
mod tests;
pub mod usb; // USB devices of the node

/// Error in a description.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VmError {
    /// The description is not valid XML.
    #[error("invalid XML: {0}")]
    Xml(#[from] roxmltree::Error),
    /// An element is missing or has an unexpected value.
    #[error("the element <{0}> is missing or has an unexpected value")]
    Part(&'static str),
}

/// Parses libvirt's description of a running VM. `shared` decides whether a path has the same content on all nodes.
///
/// # Errors
/// The description is invalid.
pub fn read_vm(xml: &str, shared: impl Fn(&str) -> bool) -> Result<Vm, VmError> {
    let document = Document::parse(xml)?;
    let root = document.root_element();
    let text = |name: &'static str| {
        let node = child(root, name).and_then(|node| node.text());
        node.ok_or(VmError::Part(name))
    };
    let mut reasons = processor_reasons(root);
    let devices = child(root, "devices").ok_or(VmError::Part("devices"))?;
    for device in devices.children().filter(Node::is_element) {
        reasons.extend(against(device, &shared));
    }
    Ok(Vm {
        name: text("name")?.to_owned(),
        memory: memory(root).ok_or(VmError::Part("memory"))?,
        cpus: cpus(root).ok_or(VmError::Part("vcpu"))?,
        // Under KVM, `maximum` also means the node's own processor (libvirt, formatdomain, "CPU model and
        // topology").
        passthrough: matches!(mode(root), Some("host-passthrough" | "maximum")),
        without: None,
        functions: Counts::new(),
        old_key: false,
        machine: machine_types::of_vm(root),
        stuck: (!reasons.is_empty()).then(|| reasons.join(", and ")),
    })
}

/// A VM whose description cannot be parsed. It cannot move.
pub fn unknown_vm(name: String, error: &VmError) -> Vm {
    let why = format!("cannot parse libvirt's description of it: {error}");
    Vm { name, stuck: Some(why), ..Vm::default() }
}

/// libvirt's description of a running VM without the AppArmor profile that libvirt has made for it; `None`: it is invalid.
/// The next node makes its own profile, and one without AppArmor would refuse the VM.
pub fn without_profile(xml: &str) -> Option<String> {
    let document = Document::parse(xml).ok()?;
    let is_made = |node: &Node<'_, '_>| {
        let kind = ["type", "model"].map(|name| node.attribute(name));
        node.has_tag_name("seclabel") && kind == [Some("dynamic"), Some("apparmor")]
    };
    let mut rest = xml.to_owned();
    if let Some(label) = document.root_element().children().find(is_made) {
        rest.replace_range(label.range(), "");
    }
    Some(rest)
}

/// The node's processor from libvirt's capabilities: vendor, model, and a hash of all features, without the microcode
/// version.
pub fn processor(capabilities: &str) -> Option<String> {
    let document = Document::parse(capabilities).ok()?;
    let cpu = child(child(document.root_element(), "host")?, "cpu")?;
    let text = |name| child(cpu, name).and_then(|node| node.text());
    let mut features: Vec<&str> = cpu
        .children()
        .filter(|node| node.has_tag_name("feature"))
        .filter_map(|node| node.attribute("name"))
        .collect();
    features.sort_unstable();
    let sum = digest(&SHA256, features.join(" ").as_bytes());
    let first = sum.as_ref().iter().take(6).fold(0_u64, |all, byte| all << 8 | u64::from(*byte));
    Some(format!("{} {} {first:012x}", text("vendor").unwrap_or("unknown"), text("model")?))
}

fn child<'a, 'x>(node: Node<'a, 'x>, name: &str) -> Option<Node<'a, 'x>> {
    node.children().find(|child| child.has_tag_name(name))
}

/// The CPU mode of a VM.
fn mode<'a>(root: Node<'a, '_>) -> Option<&'a str> {
    child(root, "cpu")?.attribute("mode")
}

/// The number of CPUs, without those that can be added.
fn cpus(root: Node<'_, '_>) -> Option<usize> {
    let vcpu = child(root, "vcpu")?;
    vcpu.attribute("current").or_else(|| vcpu.text())?.trim().parse().ok()
}

/// The memory in bytes. libvirt always writes it in KiB.
fn memory(root: Node<'_, '_>) -> Option<u64> {
    let memory = child(root, "memory")?;
    let kib = memory.attribute("unit").is_none_or(|unit| unit == "KiB");
    let number: u64 = memory.text()?.trim().parse().ok()?;
    kib.then(|| number.checked_mul(1024)).flatten()
}

/// Reasons in the processor and memory settings why a VM cannot move.
fn processor_reasons(root: Node<'_, '_>) -> Vec<String> {
    let mut reasons = Vec::new();
    if child(root, "cpu").and_then(|cpu| cpu.attribute("migratable")) == Some("off") {
        reasons.push("its processor does not permit migration (migratable='off')".to_owned());
    }
    let backing = child(root, "memoryBacking");
    if backing.and_then(|backing| child(backing, "hugepages")).is_some() {
        reasons.push("its memory is in huge pages, which other nodes may not have".to_owned());
    }
    reasons
}

/// The reason why a VM with this device cannot move, if there is one.
fn against(device: Node<'_, '_>, shared: &impl Fn(&str) -> bool) -> Option<String> {
    let kind = device.attribute("type").unwrap_or_default();
    match device.tag_name().name() {
        "hostdev" => Some(format!("it has a host device ({kind})")),
        "interface" if kind == "hostdev" && !functions::has_standby(device) => {
            Some("it has a host device (network)".to_owned())
        }
        "disk" => disk(device, shared),
        "filesystem" => {
            let source = child(device, "source").and_then(|source| source.attribute("dir"));
            Some(format!("it uses the folder {} of this node", source.unwrap_or("(unknown)")))
        }
        "shmem" => Some("it shares memory with other processes on this node".to_owned()),
        "tpm" => {
            let backend = child(device, "backend")?.attribute("type")?;
            (backend == "passthrough").then(|| "it uses this node's TPM".to_owned())
        }
        _ => None,
    }
}

/// The reason why a disk prevents migration: the disk or one of its backing images exists only on this node. A
/// read-only disk such as a CD does not prevent it: libvirt checks that the other node has it.
fn disk(disk: Node<'_, '_>, shared: &impl Fn(&str) -> bool) -> Option<String> {
    if child(disk, "readonly").is_some() {
        return None;
    }
    let name = child(disk, "target").and_then(|target| target.attribute("dev"));
    let below = disk.descendants().filter(|node| node.has_tag_name("backingStore"));
    let local = [disk].into_iter().chain(below).find_map(|layer| local(layer, shared))?;
    Some(format!("its disk {} is {local}", name.unwrap_or("without a name")))
}

/// Describes a layer of a disk that exists only on this node; `None` if all nodes have it.
fn local(layer: Node<'_, '_>, shared: &impl Fn(&str) -> bool) -> Option<String> {
    // The last layer of a chain has no type, and a drive without a medium has no source.
    let (kind, source) = (layer.attribute("type")?, child(layer, "source")?);
    let of = |name| source.attribute(name).unwrap_or("(unknown)");
    match kind {
        "network" => None,
        "file" => {
            let path = source.attribute("file")?;
            (!shared(path)).then(|| format!("the file {path} of this node"))
        }
        "block" => Some(format!("the device {} of this node", of("dev"))),
        "volume" => Some(format!("in the pool {} of this node", of("pool"))),
        other => Some(format!("of a type that exists only on this node ({other})")),
    }
}
