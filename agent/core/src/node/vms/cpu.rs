//! Reads CPU models from libvirt's descriptions. libvirt describes a CPU as a named model, with features that it has in
//! addition or lacks; the features of the model need another request.

use roxmltree::{Document, Node};

use super::child;
use super::definition::escaped;
use crate::types::vms::features::{Features, VENDOR};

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
        Some(Self {
            model: text("model")?.to_owned(),
            added: features(cpu, "require").chain(vendor.as_deref()).collect(),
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
    fn descriptions_without_a_model_have_no_cpu() {
        let unsupported = "<cpu><mode name='host-model' supported='no'/>\
                           <mode name='custom'><model>qemu64</model></mode></cpu>";
        assert_eq!(Cpu::of_node(unsupported), None);
        for vm in ["<domain/>", "<domain><cpu mode='host-passthrough'/></domain>", "text"] {
            assert_eq!(Cpu::of_vm(vm), None, "{vm}");
        }
    }
}
