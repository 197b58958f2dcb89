//! `/network`: networks by PVC's numbers, and the addresses of their ports as leases.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use serde_json::{Value, json};
use trilith_cluster::networks::api::NetworkView;
use trilith_endpoints as endpoints;
use trilith_pvc::names;
use trilith_types::names::MacAddr;
use trilith_types::networks::{Network, Subnet};
use trilith_types::pvc::LAST_VNI;
use trilith_types::vms::Spec;

use super::{Answer, Ask, Route, instead, message, partly, route, vms};
use crate::failure::Failure;

/// The arguments of a new network.
const NEW: &str = "vni description nettype mtu domain name_servers+ ip4_network ip4_gateway ip6_network ip6_gateway \
                   dhcp4? dhcp4_start dhcp4_end";
/// PVC's text for a missing value.
const NONE: &str = "None";

pub(super) fn routes() -> Vec<Route> {
    vec![
        route("GET /network", "limit", list),
        route("POST /network", NEW, create),
        route("GET /network/*", "", list),
        route("POST /network/*", NEW, create),
        route("PUT /network/*", NEW, change),
        route("DELETE /network/*", "", delete),
        route("GET /network/*/lease", "limit static?", leases),
        route("POST /network/*/lease", "macaddress ipaddress hostname", reserve),
        route("GET /network/*/lease/*", "", leases),
        route("POST /network/*/lease/*", "ipaddress hostname", reserve),
        route("DELETE /network/*/lease/*", "", release),
    ]
}

/// The network with the number or the description in the path.
pub(super) fn find(ask: &Ask) -> Result<&Network, Failure> {
    let found = ask.select(("network", 0), &["vni", "description"], all(ask))?;
    let [found] = &found[..] else {
        return Err(Failure::bad("several networks have this description: use the VNI"));
    };
    let name = ask.names.network(&found["vni"].to_string())?;
    ask.records.networks.networks.get(name).ok_or_else(|| Failure::missing("network", name))
}

/// All networks in JSON.
pub(super) fn all(ask: &Ask) -> Vec<Value> {
    let describe = |it: &Network| {
        let family = |is_v4| subnet(it.subnets.iter().find(|it| it.net.addr().is_ipv4() == is_v4));
        let (name, mtu) = (it.name.as_str(), ask.settings().site.mtu(it));
        json!({
            "vni": ask.names.vni(name), "description": names::in_name(name).map_or(name, |(_, text)| text),
            "type": if it.is_managed() { "managed" } else { "bridged" }, "mtu": text(mtu),
            "domain": text(it.domain.as_ref()), "name_servers": it.dns, "ip4": family(true), "ip6": family(false),
        })
    };
    ask.records.networks.networks.values().map(describe).collect()
}

fn subnet(subnet: Option<&Subnet>) -> Value {
    let net = subnet.map(|it| it.net);
    json!({
        "network": text(net), "gateway": text(subnet.and_then(|it| it.gateway)),
        "dhcp_flag": if net.is_some() { "True" } else { "False" },
        "dhcp_start": text(net.and_then(|it| it.hosts().next())),
        "dhcp_end": text(net.and_then(|it| it.hosts().next_back())),
    })
}

fn text(value: Option<impl ToString>) -> String {
    value.map_or_else(|| NONE.to_owned(), |it| it.to_string())
}

async fn list(ask: Ask) -> Answer {
    Ok(ask.select(("network", 0), &["vni", "description"], all(&ask))?.into())
}

async fn create(ask: Ask) -> Answer {
    let number = ask.name_or(0, "vni")?;
    let vni = number.parse().ok().filter(|vni| (1..=LAST_VNI).contains(vni));
    let vni = vni.ok_or_else(|| Failure::bad(format!("a VNI is 1 to {LAST_VNI}")))?;
    // With the name that has this number, the API refuses a second network.
    let name = names::network_name(vni, ask.need("description")?);
    let name = ask.names.network(number).unwrap_or(&name);
    let subnets = [("ip4_network", "ip4_gateway"), ("ip6_network", "ip6_gateway")].into_iter();
    let subnets = subnets.filter_map(|(net, gateway)| {
        Some(json!({"net": ask.text(net)?, "gateway": ask.text(gateway)}))
    });
    let mut request = json!({"subnets": subnets.collect::<Value>(), "domain": ask.text("domain")});
    let mut unused = vec!["name_servers", "dhcp4_start", "dhcp4_end"];
    if ask.choice("nettype", &["managed", "bridged"])? == "bridged" {
        // In PVC, the nodes never answer DHCP in such a network.
        request = json!({"trunk": trunk(&ask, vni)?, "vlan": vni});
        unused.extend(["domain", "ip4_network", "ip6_network"]);
    } else if !ask.is("dhcp4") {
        unused.push("dhcp4");
    }
    let mtu = ask.parsed::<u32>("mtu")?;
    let new: NetworkView = ask.send(endpoints::create_network(name), request).await?.json()?;
    unused.extend((mtu != new.mtu).then_some("mtu"));

    Ok(partly(&format!("The network {name} is created."), &ask.given(&unused)))
}

async fn change(ask: Ask) -> Answer {
    let mut others = NEW.split_whitespace().map(|it| it.trim_end_matches(['?', '+']));
    if let Some(other) = others.find(|it| *it != "domain" && ask.text(it).is_some()) {
        return Err(instead(&format!(
            "only the domain of a network can change, not {other}: create another one"
        )));
    }
    let name = &find(&ask)?.name;
    ask.send(endpoints::change_network(name), json!({"domain": ask.need("domain")?})).await?;
    Ok(message(format!("The network {name} is changed.")))
}

/// The only trunk that carries a VLAN.
fn trunk(ask: &Ask, vlan: u32) -> Result<&str, Failure> {
    let mut trunks = ask
        .settings()
        .site
        .trunks
        .iter()
        .filter(|(_, it)| it.vlans.iter().any(|it| it.contains(vlan)));
    match (trunks.next(), trunks.next()) {
        (Some((name, _)), None) => Ok(name.as_str()),
        (None, _) => Err(Failure::conflict(format!(
            "no trunk carries the VLAN {vlan}: add it to `vm_networks.trunks` in the cluster file"
        ))),
        _ => Err(instead("several trunks carry this VLAN: use `trilith network create --trunk`")),
    }
}

async fn delete(ask: Ask) -> Answer {
    let name = &find(&ask)?.name;
    ask.send(endpoints::delete_network(name), Value::Null).await?;
    Ok(message(format!("The network {name} is deleted.")))
}

/// Lists the IPv4 addresses of all ports and reservations. None of them expires.
async fn leases(ask: Ask) -> Answer {
    let network = find(&ask)?;
    let ports = ask.records.networks.ports.values().filter(|port| port.network == network.name);
    let leases = ports.filter_map(|port| {
        let (name, address) =
            (&ask.records.vm(&port.vm)?.value.name, port.addresses.iter().find(|it| it.is_ipv4())?);
        Some((*address, (name.as_str(), port.mac)))
    });
    let reserved = network
        .reserved
        .iter()
        .filter(|it| it.address.is_ipv4())
        .filter_map(|it| Some((it.address, (NONE, it.mac?))));
    let leases = reserved.chain(leases).collect::<BTreeMap<_, _>>().into_iter().map(|(address, (name, mac))| {
        json!({"hostname": name, "ip4_address": address, "mac_address": mac, "timestamp": "static"})
    });
    Ok(ask
        .select(("lease", 1), &["mac_address", "hostname", "ip4_address"], leases.collect())?
        .into())
}

/// Reserves an address. A card that exists gets it as a part of its description.
async fn reserve(ask: Ask) -> Answer {
    let (network, mac) = card(&ask)?;
    let address = ask.need("ipaddress")?;
    let vm = set_address(&ask, ask.parsed("ipaddress")?).await?;
    if vm.is_none() {
        ask.send(
            endpoints::reserve_address(&network.name),
            json!({"address": address, "mac": mac}),
        )
        .await?;
    }
    let other = ask
        .text("hostname")
        .filter(|it| Some(*it) != vm.as_deref())
        .map(|it| format!("hostname={it}"));
    Ok(partly(&format!("{address} is reserved for {mac}."), other.as_slice()))
}

async fn release(ask: Ask) -> Answer {
    let ((network, mac), vm) = (card(&ask)?, set_address(&ask, None).await?);
    if let Some(it) = network.reserved.iter().find(|it| it.mac == Some(mac) && it.address.is_ipv4())
    {
        ask.send(endpoints::release_address(&network.name, &it.address), Value::Null).await?;
    } else if vm.is_none() {
        return Err(Failure::missing("lease", ask.name(1)));
    }
    Ok(message("The reservation is removed. A card that has the address keeps it."))
}

/// The network and the Ethernet address in a request.
fn card(ask: &Ask) -> Result<(&Network, MacAddr), Failure> {
    Ok((find(ask)?, ask.name_or(1, "macaddress")?.to_owned().try_into()?))
}

/// Sets the IPv4 address that a card must get, and returns the name of its VM; `None`: no VM has the card.
async fn set_address(ask: &Ask, address: Option<Ipv4Addr>) -> Result<Option<String>, Failure> {
    let (network, mac) = card(ask)?;
    let port = ask.records.networks.ports.get(&mac).filter(|port| port.network == network.name);
    let found = port.and_then(|port| Some((port.card, ask.view(ask.records.vms.get(&port.vm)?))));
    let Some((card, vm)) = found else { return Ok(None) };
    let change = |spec: &mut Spec| {
        if let Some(nic) = spec.nics.get_mut(card) {
            nic.addresses.retain(IpAddr::is_ipv6);
            nic.addresses.extend(address.map(IpAddr::V4));
        }
        Ok(())
    };
    vms::edit(ask, &vm, change).await.map(|_| Some(vm.name.to_string()))
}
