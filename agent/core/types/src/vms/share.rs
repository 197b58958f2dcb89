//! The storage that a gateway VM serves to other hosts.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Spec, is_default};
use crate::names::VmName;

/// The settings of a gateway, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShareSpec {
    /// The protocol.
    pub kind: ShareKind,
    /// The name in its target or path. It stays when the VM is renamed.
    #[schema(value_type = String)]
    pub name: VmName,
    /// Its address, with the length of the prefix.
    #[schema(value_type = String)]
    pub address: IpNet,
    /// The router to clients in other subnets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub router: Option<IpAddr>,
    /// The MTU of its card.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mtu: Option<u16>,
    /// The names of initiators for iSCSI; addresses or subnets for NFS.
    pub clients: BTreeSet<String>,
    /// The release that it has followed last. It restarts when all nodes have another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<String>,
    /// Whether it is a copy that still has the address of its origin, and so serves nothing.
    #[serde(default, skip_serializing_if = "is_default")]
    pub copy: bool,
}

impl Spec {
    /// Marks its share, if any, as a [`ShareSpec::copy`].
    pub fn disown_share(&mut self) {
        if let Some(share) = &mut self.share {
            share.copy = true;
        }
    }
}

/// The protocol of a share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ShareKind {
    /// One LUN, with CHAP.
    Iscsi,
    /// A file system, by NFS 3.
    Nfs,
}

impl fmt::Display for ShareKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Iscsi => "iSCSI",
            Self::Nfs => "NFS",
        })
    }
}
