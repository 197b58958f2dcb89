//! `trilith cluster availability`, `primary`, `hold`, `confirm-off` and `shutdown`.

use std::collections::BTreeMap;

use anyhow::Result;
use clap::{Args, Subcommand};
use trilith_cluster::fencing::{Availability, Fence, NewHold};
use trilith_cluster::shutdown::site::Progress;
use trilith_cluster::shutdown::ups::Reading;
use trilith_endpoints as endpoints;
use trilith_types::names::{NodeName, Period};

use super::api::{Api, time};
use super::show::{self, Output};
use super::token::period;
use crate::exit::{self, Exit};

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show the primary, the UPS, failed nodes, and those that cannot be fenced.
    Availability(Output),
    Primary(Primary),
    Hold(HoldOptions),
    ConfirmOff(ConfirmOff),
    Shutdown(super::shutdown::Options),
}

/// Show the coordinator that holds the floating addresses, or choose another.
///
/// The addresses are silent for some milliseconds, and connections to them end.
#[derive(Debug, Args)]
pub(crate) struct Primary {
    /// ID or name of the new primary.
    #[arg(value_name = "NODE")]
    node: Option<String>,
    #[command(flatten)]
    output: Output,
}

/// Fence no node and start no VM elsewhere for some time.
///
/// Use this for work on switches or cables. The VMs of a node that is cut off are
/// still paused, and continue when it is back. The hold ends by itself.
#[derive(Debug, Args)]
pub(crate) struct HoldOptions {
    /// Length of the hold, such as 2h, and at most 7d.
    #[arg(long = "for", value_name = "TIME", value_parser = period, required_unless_present = "end")]
    length: Option<Period>,
    /// End the hold now.
    #[arg(long, conflicts_with = "length")]
    end: bool,
    #[command(flatten)]
    output: Output,
}

/// Confirm that a node is off, if the cluster cannot tell.
///
/// The node is fenced, and its VMs start on other nodes, also those with PCI
/// devices. Pull its plug first: if the node still runs, its VMs may be on the
/// network twice.
#[derive(Debug, Args)]
pub(crate) struct ConfirmOff {
    /// Name of the node.
    #[arg(value_name = "NAME", value_parser = |name: &str| NodeName::try_from(name.to_owned()))]
    node: NodeName,
    #[command(flatten)]
    output: Output,
}

/// Runs a command.
pub(crate) fn run(command: &Command) -> Result<Exit> {
    match command {
        Command::Availability(output) => output.reach.with(|api| state(api, output)),
        Command::Primary(options) => options.output.reach.with(|api| primary(api, options)),
        Command::ConfirmOff(ConfirmOff { node, output }) => output.reach.with(|api| {
            show::print(&api.call(&endpoints::confirm_off(&node), &())?, output.json, text)
        }),
        Command::Shutdown(options) => super::shutdown::run(options),
        Command::Hold(HoldOptions { length, output, end: _ }) => output.reach.with(|api| {
            match length.map(|length| NewHold { seconds: length.as_duration().as_secs() }) {
                Some(hold) => api.call(&endpoints::hold(), &hold).map(drop)?,
                None => api.run(&endpoints::end_hold())?,
            }
            state(api, output)
        }),
    }
}

fn state(api: &mut Api, output: &Output) -> Result<Exit> {
    show::print(&api.get(&endpoints::get_availability())?, output.json, text)
}

fn primary(api: &mut Api, Primary { node, output }: &Primary) -> Result<Exit> {
    let name = node.as_ref().map(|node| api.node(node)).transpose()?;
    let state: Availability = match name.transpose() {
        Ok(Some(name)) => api.call(&endpoints::make_primary(&name), &())?,
        Ok(None) => api.get(&endpoints::get_availability())?,
        Err(reason) => return Ok(exit::usage(&reason)),
    };
    show::print(&state, output.json, |state| format!("{}\n", holder(state)))
}

fn holder(state: &Availability) -> &str {
    state.primary.as_ref().map_or("none", NodeName::as_str)
}

fn text(state: &Availability) -> String {
    let Availability {
        hold,
        shutdown,
        ups,
        silent,
        fences,
        unprotected,
        bmcs,
        ill,
        primary: _,
        fencing_off: _,
    } = state;
    let names =
        |names: &[NodeName]| names.iter().map(NodeName::as_str).collect::<Vec<_>>().join(", ");
    let hold = hold.as_ref().map(|it| format!("until {}, by {}", time(it.until), it.creator));
    let fences: Vec<_> =
        fences.iter().map(|(name, it)| format!("{name} {}", progress(it))).collect();
    let recovery = match unprotected.as_slice() {
        [] => "every node can be fenced".to_owned(),
        others => format!(
            "{} cannot be fenced\nthis needs three coordinators, and a release with fencing on them and on the node",
            names(others)
        ),
    };
    show::fields([
        ("primary", holder(state).to_owned()),
        ("recovery", state.without_fencing().unwrap_or(recovery)),
        ("ill", reasons(ill)),
        ("power", reasons(bmcs)),
        ("hold", hold.unwrap_or_default()),
        ("UPS", ups.as_ref().map_or_default(supply)),
        ("shutdown", shutdown.as_ref().map_or_default(Progress::text)),
        ("silent", names(silent)),
        ("fenced", fences.join("\n")),
    ])
}

fn supply(ups: &Reading) -> String {
    let nodes = if ups.can_cycle {
        ""
    } else {
        "\nit takes no `ups.command`, so a power failure leaves the nodes on"
    };
    let flaws = ups.flaws.iter().map(|it| format!("\n{}", it.text())).collect::<Vec<_>>();
    format!("{}{}{nodes}", ups.text(), flaws.concat())
}

fn reasons(nodes: &BTreeMap<NodeName, String>) -> String {
    nodes.iter().map(|(name, why)| format!("{name}: {why}")).collect::<Vec<_>>().join("\n")
}

fn progress(fence: &Fence) -> String {
    let step = match (fence.network, fence.storage) {
        (None, _) => "waits for the end of its lease",
        (Some(_), None) => "waits for Ceph's monitors",
        (Some(_), Some(_)) if fence.restart => {
            "is off, and waits for its BMC or PDU to switch it on"
        }
        (Some(_), Some(_)) if fence.power.is_some() => {
            "was off, and is released after its next boot"
        }
        (Some(_), Some(_)) if fence.ended.is_some() => {
            "has ended its VMs by its watchdog, and is released after its next boot"
        }
        (Some(_), Some(_)) => "is released after its next boot",
    };
    format!("since {}, {step}", time(fence.since))
}
