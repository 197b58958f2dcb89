//! The documents of the metadata service, in the format of `OpenStack` as cloud-init reads it.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde_json::{Value, json};
use trilith_node::vm_networks::answers::{Address, Answers, Port};
use trilith_types::names::VmId;

/// The versions for which cloud-init looks. All have the same documents.
const VERSIONS: [&str; 9] = [
    "2012-08-10",
    "2013-04-04",
    "2013-10-17",
    "2015-10-15",
    "2016-06-30",
    "2016-10-06",
    "2017-02-22",
    "2018-08-27",
    "latest",
];
const META_DATA: &str = "meta_data.json";
const NETWORK_DATA: &str = "network_data.json";
const USER_DATA: &str = "user_data";

/// The content at a path.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Document {
    /// A media type and a text.
    Text(&'static str, String),
    /// The user data of this VM, which must be fetched, and may not exist.
    UserData(VmId),
}

/// The document at a path, for the VM of a port; `None` if there is none.
pub(crate) fn document(answers: &Answers, port: &Port, path: &str) -> Option<Document> {
    let list = |names: &[&str]| Some(Document::Text("text/plain", names.join("\n")));
    let json = |value: Value| Some(Document::Text("application/json", value.to_string()));
    match *path.split('/').filter(|part| !part.is_empty()).collect::<Vec<_>>() {
        ["openstack"] => list(&VERSIONS),
        ["openstack", version, ..] if !VERSIONS.contains(&version) => None,
        ["openstack", _] => list(&[META_DATA, NETWORK_DATA]),
        ["openstack", _, META_DATA] => json(meta_data(port)),
        ["openstack", _, NETWORK_DATA] => json(network_data(answers, port)),
        ["openstack", _, USER_DATA] if port.gets_user_data() => {
            Some(Document::UserData(port.vm.clone()))
        }
        _ => None,
    }
}

fn meta_data(port: &Port) -> Value {
    let keys = port.keys.iter().enumerate().map(|(number, key)| (format!("key-{number}"), key));
    json!({
        "uuid": port.vm,
        "name": port.name,
        "hostname": port.name,
        "launch_index": 0,
        "public_keys": keys.collect::<BTreeMap<_, _>>(),
    })
}

fn network_data(answers: &Answers, asking: &Port) -> Value {
    let mut ports: Vec<_> = answers.ports.values().filter(|port| port.vm == asking.vm).collect();
    ports.sort_by_key(|port| port.card);
    let (mut links, mut networks, mut services) = (Vec::new(), Vec::new(), Vec::new());
    for port in ports {
        let id = format!("card{}", port.card);
        links.push(
            json!({ "id": id, "type": "phy", "ethernet_mac_address": port.mac, "mtu": port.mtu }),
        );
        networks.extend(port.addresses.iter().map(|address| network(port, &id, address)));
        for server in &port.dns {
            let service = json!({ "type": "dns", "address": server });
            if !services.contains(&service) {
                services.push(service);
            }
        }
    }
    json!({ "links": links, "networks": networks, "services": services })
}

/// The configuration of one address. It uses DHCP where possible, so that later changes reach the VM.
fn network(port: &Port, link: &str, own: &Address) -> Value {
    let (family, kind) = match (own.address.addr(), &port.router) {
        (IpAddr::V4(_), _) => ("ipv4", "ipv4_dhcp"),
        (IpAddr::V6(_), Some(_)) => ("ipv6", "ipv6_dhcpv6-stateful"),
        // DHCP for IPv6 supplies no prefix and no gateway, and a bridged network may have no router advertisements.
        (IpAddr::V6(_), None) => ("ipv6", "ipv6"),
    };
    let id = format!("{link}-{family}");
    let mut network = json!({ "id": id, "network_id": id, "link": link, "type": kind });
    if kind == "ipv6" {
        let route = |gateway| json!({ "network": "::", "netmask": "::", "gateway": gateway });
        network["ip_address"] = json!(own.address.addr());
        network["netmask"] = json!(own.address.netmask());
        network["routes"] = own.gateway.filter(|_| own.is_default).map(route).into_iter().collect();
    }
    network
}
