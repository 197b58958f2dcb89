//! The node's processor and libvirt's CPU models. They are read once, because they do not change and have the longest
//! descriptions.

use std::collections::BTreeMap;

use trilith_node::vms;
use trilith_node::vms::cpu::{self, Cpu};
use trilith_types::architecture::Architecture;
use trilith_types::status::hosting::MachineVersion;
use trilith_types::vms::features::{Features, VENDOR};
use virt::connect::Connect;
use virt::sys::VIR_CONNECT_BASELINE_CPU_EXPAND_FEATURES;

/// The answers of libvirt so far.
#[derive(Debug, Clone, Default)]
pub(super) struct Processor {
    /// The description of the processor.
    pub(super) description: Option<String>,
    /// The oldest machine type of QEMU, which is in the same answer.
    pub(super) oldest_machine: Option<MachineVersion>,
    /// The features that VMs can have.
    pub(super) features: Features,
    /// The features of models, by their names.
    models: BTreeMap<String, Features>,
}

impl Processor {
    /// Reads what is still unknown. It stays unknown with a driver that has no processor, such as the test driver.
    pub(super) fn complete(&mut self, connect: &Connect) {
        if self.description.is_none() {
            let xml = connect.get_capabilities().unwrap_or_default();
            self.description = vms::processor(&xml);
            self.oldest_machine = vms::machine_types::oldest(&xml);
        }
        // Other architectures have no CPU models.
        if self.features.is_empty() && Architecture::NATIVE == Architecture::Amd64 {
            let xml = connect.get_domain_capabilities(None, Some("x86_64"), Some("q35"), None, 0);
            let cpu = xml.ok().and_then(|xml| Cpu::of_node(&xml));
            self.features = cpu.and_then(|cpu| self.expand(connect, &cpu)).unwrap_or_default();
        }
    }

    /// The features of the node that the VM with this description does not have; `None`: they are unknown.
    pub(super) fn unused(&mut self, connect: &Connect, description: &str) -> Option<Features> {
        let used = self.expand(connect, &Cpu::of_vm(description)?)?;
        // A VM of the cluster with a given model names no vendor, but KVM shows its OS that of the node.
        let is_ordered = || vms::definition::start(description).is_some();
        let others = self.features.without(&used);
        Some(others.names().filter(|name| !(name.starts_with(VENDOR) && is_ordered())).collect())
    }

    /// All features of a CPU.
    fn expand(&mut self, connect: &Connect, cpu: &Cpu) -> Option<Features> {
        if !self.models.contains_key(&cpu.model) {
            let model = cpu.model_description();
            let expanded =
                connect.baseline_cpu(&[&model], VIR_CONNECT_BASELINE_CPU_EXPAND_FEATURES);
            self.models.insert(cpu.model.clone(), cpu::of_model(&expanded.ok()?)?);
        }
        self.models.get(&cpu.model).map(|model| cpu.features(model))
    }
}
