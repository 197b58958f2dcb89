//! Storage for other hosts, by iSCSI and NFS.
//!
//! A share is a VM whose description has a [`ShareSpec`]: its gateway. That boots the system of its node, serves its first disk,
//! and reads its [`configuration`] from its seed volume. Only that volume has the CHAP secret.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use trilith_config::secrets::Secret;
use trilith_types::names::{NodeName, VmId, VmName};
use trilith_types::problem::Urgency;
use trilith_types::vms::share::{ShareKind, ShareSpec};
use utoipa::ToSchema;

use super::records::{Refusal, Snapshot};
use super::vms::Vm;
use super::vms::api::view::{Nodes, Revision};
use super::vms::api::{ViewState, VmView};
use crate::problems::{Cause, Difference};

pub mod changes; // new and changed shares, and the restart after an upgrade
#[cfg(test)]
mod tests;

/// The [`ShareView::state`] of a gateway that confirms its service.
pub const SERVING: &str = "serving";
/// The [`ShareView::state`] of a gateway that runs, and does not confirm it.
pub const UNREADY: &str = "unready";

/// A request for a share.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CreateShare {
    /// The name of the share and of its VM.
    #[schema(value_type = String)]
    pub name: VmName,
    /// The protocol.
    pub kind: ShareKind,
    /// The size in bytes.
    pub size: u64,
    /// The names of initiators for iSCSI; addresses or subnets for NFS.
    pub clients: BTreeSet<String>,
    /// A free address for the gateway, with the length of the prefix.
    #[schema(value_type = String)]
    pub address: IpNet,
    /// The router to clients in other subnets.
    #[schema(value_type = Option<String>)]
    pub router: Option<IpAddr>,
    /// The network of the gateway; missing: `upstream`.
    pub network: Option<String>,
    /// The MTU of its card.
    pub mtu: Option<u16>,
    /// The pool of the data; missing: `machines`.
    pub pool: Option<String>,
    /// The CPUs of the gateway; missing: 2.
    pub cpus: Option<u16>,
    /// Its memory in bytes; missing: 2 GiB.
    pub memory: Option<u64>,
}

/// A change of a share. Missing fields stay as they are.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct ChangeShare {
    /// A larger size in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
    /// The clients that replace the present ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clients: Option<BTreeSet<String>>,
    /// Another address. A copy of a share serves only after it has got one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub address: Option<IpNet>,
    /// Another router; `null`: none.
    #[serde(deserialize_with = "named", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub router: Option<Option<IpAddr>>,
    /// Another MTU; `null`: that of its network.
    #[serde(deserialize_with = "named", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u16>)]
    pub mtu: Option<Option<u16>>,
    /// Whether it gets a new CHAP secret.
    pub new_secret: bool,
}

/// Reads a field that a request has, also if its value is `null`.
fn named<'de, D: serde::Deserializer<'de>, T: Deserialize<'de>>(
    field: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(field).map(Some)
}

/// The login of initiators.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Chap {
    /// The name.
    pub user: String,
    /// The secret.
    #[schema(value_type = String)]
    pub secret: Secret,
}

/// A list of shares, sorted by name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShareList {
    /// The shares.
    pub shares: Vec<ShareView>,
}

/// A share with its present state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShareView {
    /// The name of the share and of its VM.
    #[schema(value_type = String)]
    pub name: VmName,
    /// `serving`; `unready` while the gateway runs and does not confirm that; `unknown`; or another state of its VM.
    pub state: String,
    /// Its settings.
    pub spec: ShareSpec,
    /// The size in bytes.
    pub size: u64,
    /// The name of the iSCSI target, or the path of the NFS export.
    pub target: String,
    /// The node of the gateway.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub node: Option<NodeName>,
    /// Why it is not as it should be.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

impl ShareView {
    /// The share of a VM, if it has one.
    pub fn of(vm: &Vm, nodes: Nodes<'_>) -> Option<Self> {
        vm.spec.share.as_ref()?;
        let view = VmView::new(vm, Revision::default(), nodes);
        Self::new(&view, &view.addresses)
    }

    /// The same from a view. `reported`: the addresses from the guest agent. A gateway reports its own only while it serves.
    pub fn new(vm: &VmView, reported: &[IpAddr]) -> Option<Self> {
        let spec = vm.spec.share.as_deref()?;
        let state = if vm.unknown || vm.state != ViewState::Running {
            vm.shown_state()
        } else if reported.contains(&spec.address.addr()) {
            SERVING.to_owned()
        } else {
            UNREADY.to_owned()
        };
        let name = &vm.name;
        let advice = if spec.copy {
            Some(format!("it is a copy: run `trilith share set {name} --address ADDRESS`"))
        } else {
            (state == UNREADY).then(|| {
                format!("its gateway boots or has a fault: see `trilith vm console {name}`")
            })
        };
        Some(Self {
            name: vm.name.clone(),
            state,
            spec: spec.clone(),
            size: vm.spec.disks.first().map_or(0, |it| it.size),
            target: target(&vm.id, spec),
            node: vm.present_node().cloned(),
            problem: vm.problem.clone().or(advice),
        })
    }

    /// A gateway that runs without serving. Its other states are differences of its VM.
    pub fn difference(&self) -> Option<Difference> {
        let name = &self.name;
        (self.state == UNREADY && !self.spec.copy).then(|| {
            let text = format!("the share {name} does not serve, although its gateway runs");
            Difference::new(&format!("vm {name}"), Cause::Vm, &text, &format!("share show {name}"))
                .so(Urgency::Outage, "its clients have no storage")
                .lasting(UNREADY, 0)
                .on(&self.node)
        })
    }
}

/// All gateways outside of the trash.
pub fn gateways(records: &Snapshot) -> impl Iterator<Item = (&Vm, &ShareSpec)> {
    records.vms.values().filter_map(|it| Some((&it.value, it.value.spec.share.as_deref()?)))
}

/// The gateway with this name.
pub fn find<'a>(records: &'a Snapshot, name: &str) -> Result<(&'a Vm, &'a ShareSpec), Refusal> {
    let found = gateways(records).find(|(vm, _)| vm.name.as_str() == name);
    found.ok_or_else(|| Refusal::missing("share", name))
}

/// All shares.
pub fn list(records: &Snapshot, nodes: Nodes<'_>) -> ShareList {
    let mut shares: Vec<_> =
        gateways(records).filter_map(|(vm, _)| ShareView::of(vm, nodes)).collect();
    shares.sort_by(|one, other| one.name.cmp(&other.name));
    ShareList { shares }
}

/// Clients store this name, so it must be the same in every release. The prefix is the usual one of LIO.
fn target(id: &VmId, ShareSpec { kind, name, .. }: &ShareSpec) -> String {
    match kind {
        ShareKind::Iscsi => {
            format!("iqn.2003-01.org.linux-iscsi.trilith:{name}.{:.8}", id.as_str())
        }
        ShareKind::Nfs => format!("/{name}"),
    }
}

/// A CHAP secret of 16 characters, the most that Windows takes. Without `U`, it cannot begin with `NULL`, which LIO takes for none.
pub fn secret(random: &[u8; 32]) -> Secret {
    let letters = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRST.VWXYZ0123456789_+";
    let text = random.iter().take(16).map(|it| char::from(letters[usize::from(it % 64)]));
    text.collect::<String>().into()
}

/// The user data on the seed volume of a gateway. NFS does not use the secret.
pub fn configuration(id: &VmId, share: &ShareSpec, secret: &Secret) -> String {
    let mut all = json!(ShareSpec { release: None, ..share.clone() });
    all["id"] = json!(id);
    if share.kind == ShareKind::Iscsi {
        all["target"] = json!(target(id, share));
        all["chap"] = json!(Chap { user: share.name.to_string(), secret: secret.clone() });
    }
    all.to_string()
}

/// The secret in a [`configuration`], which is empty for NFS; `None`: the text is none for this VM, as in a copy of a share.
pub fn stored_secret(id: &VmId, text: &str) -> Option<Secret> {
    let all: Value = serde_json::from_str(text).ok()?;
    let secret = all["chap"]["secret"].as_str().unwrap_or_default();
    (all["id"] == id.as_str()).then(|| secret.to_owned().into())
}
