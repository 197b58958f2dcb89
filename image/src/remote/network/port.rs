//! `trilith network port`: the ports of VMs.

use std::net::IpAddr;
use std::num::NonZeroUsize;

use anyhow::{Context as _, Result};
use clap::{ArgGroup, Args, Subcommand};
use trilith_cluster::networks::api::{PortList, PortView};
use trilith_cluster::vms::api::VmView;
use trilith_endpoints as endpoints;
use trilith_types::names::{NetName, VmName};

use super::{joined, name, vm};
use crate::exit::Exit;
use crate::remote::show::{self, Output, print};
use crate::remote::vm::describe::describe;
use crate::remote::vm::settings::switch;

/// Show and change the ports of VMs. A VM has one for each NIC in a network.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List all ports with their addresses.
    List(Output),
    /// Change the security groups or the addresses of a port.
    ///
    /// Groups change at once. For other addresses, the VM must be off.
    Set(Set),
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true))]
#[command(override_usage = "trilith network port set [OPTIONS] <VM>")]
pub(crate) struct Set {
    /// Name of the VM.
    #[arg(value_parser = vm)]
    vm: VmName,
    /// Number of the NIC in the VM, from 1.
    #[arg(long, value_name = "NUMBER", default_value = "1", value_parser = card)]
    card: NonZeroUsize,
    /// Security group; may be repeated. The port leaves all other groups.
    #[arg(long, value_name = "GROUP", value_parser = name, group = "change")]
    security_group: Vec<NetName>,
    /// Leave all groups, so that all connections pass.
    #[arg(long, group = "change", conflicts_with = "security_group")]
    no_security_group: bool,
    /// Whether the load balancers of its groups may choose it. A copy of a VM begins with off.
    #[arg(long, value_name = "on|off", value_parser = switch(), group = "change")]
    balancer: Option<bool>,
    /// Address; may be given once for IPv4 and once for IPv6.
    #[arg(long, group = "change")]
    address: Vec<IpAddr>,
    #[command(flatten)]
    output: Output,
}

/// Runs a command.
pub(super) fn run(command: &Command) -> Result<Exit> {
    match command {
        Command::List(output) => output.reach.with(|api| {
            print(api.get(&endpoints::list_ports())?.ports.as_slice(), output.json, list)
        }),
        Command::Set(options) => set(options),
    }
}

fn set(options: &Set) -> Result<Exit> {
    let Set { vm, card, security_group, no_security_group, balancer, address, output } = options;
    output.reach.with(|api| {
        let present: VmView = api.get(&endpoints::get_vm(&vm))?;
        let mut spec = present.spec.clone();
        let nic = spec
            .nics
            .get_mut(card.get() - 1)
            .with_context(|| format!("{vm} has no card {card}"))?;
        if *no_security_group || !security_group.is_empty() {
            nic.groups = security_group.iter().cloned().collect();
        }
        nic.no_balancer = balancer.map_or(nic.no_balancer, |on| !on);
        if !address.is_empty() {
            nic.addresses.clone_from(address);
        }
        describe(api, &present, &spec, false)?;
        let PortList { mut ports } = api.get(&endpoints::list_ports())?;
        ports.retain(|port| port.vm == *vm && port.card + 1 == card.get());
        print(ports.as_slice(), output.json, list)
    })
}

fn card(text: &str) -> Result<NonZeroUsize, &'static str> {
    text.parse().map_err(|_| "cards count from 1")
}

/// Formats ports as a table.
pub(super) fn list(ports: &[PortView]) -> String {
    let row = |PortView { vm, card, mac, network, addresses, groups, node }: &PortView| {
        [
            vm.to_string(),
            (card + 1).to_string(),
            network.to_string(),
            mac.to_string(),
            joined(addresses),
            joined(groups),
            joined(node),
        ]
    };
    let none = "no ports: `trilith vm create --network NETWORK` makes one";
    show::list(
        ["VM", "card", "network", "MAC", "addresses", "groups", "node"],
        ports.iter().map(row),
        none,
    )
}
