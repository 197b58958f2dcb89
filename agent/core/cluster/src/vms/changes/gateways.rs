//! The rules for a VM that is the gateway of a share.

use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;
use trilith_types::names::VmId;
use trilith_types::vms::Spec;
use trilith_types::vms::hardware::Bus;
use trilith_types::vms::share::{ShareKind, ShareSpec};
use trilith_types::vms::startup::is_of_a_vm;

use super::Cluster;
use crate::records::Refusal;
use crate::vms::api::Fault;

/// The least size of a gateway's memory and of each of its disks, in bytes.
pub(crate) const LEAST: u64 = 512 << 20;
/// The advice for a new address that is in use.
pub(crate) const CHOOSE: &str = "choose a free one";

/// Refuses a gateway with the address of a node or of another share. Copies and gateways without a card use none.
pub(crate) fn check_address(
    cluster: Cluster<'_>,
    spec: &Spec,
    own: Option<&VmId>,
    advice: &str,
) -> Result<(), Refusal> {
    let of = |it: &Spec| {
        let share = it.share.as_ref()?;
        (!share.copy && !it.nics.is_empty()).then(|| share.address.addr())
    };
    let Some(address) = of(spec) else { return Ok(()) };
    let Cluster { records, settings, .. } = cluster;
    let nodes = settings.nodes.values().flat_map(|it| &it.addresses);
    let is_of_a_node = nodes.chain(&settings.floating).any(|it| *it == address);
    let other = records.vms.values().chain(records.trash.values()).map(|it| &it.value).find(|it| {
        Some(&it.id) != own
            && of(&it.spec) == Some(address)
            && it.spec.networks().next() == spec.networks().next()
    });
    let user = match other {
        Some(vm) if vm.kept_until.is_some() => format!("the share {} in the trash", vm.name),
        Some(vm) => format!("the share {}", vm.name),
        None if is_of_a_node => "a node".to_owned(),
        None => return Ok(()),
    };
    Err(Refusal::conflict(format!("{user} has the address {address}: {advice}")))
}

/// The wrong values in the description of a gateway.
pub(crate) fn faults(spec: &Spec) -> Vec<Fault> {
    let Some(share) = spec.share.as_deref() else { return Vec::new() };
    let disks = || spec.numbered_disks().filter(|(number, _)| *number < 2).map(|(_, it)| it);
    let plain = disks().filter(|it| it.bus == Bus::Virtio && it.serial.is_none()).count();
    let net = share.address;
    let is_edge = [net.network(), net.broadcast()].contains(&net.addr())
        && net.prefix_len() + 1 != net.max_prefix_len();
    let rules = [
        (spec.memory < LEAST, "memory", "a gateway has at least 512 MiB of memory"),
        (disks().any(|it| it.size < LEAST), "disks", "a share has at least 512 MiB"),
        (plain < 2, "disks", "a gateway needs its two disks, with their bus and serial numbers"),
        (spec.nics.len() > 1, "nics", "a gateway has one network card"),
        (spec.secure_boot, "secure_boot", "a gateway cannot start with Secure Boot"),
        (spec.hardware.no_seed, "hardware/no_seed", "a gateway reads its settings from the seed"),
        (share.clients.is_empty(), "share/clients", "name at least one client"),
        (share.mtu.is_some_and(|it| it < 1280), "share/mtu", "the MTU is at least 1280"),
        (
            is_edge || !is_of_a_vm(SocketAddr::new(net.addr(), 1)),
            "share/address",
            "give the address of a host with the prefix of its subnet, such as 192.0.2.10/24",
        ),
        (
            share.router.is_some_and(|it| it == net.addr() || !net.contains(&it)),
            "share/router",
            "the router must be another host in the subnet of the gateway",
        ),
    ];
    let broken = rules.into_iter().filter(|it| it.0);
    let broken = broken.map(|(_, field, rule)| Fault::new(format!("/spec/{field}"), rule));
    broken.chain(share.clients.iter().filter_map(|it| bad_client(share, it))).collect()
}

fn bad_client(share: &ShareSpec, client: &str) -> Option<Fault> {
    let (fits, wanted) = match share.kind {
        ShareKind::Iscsi => {
            (is_initiator(client), "name of an initiator, such as iqn.1998-01.com.vmware:esx1")
        }
        ShareKind::Nfs => {
            let net =
                client.parse::<IpNet>().or_else(|_| client.parse::<IpAddr>().map(IpNet::from));
            let fits = net.is_ok_and(|it| {
                it == it.trunc()
                    && it.prefix_len() > 0
                    && it.addr().is_ipv4() == share.address.addr().is_ipv4()
            });
            (fits, "address or subnet in the gateway's family, such as 192.0.2.7 or 192.0.2.0/24")
        }
    };
    (!fits).then(|| Fault::new("/spec/share/clients", format!("{client:?} is no {wanted}")))
}

/// Whether a text is an iSCSI name (RFC 7143, 4.2.7).
fn is_initiator(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-.:".contains(c);
    ["iqn.", "eui.", "naa."].into_iter().any(|it| name.starts_with(it))
        && (5..=223).contains(&name.len())
        && name.chars().all(is_allowed)
}

/// The fault of a new description of a VM that changes its share. That would skip the checks of [`changed`].
pub(crate) fn bypass(old: &Spec, new: &Spec) -> Option<Fault> {
    // The description of a clone differs by its mark.
    let is_copy = new.share.as_ref().is_some_and(|it| it.copy);
    let plain =
        |it: &ShareSpec| ShareSpec { release: None, copy: it.copy || is_copy, ..it.clone() };
    let of = |it: &Spec| it.share.as_deref().map(plain);
    (of(old) != of(new)).then(|| Fault::new("/spec/share", "only `trilith share` changes this"))
}
