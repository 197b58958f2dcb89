//! `trilith network public`: public addresses, forwarded ports and load balancers.

use std::net::IpAddr;

use anyhow::Result;
use clap::{ArgGroup, Args, Subcommand};
use trilith_cluster::networks::api::{NewPublic, PublicList, PublicView};
use trilith_endpoints as endpoints;
use trilith_types::names::{NetName, VmName};
use trilith_types::networks::{Service, Target, Transport};

use super::{Delete, One, joined, name, vm};
use crate::exit::Exit;
use crate::remote::show::{self, Output, print};

/// Manage public addresses, forwarded ports and load balancers.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Lead an address from `vm_networks.routed` to a VM, or to the VMs of a group.
    ///
    /// With --vm alone, the VM gets the whole address, also for its own
    /// connections. With --port, only this port is forwarded. With --group, the
    /// connections are spread over the members whose port is open.
    Create(Create),
    /// List all public addresses with the VMs that get their connections.
    List(Output),
    /// Delete a public address.
    Delete(Delete),
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("target").required(true))]
#[command(override_usage = "trilith network public create [OPTIONS] <NAME>")]
pub(crate) struct Create {
    /// VM that gets the connections.
    #[arg(long, value_parser = vm, group = "target")]
    vm: Option<VmName>,
    /// Security group whose members get the connections.
    #[arg(long, value_parser = name, group = "target", requires = "port")]
    group: Option<NetName>,
    /// Protocol and port, and the port in the VM if it is another one: tcp:443 or
    /// tcp:2222:22.
    #[arg(long, value_name = "PROTOCOL:PORT[:PORT]", value_parser = service)]
    port: Option<Service>,
    /// The address. Forwarded ports of one tenant can share it [default: the first
    /// free one]
    #[arg(long)]
    address: Option<IpAddr>,
    #[command(flatten)]
    one: One,
}

/// Runs a command.
pub(super) fn run(command: &Command) -> Result<Exit> {
    match command {
        Command::Create(Create { vm, group, port, address, one: One { name, output } }) => {
            let request = NewPublic {
                address: *address,
                service: *port,
                vm: vm.clone(),
                group: group.clone(),
            };
            let full = |public: &PublicView| show::fields(HEAD.into_iter().zip(row(public)));
            output.reach.with(|api| {
                print(
                    &api.call(&endpoints::create_public_address(name), &request)?,
                    output.json,
                    full,
                )
            })
        }
        Command::List(output) => output.reach.with(|api| {
            let PublicList { publics } = api.get(&endpoints::list_public_addresses())?;
            let none = "no public addresses: `trilith network public create` makes one";
            print(&publics, output.json, |all| show::list(HEAD, all.iter().map(row), none))
        }),
        Command::Delete(options) => options.run(
            &endpoints::delete_public_address(&options.one.name),
            "public address",
            "its connections, and others can get its address",
        ),
    }
}

const HEAD: [&str; 5] = ["name", "tenant", "address", "port", "leads to"];

fn row(PublicView { public, vms }: &PublicView) -> [String; 5] {
    let port = public.service.map_or_else(
        || "all".to_owned(),
        |it| format!("{}:{} to {}", it.transport, it.port, it.to),
    );
    let vms = match (&public.target, joined(vms)) {
        (Target::Port(_), vm) if vm.is_empty() => "a card that is gone".to_owned(),
        (Target::Port(_), vm) => vm,
        (Target::Group(group), vms) if vms.is_empty() => format!("group {group}: no healthy VM"),
        (Target::Group(group), vms) => format!("group {group}: {vms}"),
    };
    [public.name.to_string(), public.tenant.to_string(), public.address.to_string(), port, vms]
}

fn service(text: &str) -> Result<Service, &'static str> {
    let form = "write tcp or udp and a port, such as tcp:443, and after it the port in the VM, such as tcp:2222:22";
    let (transport, ports) = match text.split_once(':') {
        Some(("tcp", ports)) => (Transport::Tcp, ports),
        Some(("udp", ports)) => (Transport::Udp, ports),
        _ => return Err(form),
    };
    let (port, to) = ports.split_once(':').unwrap_or((ports, ports));
    Ok(Service { transport, port: port.parse().or(Err(form))?, to: to.parse().or(Err(form))? })
}
