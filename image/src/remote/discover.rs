//! `trilith discover`: finds servers that are not part of the cluster yet, and proposes a cluster
//! file with them.

mod computer; // the network settings of this computer
mod network; // the network of a new cluster
mod probe; // the addresses that are in use
mod questions; // backups and alerts
pub(super) mod search; // asks on the links of this computer

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use trilith_config::cluster_file::{self, Config};
use trilith_config::secrets::needs::all_named;
use trilith_node::room::{Hardware, for_vms};
use trilith_protocol::discover::{
    Found, PORT, Proposal, is_template, lan, leftovers, propose, table,
};
use trilith_types::names::NodeId;

use self::network::Nodes;
use self::questions::Asking;
use super::node::credential;
use crate::cluster::{Access, Cluster, ClusterFile, config, file};
use crate::exec::quoted;
use crate::exit::{self, Exit};
use crate::output::{may_replace, write_public};
use crate::terminal::agree;

/// Ending of the proposed cluster file.
const PROPOSED: &str = "proposed.yaml";
/// The next step for a file with the network of the template.
const OWN_NETWORK: &str = "replace the example network 192.0.2.0/24 before you install the servers";

/// Find new servers, and propose a cluster file with a node for each.
///
/// Boot the servers from the USB stick or ISO file of `trilith usb --discover`,
/// and run this command on a computer in the same network. It shows what is left
/// for VMs, and the disks and NICs of each server. The proposed file is the
/// present one with a node for each new server. Then `trilith apply` installs the
/// servers.
///
/// A new cluster also gets the network of this computer, with addresses that
/// nobody answers on, and the command asks for backups and alerts. Without a
/// terminal, only options answer. Values that you have edited stay.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    cluster: ClusterFile,
    /// Network interfaces to ask on [default: all that are up]
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    interface: Vec<String>,
    /// Print JSON with the hardware of each server, and write no file.
    #[arg(long, conflicts_with = "output")]
    json: bool,
    /// File for the proposed cluster file; it may be the present one [default:
    /// cluster.proposed.yaml beside cluster.yaml]
    #[arg(long, value_name = "PATH")]
    output: Option<PathBuf>,
    /// Ask nothing: replace an earlier proposal, and accept fewer servers than the
    /// example has.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    network: network::Given,
    #[command(flatten)]
    answers: questions::Answers,
    /// File with the operator certificate and its key [default: operator.pem
    /// beside the cluster file, else the certificate in the secrets file]
    #[arg(long, value_name = "FILE")]
    operator: Option<PathBuf>,
    #[command(flatten)]
    access: Access,
}

/// Runs the command.
pub(crate) fn run(options: &Options) -> Result<Exit> {
    let file = options.cluster.path();
    let cluster = match Cluster::read(file)? {
        Ok(cluster) => cluster,
        Err(exit) => return Ok(exit),
    };
    let operator = credential(file, options.operator.as_deref(), (&cluster, &options.access))?;
    let found = search::search(&options.interface, &operator)?;
    if options.json {
        config::print(&format!("{}\n", serde_json::to_string_pretty(&found)?))?;
        return Ok(Exit::Ok);
    }
    let Some(first) = found.first() else {
        exit::note(&format!(
            "no server answers: boot the servers from the medium of `trilith usb --discover`, in a \
             network of this computer, whose firewall must permit answers from UDP port {PORT}"
        ));
        return Ok(Exit::Failed);
    };
    let proposal = propose(&cluster.text, &cluster.config, &found)
        .with_context(|| format!("cannot add nodes to {}", file.display()))?;
    let with_nodes = cluster_file::load(&proposal.text).ok();
    show(&found, &proposal, with_nodes.as_ref())?;
    if proposal.missing > 0 {
        let (all, missing) = (cluster.config.nodes.len(), proposal.missing);
        let loss = format!(
            "No server answers for {missing} of the {all} nodes in {}. The proposal is for a smaller \
             cluster, which may keep fewer copies of the data.",
            file.display()
        );
        agree(options.yes, &loss)?;
    }

    let text = complete(options, &cluster, &proposal, with_nodes.as_ref(), &first.interface)?;
    if text == cluster.text {
        let next =
            if lan::is_example(&text) { OWN_NETWORK } else { "`trilith apply` installs them" };
        eprintln!("{} has all of them: {next}", file.display());
        return Ok(Exit::Ok);
    }
    let output = options.output.clone().unwrap_or_else(|| file.with_extension(PROPOSED));
    let checked = cluster_file::load(&text);
    if let Err(problems) = &checked {
        config::complain(&output, &text, problems)?;
        // Errors in the nodes need an editor, but those from options and answers need another run.
        if with_nodes.is_some() {
            exit::note("nothing is written: run the command again with other values");
            return Ok(Exit::BadConfig);
        }
    }
    write(&output, &text, &cluster, options.yes)?;
    eprintln!("wrote {}: a cluster file with {} new nodes", output.display(), proposal.added);
    next_steps(&cluster, &output, &text, checked.ok().as_ref());
    Ok(Exit::Ok)
}

/// Prints what is left for VMs, the servers, and the data on their disks. `proposed` is `None` if the
/// proposal has errors.
fn show(found: &[Found], proposal: &Proposal, proposed: Option<&Config>) -> Result<()> {
    if let Some(proposed) = proposed {
        let of = |Found { server, .. }: &Found| {
            let id = server.nodes(proposed).first()?.id;
            Some((id, Hardware::of(server.memory, server.cpus, &server.disks)))
        };
        let hardware: BTreeMap<NodeId, Hardware> = found.iter().filter_map(of).collect();
        config::print(&format!("{}\n", for_vms(proposed, &hardware)))?;
    }
    let mut lines = table(found, &proposal.names);
    lines.extend(leftovers::found(found, &proposal.names));
    config::print(&(lines.join("\n") + "\n"))
}

/// Adds the network, the backups and the alerts to a proposal. `interface` leads to the servers.
fn complete(
    options: &Options,
    cluster: &Cluster,
    proposal: &Proposal,
    proposed: Option<&Config>,
    interface: &str,
) -> Result<String> {
    let are_first = is_template(&cluster.config);
    let known = proposed.unwrap_or(&cluster.config);
    let last_id = known.nodes.keys().next_back().map_or(0, |id| u16::from(*id));
    let nodes = Nodes { interface, last_id, are_first };
    let text = options.network.complete(proposal.text.clone(), nodes)?;
    let coordinator = known.full_coordinators().next().context("the cluster has no coordinator")?;
    let asking = Asking::on_terminal(are_first && !options.yes);
    options.answers.complete(text, coordinator.id, asking)
}

/// Reports an option that would replace a value of the cluster file, if it is given.
fn note_kept(option: &str, is_given: bool) {
    if is_given {
        exit::note(&format!("{option} has no effect: the cluster file keeps its own value"));
    }
}

/// Writes the proposal. It contains the cluster file as it was read, but neither later edits of that
/// file nor those of an earlier proposal.
fn write(output: &Path, text: &str, cluster: &Cluster, yes: bool) -> Result<()> {
    let present = output.is_file().then(|| config::read(output).ok()).flatten();
    if present.is_some_and(|present| present != cluster.text && present != text) {
        ensure!(
            output.canonicalize().ok() != cluster.file.canonicalize().ok(),
            "{} has been changed meanwhile, so nothing is written: run the command again",
            output.display()
        );
        may_replace(output, yes)?;
    }
    write_public(output, text.as_bytes())
        .with_context(|| format!("cannot write {}", output.display()))
}

/// Prints the commands that lead to installed servers. `proposed` is `None` if the file has errors.
fn next_steps(cluster: &Cluster, output: &Path, text: &str, proposed: Option<&Config>) {
    let (path, option) = (cluster.file.as_path(), file::typed(&cluster.file));
    let before = if proposed.is_some() { "" } else { "correct its errors, then " };
    let is_example = lan::is_example(text);
    eprintln!("{before}{}", if is_example { OWN_NETWORK } else { "install the servers:" });
    if output != path {
        eprintln!("  mv {} {}", quoted(output.as_os_str()), quoted(path.as_os_str()));
    }
    for name in proposed.map_or_default(all_named).difference(&all_named(&cluster.config)) {
        eprintln!("  trilith cluster secrets set{option} {name}");
    }
    if !is_example {
        eprintln!("  trilith apply{option}");
    }
}
