//! The properties of all readers: nothing is lost silently, and the order in a file has no meaning.

use fastrand::Rng;
use roxmltree::{Document, Node};
use serde_json::Value;

use super::exports::{DOMAIN, OVIRT, PLAIN, XEN};
use super::plans::planned;
use super::{LIBVIRT, OVF, PROXMOX, VMX};
use crate::remote::vm::import::choices::Choices;

const XML: [&str; 6] = [OVF, OVIRT, XEN, PLAIN, LIBVIRT, DOMAIN];
/// The elements whose order among each other is their meaning.
const LISTS: [&str; 2] = ["BootOrderSection", "boot"];

fn plan(source: &str) -> Value {
    planned(source.as_bytes(), &Choices::default())
}

/// Checks that a source gives the same VM with this text at this position, and a plan with a line for it.
fn check_addition(source: &str, at: usize, text: &str) {
    let changed = format!("{}{text}{}", &source[..at], &source[at..]);
    let [before, after] = [source, &changed].map(plan);
    let lines = after["settings"].as_array().unwrap();
    let is_listed =
        lines.iter().any(|it| it.to_string().contains("novel") && it["result"] != "kept");
    assert!(is_listed, "{changed}\n{after}");
    assert_eq!(before["spec"], after["spec"], "{changed}");
}

#[test]
fn an_unknown_element_or_attribute_anywhere_is_a_line_of_the_plan() {
    for source in XML {
        for node in Document::parse(source).unwrap().descendants().filter(Node::is_element) {
            let (range, name) = (node.range(), node.tag_name().name());
            check_addition(source, range.start + 1 + name.len(), " novel='1'");
            let Some(end) = source[range.clone()].rfind("</") else { continue };
            for text in ["<novel/>", "<novel>1</novel>", "<a><b key='novel' value='1'/></a>"] {
                check_addition(source, range.start + end, text);
            }
        }
    }
    check_addition(XEN, XEN.find("order=").unwrap(), "novel=1;");
}

#[test]
fn an_unknown_line_or_property_anywhere_is_a_line_of_the_plan() {
    for (at, _) in VMX.match_indices('\n') {
        for text in
            ["\nnovel = 1", "\nnovel = \"\"", "\nscsi0:2.novel = 1", "\nethernet3.novel = 1"]
        {
            check_addition(VMX, at, text);
        }
    }
    for (at, _) in PROXMOX.match_indices('\n') {
        check_addition(PROXMOX, at, "\nnovel: 1");
        check_addition(PROXMOX, at, "\n#novel");
        let key = PROXMOX[..at].rsplit('\n').next().unwrap().split(':').next().unwrap();
        if ["memory", "smbios1", "boot", "scsi10", "ide0", "ide2", "net0"].contains(&key) {
            check_addition(PROXMOX, at, ",novel=1");
        }
    }
}

/// An element with its attributes and its children in a random order.
fn shuffled(node: Node<'_, '_>, random: &mut Rng) -> String {
    let mut attributes: Vec<String> =
        node.attributes().map(|it| format!(" {}='{}'", it.name(), it.value())).collect();
    random.shuffle(&mut attributes);
    let (lists, mut others): (Vec<_>, Vec<_>) = node
        .children()
        .filter(Node::is_element)
        .partition(|it| LISTS.contains(&it.tag_name().name()));
    random.shuffle(&mut others);
    let children: Vec<String> =
        others.into_iter().chain(lists).map(|it| shuffled(it, random)).collect();
    let (name, text) = (node.tag_name().name(), node.text().unwrap_or_default());
    format!("<{name}{}>{text}{}</{name}>", attributes.concat(), children.concat())
}

#[test]
fn the_order_of_elements_and_lines_changes_nothing() {
    let mut random = Rng::with_seed(1);
    for source in XML.iter().cycle().take(120) {
        let other = shuffled(Document::parse(source).unwrap().root_element(), &mut random);
        assert_eq!(plan(&other), plan(source), "{other}");
    }
    for source in [VMX, PROXMOX.split('[').next().unwrap()].iter().cycle().take(40) {
        let mut lines: Vec<&str> = source.lines().collect();
        random.shuffle(&mut lines);
        assert_eq!(plan(&lines.join("\n")), plan(source), "{lines:?}");
    }
}
