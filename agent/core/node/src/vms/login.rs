//! The Ceph user of VMs in a cluster whose keys have been replaced ([`trilith_config::secrets::replacement`]). A running VM
//! changes to it when it moves to another node.

use roxmltree::{Document, Node};
use serde::{Deserialize, Serialize};
use trilith_config::secrets::{NodeSecrets, Secret};

use super::child;
use super::definition::escaped;

/// The UUID of libvirt's secret with the key of this user. It is the same in all clusters.
pub const SECRET: &str = "7b1d5c0e-3f6a-4c52-9e84-6d0a2f91c7b3";

/// The Ceph user that VMs should have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Login {
    /// Its name without `client.`.
    pub user: String,
    /// The UUID of libvirt's secret for `client.libvirt`. It tells disks in this cluster from those in another one.
    pub first: String,
}

impl Login {
    /// The user in a node bundle; `None`: the keys were never replaced.
    pub fn of(secrets: &NodeSecrets) -> Option<Self> {
        let user = secrets.vm_entity()?.strip_prefix("client.")?.to_owned();
        Some(Self { user, first: secrets.ceph.libvirt_uuid.clone() })
    }

    /// libvirt's description of a VM with this user for all volumes in this cluster; `None`: nothing changes.
    pub fn switch(&self, xml: &str) -> Option<String> {
        let (document, mut changed) = (Document::parse(xml).ok()?, xml.to_owned());
        for old in document.descendants().filter(|it| self.replaces(*it)).rev() {
            changed.replace_range(old.range(), &element(&self.user, SECRET));
        }
        (changed != xml).then_some(changed)
    }

    fn replaces(&self, auth: Node<'_, '_>) -> bool {
        let is_own = |secret: Node<'_, '_>| {
            secret.attribute("uuid").is_some_and(|uuid| uuid == SECRET || uuid == self.first)
                || secret.attribute("usage") == Some(USAGE)
        };
        auth.has_tag_name("auth")
            && auth.attribute("username") != Some(&self.user)
            && child(auth, "secret").is_some_and(is_own)
            && !auth.ancestors().any(|it| it.has_tag_name("metadata"))
    }
}

/// The element that names the user of a volume and the secret with its key.
pub(super) fn element(user: &str, secret: &str) -> String {
    let (user, secret) = (escaped(user), escaped(secret));
    format!("<auth username='{user}'><secret type='ceph' uuid='{secret}'/></auth>")
}

/// Usage name of the storage secret in libvirt (`<usage type='ceph'>`). It marks the secret that the agent manages.
pub const USAGE: &str = "trilithd client.libvirt";

/// Ceph's key for VMs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StorageSecret {
    /// UUID by which VMs refer to the secret: the same on every node, so that VMs can move.
    pub uuid: String,
    /// The key, base64 as in a keyring.
    pub key: Secret,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_volumes_in_this_cluster_get_the_new_user() {
        let vm = |logins: [(&str, &str); 3]| {
            let [nvram, disk, foreign] = logins.map(|(user, secret)| element(user, secret));
            format!(
                "<domain><nvram>{nvram}</nvram><disk>{disk}</disk><disk>{foreign}</disk></domain>"
            )
        };
        let login = Login { user: "vms-2".into(), first: "ours".into() };
        let old = vm([("libvirt", "ours"), ("vms-1", SECRET), ("libvirt", "theirs")]);
        let new = vm([("vms-2", SECRET), ("vms-2", SECRET), ("libvirt", "theirs")]);
        assert_eq!(login.switch(&new), None);
        assert_eq!(login.switch(&old), Some(new));
    }
}
