//! Reads CPU models from libvirt's descriptions. libvirt describes a CPU as a named model, with features that it has in
//! addition or lacks; the features of the model need another request.

use roxmltree::{Document, Node};
use trilith_types::vms::features::{Features, VENDOR};

use super::child;
use super::definition::escaped;

/// The beginning of the features that stand for a width of physical addresses, as in `address-bits:46`. A CPU has those of all
/// smaller widths too. So a VM gets the smallest width of all nodes, and moves to no node with less.
pub(super) const WIDTH: &str = "address-bits:";
/// The widths that VMs get, in bits. OVMF distrusts QEMU's default of 40, and 46 bits address 64 TiB.
const WIDTHS: [u8; 4] = [39, 42, 43, 46];

/// A CPU as libvirt describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cpu {
    /// The name of its model, such as `Skylake-Server-IBRS`.
    pub model: String,
    /// Its vendor, and the features that it has in addition to the model.
    added: Features,
    /// The features of the model that it lacks.
    removed: Features,
}

impl Cpu {
    /// The best CPU that a node can give to VMs, from its domain capabilities (libvirt, formatdomaincaps).
    pub fn of_node(capabilities: &str) -> Option<Self> {
        // The other modes list all models that libvirt knows, which would take a megabyte to parse.
        const END: &str = "</mode>";
        let rest = capabilities.get(capabilities.find("<mode name='host-model'")?..)?;
        let mode = rest.get(..rest.find(END)? + END.len())?;
        Self::read(Document::parse(mode).ok()?.root_element())
    }

    /// The CPU of a running VM, from its description; `None`: it has no model.
    pub fn of_vm(description: &str) -> Option<Self> {
        Self::read(child(Document::parse(description).ok()?.root_element(), "cpu")?)
    }

    fn read(cpu: Node<'_, '_>) -> Option<Self> {
        let text = |name| child(cpu, name).and_then(|node| node.text());
        let vendor = text("vendor").map(|vendor| format!("{VENDOR}{vendor}"));
        let address = child(cpu, "maxphysaddr");
        let bits =
            address.and_then(|it| it.attribute("bits").or(it.attribute("limit"))?.parse().ok());
        let others: Vec<String> =
            widths(bits.unwrap_or(0)).map(|(_, name)| name).chain(vendor).collect();
        Some(Self {
            model: text("model")?.to_owned(),
            added: features(cpu, "require").chain(others.iter().map(String::as_str)).collect(),
            removed: features(cpu, "disable").collect(),
        })
    }

    /// The description of its model for `virConnectBaselineCPU`, whose answer [`of_model`] reads.
    pub fn model_description(&self) -> String {
        format!("<cpu><arch>x86_64</arch><model>{}</model></cpu>", escaped(&self.model))
    }

    /// All its features, given those of its model.
    pub fn features(&self, model: &Features) -> Features {
        model.without(&self.removed).names().chain(self.added.names()).collect()
    }
}

/// The features of a model, from libvirt's expanded description of it.
pub fn of_model(expanded: &str) -> Option<Features> {
    Some(features(Document::parse(expanded).ok()?.root_element(), "require").collect())
}

/// The width of physical addresses in `/proc/cpuinfo`, where libvirt reads it too; `None`: it is not there.
pub fn address_bits(cpuinfo: &str) -> Option<u8> {
    cpuinfo.split_once(" bits physical")?.0.rsplit_once(' ')?.1.parse().ok()
}

/// The largest width of addresses that a node with `own` bits has in common with the others; `None`: it is unknown.
pub(super) fn common_width(own: u8, hidden: &Features) -> Option<u8> {
    let common = widths(own).filter(|(_, name)| hidden.names().all(|it| it != name.as_str()));
    common.map(|(bits, _)| bits).max()
}

/// The widths up to this one, with the names of their features.
fn widths(most: u8) -> impl Iterator<Item = (u8, String)> {
    WIDTHS
        .into_iter()
        .filter(move |bits| *bits <= most)
        .map(|bits| (bits, format!("{WIDTH}{bits}")))
}

/// The names of the features with this policy.
fn features<'a>(cpu: Node<'a, '_>, policy: &'a str) -> impl Iterator<Item = &'a str> {
    let features = cpu.children().filter(|node| node.has_tag_name("feature"));
    let features = features.filter(move |node| node.attribute("policy") == Some(policy));
    features.filter_map(|node| node.attribute("name"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTS: &str = "<model fallback='forbid'>EPYC</model><vendor>AMD</vendor>\
        <feature policy='require' name='erms'/><feature policy='disable' name='avx2'/>";
    const MODEL: &str = "<cpu mode='custom' match='exact'><model fallback='forbid'>EPYC</model>\
        <feature policy='require' name='avx2'/><feature policy='require' name='sse2'/></cpu>";

    #[test]
    fn nodes_and_vms_have_the_features_of_their_model_with_the_differences() {
        let node = Cpu::of_node(&format!(
            "<domainCapabilities><cpu><mode name='maximum' supported='yes'><enum/></mode>\
             <mode name='host-model' supported='yes'>{PARTS}</mode>\
             <mode name='custom' supported='yes'><model usable='yes'>qemu64</model></mode></cpu></domainCapabilities>"
        ));
        assert_eq!(node, Cpu::of_vm(&format!("<domain><cpu mode='custom'>{PARTS}</cpu></domain>")));
        let features = node.unwrap().features(&of_model(MODEL).unwrap());
        assert_eq!(features.names().collect::<Vec<_>>(), ["erms", "sse2", "vendor:AMD"]);
    }

    #[test]
    fn a_vm_gets_the_smallest_address_width_and_needs_it_on_the_next_node() {
        let of = |width: &str| {
            let xml = format!("<domain><cpu>{PARTS}<maxphysaddr {width}/></cpu></domain>");
            Cpu::of_vm(&xml).unwrap().features(&Features::default())
        };
        let (wide, narrow, unknown) = (of("limit='52'"), of("limit='45'"), of(""));
        let own = address_bits("address sizes\t: 52 bits physical, 57 bits virtual").unwrap();
        let common = [&wide, &narrow, &unknown].map(|it| common_width(own, &wide.uncommon([it])));
        assert_eq!(common, [Some(46), Some(43), None]);
        assert!(of("bits='43'").without(&narrow).is_empty());
        assert_eq!(of("bits='46'").without(&narrow).to_string(), "a CPU with address-bits:46");
    }

    #[test]
    fn descriptions_without_a_model_have_no_cpu() {
        let unsupported = "<cpu><mode name='host-model' supported='no'/>\
                           <mode name='custom'><model>qemu64</model></mode></cpu>";
        assert_eq!(Cpu::of_node(unsupported), None);
        for vm in ["<domain/>", "<domain><cpu mode='host-passthrough'/></domain>", "text"] {
            assert_eq!(Cpu::of_vm(vm), None, "{vm}");
        }
    }
}
