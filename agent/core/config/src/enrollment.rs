//! Enrollment: the cluster and node that a machine belongs to, stored on its disk. Bundles for any other node are
//! refused, so that a misplaced bundle cannot take over existing data.

use serde::{Deserialize, Serialize};
use trilith_types::names::{ClusterName, NodeId, NodeName};
use trilith_types::yaml;

use crate::bundle::Bundle;
use crate::secrets::certificate::Certificate;

/// The cluster and the node that a machine is enrolled as.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Enrollment {
    /// The name of the cluster, for display. It may change.
    pub cluster: ClusterName,
    /// The ID of the cluster: Ceph's fsid, made once with the cluster's secrets. It never changes.
    pub fsid: String,
    /// The node's ID.
    pub node: NodeId,
    /// The name of the node, for display. It may change.
    pub name: NodeName,
    /// The certificates of the authorities that may sign bundles for this machine, in PEM, from the last accepted
    /// bundle. Empty: the machine has accepted no bundle yet, and trusts the first one.
    #[serde(default)]
    pub authority: String,
}

/// Why a bundle is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The bundle is for another node or cluster.
    #[error(transparent)]
    Stranger(#[from] Stranger),
    /// The bundle is for this machine, and its signer is not trusted.
    #[error(
        "the bundle is signed by an authority that this machine does not trust; if the authority is being replaced \
         (`trilith cluster rotate`), first give the machine the bundle of the previous step"
    )]
    Signer,
}

/// The bundle is for another node or cluster.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "this machine is node {} ({}) of the cluster {} with the fsid {}, and the bundle is for node {} ({}) of the cluster \
     {} with the fsid {}; to give the machine away, erase its disks",
    own.node, own.name, own.cluster, own.fsid, other.node, other.name, other.cluster, other.fsid
)]
pub struct Stranger {
    own: Box<Enrollment>,
    other: Box<Enrollment>,
}

impl Enrollment {
    /// The enrollment that a bundle asks for. `None` if the bundle's cluster file lacks its node, which never happens
    /// after [`Bundle::parse`].
    pub fn of(bundle: &Bundle) -> Option<Self> {
        let Bundle { node, config, secrets, signer: _, edition: _, resets: _ } = bundle;
        Some(Self {
            cluster: config.name.clone(),
            fsid: secrets.ceph.fsid.clone(),
            node: *node,
            name: config.node(*node)?.name.clone(),
            authority: secrets.identity.authority.clone(),
        })
    }

    /// Reads the text that [`Enrollment::text`] has written.
    pub fn parse(text: &str) -> Result<Self, yaml::Error> {
        yaml::from_str(text)
    }

    /// Writes the enrollment as text for the disk.
    pub fn text(&self) -> Result<String, yaml::Error> {
        yaml::to_string(self)
    }

    /// Checks whether `other`, from a new bundle, is the same node of the same cluster, and whether this machine trusts
    /// `signer`, which has signed that bundle. The names of node and cluster may differ.
    pub fn admits(&self, other: &Self, signer: &Certificate) -> Result<(), Refusal> {
        if self.fsid != other.fsid || self.node != other.node {
            let (own, other) = (Box::new(self.clone()), Box::new(other.clone()));
            return Err(Stranger { own, other }.into());
        }
        // If the stored certificates are damaged, no signer is trusted.
        let known = || Certificate::read_all(&self.authority).unwrap_or_default();
        if self.authority.is_empty() || known().contains(signer) {
            return Ok(());
        }
        Err(Refusal::Signer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bundle::sample as signed;
    use crate::cluster_file;
    use crate::secrets::sample;

    const HOMELAB: &str = include_str!("../../../../tests/clusters/valid/homelab.yaml");

    fn of_node(id: u16) -> Enrollment {
        Enrollment::of(&bundle(id)).unwrap()
    }

    fn bundle(id: u16) -> Bundle {
        let node = NodeId::try_from(id).unwrap();
        let secrets = sample::secrets(&cluster_file::load(HOMELAB).unwrap(), node);
        Bundle::parse(&signed::bundle(node, HOMELAB, &secrets).unwrap()).unwrap()
    }

    fn signer() -> Certificate {
        bundle(2).signer
    }

    #[test]
    fn enrollment_survives_writing_and_reading() {
        let own = of_node(2);
        assert_eq!(Enrollment::parse(&own.text().unwrap()).unwrap(), own);
    }

    #[test]
    fn renamed_node_stays_enrolled() {
        let own = of_node(2);
        let name = NodeName::try_from("big2".to_owned()).unwrap();
        let cluster = ClusterName::try_from("attic".to_owned()).unwrap();
        assert_eq!(own.admits(&Enrollment { cluster, name, ..own.clone() }, &signer()), Ok(()));
    }

    /// The signer must be an authority from an earlier bundle. A new authority is introduced by a bundle that the old
    /// one has signed.
    #[test]
    fn bundle_from_an_untrusted_signer_is_refused() {
        let own = of_node(2);
        let next = sample::Authority::new("home");
        let stranger = Certificate::read(&next.certificate).unwrap();
        assert_eq!(own.admits(&own, &stranger), Err(Refusal::Signer));
        let both =
            Enrollment { authority: own.authority.clone() + &next.certificate, ..own.clone() };
        assert_eq!(own.admits(&both, &signer()), Ok(()));
        assert_eq!(both.admits(&own, &stranger), Ok(()));
        let damaged = Enrollment { authority: "?".into(), ..own.clone() };
        assert_eq!(damaged.admits(&own, &signer()), Err(Refusal::Signer));
        let before = Enrollment { authority: String::new(), ..own.clone() };
        assert_eq!(before.admits(&own, &signer()), Ok(()), "no authority is stored yet");
    }

    #[test]
    fn bundle_for_another_node_or_cluster_is_refused() {
        let own = of_node(2);
        let fsid = "00000000-0000-4000-8000-000000000000".to_owned();
        assert!(own.admits(&of_node(3), &signer()).is_err());
        assert_eq!(
            own.admits(&Enrollment { fsid, ..own.clone() }, &signer()).unwrap_err().to_string(),
            "this machine is node 2 (hv2) of the cluster home with the fsid 5f5be4a3-1f1c-4c9b-8a53-0c7e7e9a4b11, \
             and the bundle is for node 2 (hv2) of the cluster home with the fsid \
             00000000-0000-4000-8000-000000000000; to give the machine away, erase its disks"
        );
    }
}
