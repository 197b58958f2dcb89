//! `trilith network`: the networks of VMs.

use std::fmt::{Display, Write as _};
use std::net::IpAddr;

use anyhow::Result;
use clap::builder::TypedValueParser;
use clap::{Args, Subcommand};
use ipnet::IpNet;
use trilith_cluster::networks::api::{
    ChangeNetwork, NetworkList, NetworkView, NewNetwork, PortList, Way,
};
use trilith_endpoints::{self as endpoints, Call};
use trilith_types::names::{BadValue, DomainName, NetName, VmName};
use trilith_types::networks::rules::Protocol;
use trilith_types::networks::{Exit as WayOut, Kind, Subnet};
use trilith_types::vms::Nic;
use trilith_types::vms::hardware::Sriov;

use super::api::Api;
use super::show::{self, Output, print};
use crate::exit::{self, Exit};
use crate::terminal::agree;
use crate::words::Words;

mod acl; // the rules at the border of a network
mod group; // security groups
mod port; // the ports of VMs
mod public; // public addresses, forwarded ports and load balancers
mod reserved; // reserved addresses
mod tenant; // tenants

/// Create and inspect networks for VMs, their security groups and public addresses.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a network.
    ///
    /// A managed network needs only a subnet: the nodes connect its VMs by VXLAN,
    /// and each node is their gateway and answers DHCP, DNS and NTP. With --trunk,
    /// the network is a VLAN of your switches.
    Create(Create),
    /// List all networks, and what nodes could not set up.
    List(Output),
    /// Show a network with its ACL, its reserved addresses and its ports.
    Show(One),
    /// Give a managed network another way out, or another DNS domain.
    Set(Set),
    /// Delete a network in which no VM has a NIC.
    Delete(Delete),
    /// Keep an address for one NIC, or for a host outside of the cluster.
    Reserve(reserved::Reserve),
    /// End the reservation of an address.
    Release(reserved::Address),
    #[command(subcommand)]
    Acl(acl::Command),
    #[command(subcommand)]
    Port(port::Command),
    #[command(subcommand)]
    Group(group::Command),
    #[command(subcommand)]
    Public(public::Command),
    #[command(subcommand)]
    Tenant(tenant::Command),
    /// Show the way of a packet, and where it would be dropped.
    ///
    /// The answer follows from the records; no packet is sent.
    Explain(Explain),
}

#[derive(Debug, Args)]
pub(crate) struct One {
    /// Its name.
    #[arg(value_parser = name)]
    name: NetName,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct Delete {
    #[command(flatten)]
    one: One,
    /// Do not ask for a confirmation.
    #[arg(long)]
    yes: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Subnet, such as 10.20.0.0/24; may be given once for IPv4 and once for IPv6.
    /// A bridged network without one gets its addresses from your DHCP server.
    #[arg(long, required_unless_present = "trunk")]
    subnet: Vec<IpNet>,
    /// Gateway in a subnet; may be given for each [default for a managed network:
    /// the first address]
    #[arg(long, value_name = "ADDRESS", requires = "subnet")]
    gateway: Vec<IpAddr>,
    /// Way out of a managed network [default: nat, if the cluster permits it]
    #[arg(long, value_parser = way_out(), conflicts_with = "trunk")]
    exit: Option<WayOut>,
    /// Trunk from `vm_networks.trunks` in the cluster file, for a bridged network.
    #[arg(long, value_parser = name)]
    trunk: Option<NetName>,
    /// VLAN ID on the trunk.
    #[arg(long, value_name = "ID", requires = "trunk")]
    vlan: Option<u16>,
    /// DNS server of a bridged network; may be repeated [default: those of the
    /// cluster file]
    #[arg(long, value_name = "ADDRESS", requires = "trunk")]
    dns: Vec<IpAddr>,
    /// DNS domain of a managed network, beside NAME.internal.
    #[arg(long, value_parser = domain, conflicts_with = "trunk")]
    domain: Option<DomainName>,
    /// Tenant of the network [default: default]
    #[arg(long, value_parser = name)]
    tenant: Option<NetName>,
    #[command(flatten)]
    one: One,
}

#[derive(Debug, Args)]
pub(crate) struct Set {
    /// The new way out.
    #[arg(long, value_parser = way_out(), required_unless_present = "domain")]
    exit: Option<WayOut>,
    /// The new DNS domain; NAME.internal removes the present one.
    #[arg(long, value_parser = domain)]
    domain: Option<DomainName>,
    #[command(flatten)]
    one: One,
}

#[derive(Debug, Args)]
pub(crate) struct Explain {
    /// VM that opens the connection, or an address outside of the cluster.
    #[arg(value_parser = end)]
    from: String,
    /// VM or address to which it connects.
    #[arg(value_parser = end)]
    to: String,
    /// Protocol and port, such as tcp:443.
    #[arg(default_value = "icmp", value_parser = |text: &str| Protocol::try_from(text))]
    protocol: Protocol,
    #[command(flatten)]
    output: Output,
}

/// Runs a command.
pub(crate) fn run(command: &Command) -> Result<Exit> {
    match command {
        Command::Create(options) => create(options),
        Command::List(output) => output
            .reach
            .with(|api| print(&api.get(&endpoints::list_networks())?, output.json, list)),
        Command::Show(One { name, output }) => output.reach.with(|api| {
            let PortList { mut ports } = api.get(&endpoints::list_ports())?;
            ports.retain(|port| port.network == *name);
            print(&api.get(&endpoints::get_network(name))?, output.json, |it| {
                format!("{}\n{}", full(it), port::list(&ports))
            })
        }),
        Command::Set(Set { exit, domain, one: One { name, output } }) => output.reach.with(|api| {
            let change =
                ChangeNetwork { exit: *exit, domain: domain.clone(), reserved: None, acl: None };
            print(&api.call(&endpoints::change_network(name), &change)?, output.json, full)
        }),
        Command::Delete(options) => options.run(
            &endpoints::delete_network(&options.one.name),
            "network",
            "its ACL and its reservations",
        ),
        Command::Reserve(options) => reserved::reserve(options),
        Command::Release(address) => reserved::release(address),
        Command::Acl(command) => acl::run(command),
        Command::Port(command) => port::run(command),
        Command::Group(command) => group::run(command),
        Command::Public(command) => public::run(command),
        Command::Tenant(command) => tenant::run(command),
        Command::Explain(Explain { from, to, protocol, output }) => output.reach.with(|api| {
            print(
                &api.get(
                    &endpoints::explain_network_way()
                        .query("from", from)
                        .query("to", to)
                        .query("protocol", protocol),
                )?,
                output.json,
                way,
            )
        }),
    }
}

fn create(options: &Create) -> Result<Exit> {
    let Create {
        subnet: _,
        gateway,
        exit,
        trunk,
        vlan,
        dns,
        domain,
        tenant,
        one: One { name, output },
    } = options;
    let subnet = |net: &IpNet| Subnet {
        net: *net,
        gateway: gateway.iter().copied().find(|it| net.contains(it)),
    };
    let subnets: Vec<Subnet> = options.subnet.iter().map(subnet).collect();
    if let Some(other) =
        gateway.iter().find(|it| subnets.iter().all(|subnet| subnet.gateway != Some(**it)))
    {
        return Ok(exit::usage(&format!(
            "the gateway {other} is in no subnet, or is the second one in it"
        )));
    }
    let request = NewNetwork {
        tenant: tenant.clone(),
        subnets,
        exit: *exit,
        trunk: trunk.clone(),
        vlan: *vlan,
        dns: dns.clone(),
        domain: domain.clone(),
        file: None,
    };
    output.reach.with(|api| {
        print(&api.call(&endpoints::create_network(name), &request)?, output.json, full)
    })
}

impl Delete {
    /// Asks, unless the API would refuse the deletion, and deletes the record.
    fn run(&self, deletion: &Call<(), ()>, kind: &str, parts: &str) -> Result<Exit> {
        let One { name, output } = &self.one;
        output.reach.with(|api| {
            if !self.yes {
                api.run(&deletion.clone().plan())?;
            }
            agree(self.yes, &format!("The {kind} {name} will be deleted, with {parts}."))?;
            delete(api, deletion, &self.one)
        })
    }
}

/// Deletes a record, and prints its name.
fn delete(api: &mut Api, deletion: &Call<(), ()>, One { name, output }: &One) -> Result<Exit> {
    api.run(deletion)?;
    print(name, output.json, |name| format!("{name} is deleted\n"))
}

fn joined<T: Display>(items: impl IntoIterator<Item = T>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(", ")
}

fn kind(kind: &Kind) -> String {
    match kind {
        Kind::Managed { vni, exit } => format!("managed, VNI {vni}, exit {exit}"),
        Kind::Bridged { trunk, vlan: Some(vlan) } => format!("bridged, VLAN {vlan} on {trunk}"),
        Kind::Bridged { trunk, vlan: None } => format!("bridged, untagged on {trunk}"),
    }
}

fn list(NetworkList { networks, problems, .. }: &NetworkList) -> String {
    let row = |NetworkView { network, ports, mtu: _ }: &NetworkView| {
        let subnets = joined(network.subnets.iter().map(|subnet| subnet.net));
        [
            network.name.to_string(),
            network.tenant.to_string(),
            kind(&network.kind),
            subnets,
            ports.to_string(),
        ]
    };
    let none = "no networks: `trilith network create` makes one";
    let table =
        show::list(["name", "tenant", "kind", "subnets", "ports"], networks.iter().map(row), none);
    problems
        .iter()
        .fold(table, |text, problem| text + &problem.replace(char::is_control, " ") + "\n")
}

fn full(NetworkView { network, mtu, ports: _ }: &NetworkView) -> String {
    let gone = "`vm_networks` in the cluster file no longer provides this network";
    show::fields([
        ("name", network.name.to_string()),
        ("tenant", network.tenant.to_string()),
        ("kind", kind(&network.kind)),
        ("subnets", joined(network.subnets.iter().map(|subnet| subnet.net))),
        ("gateways", joined(network.subnets.iter().filter_map(|subnet| subnet.gateway))),
        ("DNS servers", joined(&network.dns)),
        ("domain", joined(&network.domain)),
        ("reserved", joined(network.reserved.iter().map(reserved::text))),
        mtu.map_or_else(|| ("problem", gone.to_owned()), |mtu| ("MTU", mtu.to_string())),
    ]) + &acl::text(&network.acl)
}

fn way(Way { steps, mtu, dropped }: &Way) -> String {
    let mut text = String::new();
    for (number, step) in steps.iter().enumerate() {
        let _ = writeln!(text, "{}. {step}", number + 1);
    }
    let end = match (dropped, mtu) {
        (Some(reason), _) => format!("dropped: {reason}"),
        (None, Some(mtu)) => format!("passes, with packets of up to {mtu} bytes"),
        (None, None) => "passes".to_owned(),
    };
    text + &end + "\n"
}

/// Parses the name of a network, a tenant, a group or a public address on the command line.
pub(super) fn name(text: &str) -> Result<NetName, BadValue> {
    NetName::try_from(text.to_owned())
}

/// Parses a network card on the command line: its network, and after `=` its addresses.
pub(super) fn card(text: &str) -> Result<Nic, String> {
    let (network, addresses) = text.split_once('=').unwrap_or((text, ""));
    let addresses = addresses
        .split_terminator(',')
        .map(|it| it.parse().map_err(|_| format!("{it:?} is no IP address")));
    let (network, sriov) = match network.split_once(':') {
        None => (network, None),
        Some((network, "macvtap")) => (network, Some(Sriov::Macvtap)),
        Some((network, "hostdev")) => (network, Some(Sriov::Hostdev)),
        Some((_, other)) => {
            return Err(format!("write macvtap or hostdev after `:`, not {other:?}"));
        }
    };
    let network = name(network).map_err(|error| error.to_string())?;
    Ok(Nic { addresses: addresses.collect::<Result<_, _>>()?, sriov, ..Nic::new(network) })
}

fn domain(text: &str) -> Result<DomainName, BadValue> {
    text.to_owned().try_into()
}

fn vm(text: &str) -> Result<VmName, BadValue> {
    VmName::try_from(text.to_owned())
}

/// Parses one end of a connection: an address, or the name of a VM.
fn end(text: &str) -> Result<String, BadValue> {
    text.parse::<IpAddr>()
        .map(|address| address.to_string())
        .or_else(|_| vm(text).map(String::from))
}

fn way_out() -> impl TypedValueParser<Value = WayOut> {
    Words::new(["nat", "routed", "none"]).map(|word| match word.as_str() {
        "nat" => WayOut::Nat,
        "routed" => WayOut::Routed,
        _ => WayOut::None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_card_has_a_network_and_optional_addresses() {
        assert_eq!(card("front"), Ok(Nic::new("front")));
        assert_eq!(joined(card("front=10.0.0.5,fd00::5").unwrap().addresses), "10.0.0.5, fd00::5");
        assert_eq!(card("front=10.0.0.5/24").unwrap_err(), "\"10.0.0.5/24\" is no IP address");
        assert_eq!(card("fast:hostdev").unwrap().sriov, Some(Sriov::Hostdev));
        assert!(card("fast:vf").unwrap_err().starts_with("write macvtap or hostdev"));
        assert!(card("Front").unwrap_err().ends_with("write front"));
    }
}
