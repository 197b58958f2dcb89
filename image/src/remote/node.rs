//! `trilith node`: inspects a node through its agent, and drains it.

pub(crate) mod agent; // the connection to a node's agent
mod cpu; // accepts an older CPU
mod disk; // replaces a disk
mod drain; // moves all VMs off a node
mod power; // restarts a node, or switches it off
mod rebuild; // rebuilds the monitor's store from the OSDs
mod retire; // moves VMs and data off a node
mod support; // creates the support bundle

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result};
use clap::{Args, Subcommand};
use trilith_cluster::shutdown::Action;
use trilith_config::cluster_file::DiskSelector;
use trilith_config::operators;
use trilith_config::secrets::Secret;
use trilith_lifecycle::disks::rule::DiskRule as _;
use trilith_node::diagnosis::disks::{self, Disk, TriedRule};
use trilith_node::diagnosis::hardware::{self, Component};
use trilith_node::diagnosis::journal::Line;
use trilith_node::diagnosis::net::Net;
use trilith_node::diagnosis::{DISKS, LOGS, NET, PARTS, STATUS};
use trilith_types::names::{ClusterName, NodeName};
use trilith_types::status::{NodeStatus, text};

use super::api::Api;
use super::login::store;
use crate::cluster::{Access, Cluster, config, file, nodes, operator};
use crate::exit::{self, Exit};
use agent::Agent;

/// Inspect, restart or retire a node, replace a disk, or move its VMs away.
///
/// The command uses the certificate of `trilith cluster operator`, or the
/// read-only one in the secrets file. `drain`, `undrain` and `accept-cpu` use
/// the API of any node and need a certificate for changes. All others connect to
/// the agent of the node over the upstream network. Of these, only `disk`,
/// `rebuild`, `retire`, `reboot` and `poweroff` change something, and need an
/// admin certificate.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// ID or name of the node.
    node: String,
    /// Cluster file [default: cluster.yaml]
    #[arg(long, value_name = "FILE", global = true)]
    cluster: Option<PathBuf>,
    /// For `drain`, `undrain` and `accept-cpu`: use this stored login.
    #[arg(long, value_name = "NAME", global = true, value_parser = store::name)]
    login: Option<ClusterName>,
    /// File with the operator certificate and its key [default: operator.pem
    /// beside the cluster file, else the certificate in the secrets file]
    #[arg(long, value_name = "FILE", global = true)]
    operator: Option<PathBuf>,
    /// IP address of the node, if it differs from the one in the cluster file.
    #[arg(long, value_name = "IP", global = true)]
    address: Option<IpAddr>,
    #[command(flatten)]
    access: Access,
    #[command(subcommand)]
    question: Question,
}

#[derive(Debug, Subcommand)]
enum Question {
    /// Show the state of every subject, since when it lasts, and the reason.
    Status {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show the journal.
    Logs(LogsOptions),
    /// Show links, addresses, routes and BGP sessions.
    Net {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show disks, their names, their content and their health.
    Disks(DisksOptions),
    /// Show the health of memory, disks, power supplies, fans and sensors.
    Hardware {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Replace a disk of Ceph, or find its bay.
    #[command(subcommand)]
    Disk(disk::Action),
    Rebuild(rebuild::Options),
    /// Collect everything that helps to find a fault in one file, without secrets.
    SupportBundle {
        /// File to write [default: NODE-TIME.tar.zst in the current folder]
        #[arg(long, value_name = "PATH")]
        output: Option<PathBuf>,
        /// Do not ask before a file is replaced.
        #[arg(long)]
        yes: bool,
    },
    Drain(drain::Options),
    /// End the drain: the node can have VMs again.
    ///
    /// VMs that have moved away stay where they are.
    Undrain,
    Retire(retire::Options),
    AcceptCpu(cpu::Options),
    /// Move or shut down the VMs of the node, and restart it.
    ///
    /// VMs that cannot move start again on another node, or when this one is
    /// back. The command refuses if the cluster would lose a quorum or access
    /// to data.
    Reboot(power::Options),
    /// Like `reboot`, but the server stays off.
    Poweroff(power::Options),
}

#[derive(Debug, Args)]
struct DisksOptions {
    /// Print JSON.
    #[arg(long)]
    json: bool,
    /// Try a disk rule such as `'{kind: ssd, min_size: 400GB}'`: show which
    /// disks match it, and why the others do not.
    #[arg(long, value_name = "RULE", value_parser = DiskSelector::parse)]
    rule: Option<DiskSelector>,
}

#[derive(Debug, Args)]
struct LogsOptions {
    /// Show only messages of this systemd unit.
    #[arg(long, short, value_name = "UNIT")]
    unit: Option<String>,
    /// Number of messages, counted from the newest.
    #[arg(long, short = 'n', value_name = "NUMBER", default_value_t = 100)]
    lines: u32,
    /// Keep printing new messages until control-C.
    #[arg(long, short)]
    follow: bool,
    /// Show only this priority and higher ones: 0 (emergency) to 7 (debug).
    #[arg(long, short, value_name = "LEVEL", value_parser = clap::value_parser!(u8).range(0..=7))]
    priority: Option<u8>,
    /// Show only one boot: 0 is the current one, -1 the one before.
    #[arg(long, short, value_name = "NUMBER", allow_negative_numbers = true)]
    boot: Option<i32>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Runs the command.
pub(crate) fn run(options: &Options) -> Result<Exit> {
    let Options { node, cluster, login, operator, address, access, question } = options;
    if !question.uses_api() {
        if login.is_some() {
            return Ok(exit::usage("leave out --login: this command needs the cluster file"));
        }
        return with_file(options);
    }
    let means_file =
        cluster.is_some() || operator.is_some() || address.is_some() || access.is_given();
    let Some(login) = store::select(login.as_ref(), means_file)? else { return with_file(options) };
    let mut api = Api::logged_in(&login)?;
    match api.node(node)? {
        Ok(name) => question.ask_api(&mut api, &name),
        Err(reason) => Ok(exit::usage(&reason)),
    }
}

impl Question {
    fn uses_api(&self) -> bool {
        matches!(self, Self::Drain(_) | Self::Undrain | Self::AcceptCpu(_))
    }

    fn ask_api(&self, api: &mut Api, node: &NodeName) -> Result<Exit> {
        match self {
            Self::Drain(options) => drain::drain(api, node, options),
            Self::AcceptCpu(options) => cpu::accept(api, node, options),
            _ => drain::undrain(api, node),
        }
    }
}

fn with_file(options: &Options) -> Result<Exit> {
    let Options { node, cluster, login: _, operator, address, access, question } = options;
    let file = cluster.as_deref().unwrap_or(Path::new(file::NAME));
    let cluster = match Cluster::read(file)? {
        Ok(cluster) => cluster,
        Err(exit) => return Ok(exit),
    };
    let found = match nodes::find(&cluster.config, file, node) {
        Ok(found) => found,
        Err(reason) => return Ok(exit::usage(&reason)),
    };
    let operator = credential(file, operator.as_deref(), (&cluster, access))?;
    if question.uses_api() {
        if address.is_some() {
            return Ok(exit::usage("leave out --address: this command uses the API of any node"));
        }
        if options.cluster.is_none() {
            store::note_override(&cluster.config.name);
        }
        let name = found.name.clone();
        let mut api = Api::new(cluster, operator)?;
        return question.ask_api(&mut api, &name);
    }
    let host = format!("{}.{}", found.name, cluster.config.domain);
    let addresses = address.map_or_else(|| operators::addresses(found), |one| vec![one]);
    let connect = || {
        Agent::connect(&host, &addresses, &operator)
            .with_context(|| format!("cannot connect to node {}", found.name))
    };
    let name = found.name.as_str();
    match question {
        Question::SupportBundle { output, yes } => {
            output.iter().try_for_each(|path| crate::output::may_replace(path, *yes))?;
            let path = support::write(&mut connect()?, &cluster, name, output.as_deref())?;
            eprintln!("wrote {}", path.display());
        }
        Question::Disk(action) => disk::run(&mut connect()?, connect, name, action)?,
        Question::Retire(options) => {
            let mut api = Api::new(cluster.clone(), operator.clone())?;
            return retire::run(&mut api, connect, &found.name, options);
        }
        Question::Rebuild(options) => rebuild::run(&mut connect()?, name, options)?,
        Question::Reboot(options) => power::run(connect, name, Action::Reboot, options)?,
        Question::Poweroff(options) => power::run(connect, name, Action::Poweroff, options)?,
        _ => show(&mut connect()?, question)?,
    }
    Ok(Exit::Ok)
}

/// Returns the operator certificate with its key and authority: from the given file, else from operator.pem beside the
/// cluster file, else from the secrets file.
pub(crate) fn credential(
    file: &Path,
    told: Option<&Path>,
    (cluster, access): (&Cluster, &Access),
) -> Result<Secret> {
    let beside = file.with_file_name(operator::FILE);
    let path = match told {
        Some(path) => path,
        None if beside.exists() => &beside,
        None => return cluster.operator(access),
    };
    let text = std::fs::read_to_string(path);
    Ok(Secret::from(text.with_context(|| format!("cannot read {}", path.display()))?))
}

fn show(agent: &mut Agent, question: &Question) -> Result<()> {
    match question {
        Question::Status { json } => {
            let status: NodeStatus = serde_json::from_slice(&agent.get(STATUS)?)?;
            let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
            print(*json, &status, |status| {
                text::full(status, now).lines().map(Into::into).collect()
            })
        }
        Question::Net { json } => {
            let net: Net = serde_json::from_slice(&agent.get(NET)?)?;
            print(*json, &net, Net::lines)
        }
        Question::Disks(DisksOptions { json, rule }) => {
            let disks: Vec<Disk> = serde_json::from_slice(&agent.get(DISKS)?)?;
            match rule {
                Some(rule) => print(*json, &disks::try_rule(rule, &disks), TriedRule::lines),
                None => print(*json, &disks, |disks| disks::lines(disks)),
            }
        }
        Question::Hardware { json } => {
            let answer = agent.get(&format!("{PARTS}/{}", hardware::PART));
            let answer = answer.context("cannot read the report, which earlier releases lack")?;
            let all: Vec<Component> = serde_json::from_slice(&answer).ok().context(
                "the node's monitor has not measured the hardware: try again in a moment",
            )?;
            print(*json, &all, |all| hardware::lines(all))
        }
        Question::Logs(options) => logs(agent, options),
        Question::SupportBundle { .. }
        | Question::Disk(_)
        | Question::Drain(_)
        | Question::Rebuild(_)
        | Question::Retire(_)
        | Question::Reboot(_)
        | Question::Poweroff(_)
        | Question::AcceptCpu(_)
        | Question::Undrain => Ok(()),
    }
}

fn print<T: serde::Serialize>(json: bool, it: &T, lines: impl Fn(&T) -> Vec<String>) -> Result<()> {
    let text = if json { serde_json::to_string_pretty(it)? } else { lines(it).join("\n") };
    config::print(&format!("{text}\n"))
}

fn logs(agent: &mut Agent, options: &LogsOptions) -> Result<()> {
    let LogsOptions { unit, lines, follow, priority, boot, json } = options;
    let parts = [
        Some(format!("lines={lines}&follow={follow}")),
        unit.as_ref().map(|unit| format!("unit={}", escaped(unit))),
        priority.map(|priority| format!("priority={priority}")),
        boot.map(|boot| format!("boot={boot}")),
    ];
    let query = parts.into_iter().flatten().collect::<Vec<_>>().join("&");
    agent.lines(&format!("{LOGS}?{query}"), |text| {
        let line: Line = serde_json::from_str(text)?;
        let shown = if *json { text.to_owned() } else { line.to_string() };
        config::print(&format!("{shown}\n"))
    })
}

/// Escapes everything except letters and digits for a query (RFC 3986, 2.1).
fn escaped(text: &str) -> String {
    let byte = |byte: u8| match byte {
        b if b.is_ascii_alphanumeric() => char::from(b).to_string(),
        b => format!("%{b:02X}"),
    };
    text.bytes().map(byte).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unit_names_are_escaped_in_a_query() {
        assert_eq!(escaped("ceph-osd@1.service"), "ceph%2Dosd%401%2Eservice");
        assert_eq!(escaped("a&b=ö"), "a%26b%3D%C3%B6");
    }
}
