//! The labels and addresses that identify a VM, and that its copies must not keep.

use super::Spec;

/// The label by which an admin makes a VM a router of the nodes, with the value `on`. Release 0.3 can set it as well.
const ROUTER: &str = "trilith.router";
/// The label of a VM with the name of the file that manages it.
pub const OWNER: &str = "trilith.file";
/// The label of a VM with a keyed digest of the settings for cloud-init that its file has given it.
pub const SEED: &str = "trilith.seed";

impl Spec {
    /// Gives a VM to the file of the VM that it replaces, or to none.
    pub fn keep_file_of(&mut self, former: Option<&Self>) {
        self.labels.retain(|key, _| key.as_str() != OWNER);
        let labels = former.into_iter().flat_map(|it| it.labels.clone());
        self.labels.extend(labels.filter(|(key, _)| key.as_str() == OWNER));
    }

    /// Removes the labels that tie a VM to a file.
    pub fn disown_file(&mut self) {
        self.labels.retain(|key, _| ![OWNER, SEED].contains(&key.as_str()));
    }

    /// Whether an admin has made the VM a router of the nodes.
    pub fn is_router(&self) -> bool {
        self.has_label(ROUTER, "on")
    }

    /// Whether it has the label with this value.
    pub fn has_label(&self, key: &str, value: &str) -> bool {
        self.labels.iter().any(|label| label.0.as_str() == key && label.1.as_str() == value)
    }

    /// Makes the VM a router of the nodes only if the VM that it replaces was one.
    pub fn keep_router_label_of(&mut self, former: Option<&Self>) {
        self.labels.retain(|key, _| key.as_str() != ROUTER);
        let labels = former.into_iter().flat_map(|it| it.labels.clone());
        self.labels.extend(labels.filter(|(key, _)| key.as_str() == ROUTER));
    }

    /// Removes the addresses and the SMBIOS values that identify the VM of which this one is a copy.
    pub fn drop_identity_of(&mut self, origin: &Self) {
        self.disown_share();
        self.disown_file();
        if origin.is_router() {
            self.keep_router_label_of(None);
        }
        for nic in &mut self.nics {
            nic.mac.take_if(|mac| origin.nics.iter().any(|it| it.mac == Some(*mac)));
            for other in origin.nics.iter().filter(|it| it.network == nic.network) {
                nic.addresses.retain(|address| !other.addresses.contains(address));
            }
        }
        let (own, other) = (&mut self.hardware.smbios, &origin.hardware.smbios);
        own.uuid.take_if(|it| other.uuid.as_ref() == Some(&*it));
        own.serial.take_if(|it| other.serial.as_ref() == Some(&*it));
    }
}
