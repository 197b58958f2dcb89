//! `trilith discover`: finds servers that are not part of the cluster yet, and proposes a cluster
//! file with them.

pub(super) mod search; // asks on the links of this computer

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::Args;
use trilith_protocol::discover::{PORT, leftovers, propose, table};

use super::node::credential;
use crate::cluster::{Access, Cluster, ClusterFile, config, file};
use crate::exec::quoted;
use crate::exit::{self, Exit};
use crate::output::{may_replace, write_public};

/// Ending of the proposed cluster file.
const PROPOSED: &str = "proposed.yaml";

/// Find new servers, and propose a cluster file with a node for each.
///
/// Boot the servers from the USB stick or ISO file of `trilith usb --discover`,
/// and run this command on a computer in the same network. It shows the disks and
/// NICs of each server. The proposed file is the present one with a node for each
/// new server: check it, and change names and networks. Then `trilith apply`
/// installs the servers.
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
    /// Do not ask before an earlier proposal is replaced.
    #[arg(long)]
    yes: bool,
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
    if found.is_empty() {
        exit::note(&format!(
            "no server answers: boot the servers from the medium of `trilith usb --discover`, in a \
             network of this computer, whose firewall must permit answers from UDP port {PORT}"
        ));
        return Ok(Exit::Failed);
    }
    let proposal = propose(&cluster.text, &cluster.config, &found).with_context(|| {
        format!(
            "cannot add nodes to {}: it needs a line `nodes:` and a list below it",
            file.display()
        )
    })?;
    let mut lines = table(&found, &proposal.names);
    lines.extend(leftovers::found(&found, &proposal.names));
    config::print(&(lines.join("\n") + "\n"))?;
    if proposal.added == 0 {
        eprintln!("{} has all of them: `trilith apply` installs them", file.display());
        return Ok(Exit::Ok);
    }
    let output = options.output.clone().unwrap_or_else(|| file.with_extension(PROPOSED));
    // The proposal contains the whole cluster file, but not the edits of an earlier proposal.
    if std::fs::read_to_string(&output).is_ok_and(|old| old != cluster.text && old != proposal.text)
    {
        may_replace(&output, options.yes)?;
    }
    write_public(&output, proposal.text.as_bytes())
        .with_context(|| format!("cannot write {}", output.display()))?;
    eprintln!("wrote {}: a cluster file with {} new nodes", output.display(), proposal.added);
    eprintln!("change names and networks in it, then check it and install the servers:");
    if output != file {
        eprintln!("  mv {} {}", quoted(output.as_os_str()), quoted(file.as_os_str()));
    }
    eprintln!("  trilith config check{}", file::typed(file));
    eprintln!("  trilith apply{}", file::typed(file));
    Ok(Exit::Ok)
}
