//! The versions of QEMU's machine types. A VM keeps its version until it stops, and QEMU drops each after six years.

use roxmltree::{Document, Node};
use trilith_types::status::hosting::MachineVersion;

use super::child;

/// The version in a name such as `pc-q35-10.0`.
fn version(name: &str) -> Option<MachineVersion> {
    let mut numbers = name.rsplit_once('-')?.1.split('.').map(|it| it.parse().ok());
    Some((numbers.next()??, numbers.next()??))
}

/// The version in libvirt's description of a running VM.
pub(super) fn of_vm(domain: Node<'_, '_>) -> Option<MachineVersion> {
    version(child(child(domain, "os")?, "type")?.attribute("machine")?)
}

/// The oldest version in libvirt's capabilities of a node.
pub fn oldest(capabilities: &str) -> Option<MachineVersion> {
    let document = Document::parse(capabilities).ok()?;
    let machines = document.descendants().filter(|node| node.has_tag_name("machine"));
    machines
        .filter_map(|node| {
            node.text().filter(|name| name.starts_with("pc-q35-") || name.starts_with("virt-"))
        })
        .filter_map(version)
        .min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_as_numbers() {
        let names = ["q35", "pc-q35-10.0", "pc-q35-4.0.1", "xenfv-3.1", "microvm"];
        let machines = names.map(|name| format!("<machine>{name}</machine>")).concat();
        assert_eq!(oldest(&format!("<arch>{machines}</arch>")), Some((4, 0)));
        let vm =
            Document::parse("<domain><os><type machine='pc-q35-10.0'/></os></domain>").unwrap();
        assert_eq!(of_vm(vm.root_element()), Some((10, 0)));
    }
}
