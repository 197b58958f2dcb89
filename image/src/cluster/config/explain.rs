//! `trilith config explain`: what a cluster file leaves for VMs, and the derived values of a node.

use anyhow::{Context as _, Result};
use clap::Args;
use serde::Serialize;
use trilith_node::explain::{Explanation, explain};
use trilith_node::room::{Cpus, Disks, ForVms, Hardware, for_vms};
use trilith_types::names::{BadValue, ByteSize};

use super::{print, render};
use crate::cluster::{Cluster, ClusterFile, nodes};
use crate::exit::{self, Exit};

/// Show what is left for VMs, and every derived value of a node.
///
/// The command asks no server. It takes the hardware from the options, and assumes
/// that all nodes have it. `trilith apply --plan` shows the figures of the real
/// servers.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    cluster: ClusterFile,
    /// ID or name of the node whose values are shown, with what they follow from.
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Memory of each server, such as 32GB. It counts in powers of 1024, as on a
    /// module.
    #[arg(long, value_name = "SIZE", value_parser = memory)]
    memory: Option<u64>,
    /// Logical CPUs of each server: a core with two threads counts twice.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u16).range(1..))]
    cores: Option<u16>,
    /// Size of each disk for OSDs as on its label, such as 1TB. Repeat it for each
    /// further rule in `osds` [default: the rule's `min_size`]
    #[arg(long, value_name = "SIZE", value_parser = disk)]
    disk: Vec<u64>,
    /// Also list the units and files of the node.
    #[arg(long, requires = "node")]
    files: bool,
    /// Print JSON, which always has the units and files.
    #[arg(long)]
    json: bool,
}

/// The output in JSON.
#[derive(Serialize)]
struct Output {
    left_for_vms: ForVms,
    #[serde(flatten)]
    node: Option<Explanation>,
}

/// Runs the command.
pub(super) fn run(options: &Options) -> Result<Exit> {
    let Cluster { file, config, .. } = match Cluster::read(options.cluster.path())? {
        Ok(cluster) => cluster,
        Err(exit) => return Ok(exit),
    };
    let node = match options.node.as_ref().map(|node| nodes::find(&config, &file, node)) {
        Some(Ok(node)) => Some(explain(&config, node.id).context("the node has no explanation")?),
        Some(Err(reason)) => return Ok(exit::usage(&reason)),
        None => None,
    };
    let hardware = Hardware {
        memory: options.memory,
        cpus: options.cores.map(|count| Cpus::All(count.into())),
        disks: (!options.disk.is_empty()).then(|| Disks::Sizes(options.disk.clone())),
    };
    let left = for_vms(&config, &config.nodes.keys().map(|id| (*id, hardware.clone())).collect());
    if options.json {
        let output = Output { left_for_vms: left, node };
        print(&format!("{}\n", serde_json::to_string_pretty(&output)?))?;
        return Ok(Exit::Ok);
    }
    let hint = if left.is_complete() {
        ""
    } else {
        "   for exact figures, describe a server: --memory 32GB --cores 16 --disk 1TB\n"
    };
    let values = node.map_or_default(|all| {
        let shown = if options.files { all } else { all.without_files() };
        format!("\n{}", render::explanation(&shown))
    });
    print(&format!("{left}{hint}{values}"))?;
    Ok(Exit::Ok)
}

/// Parses the memory of a server, in which `GB` always means GiB.
fn memory(text: &str) -> Result<u64, BadValue> {
    let binary = text.trim().trim_end_matches(['B', 'b']).parse::<ByteSize>();
    binary.or_else(|_| text.parse()).map(ByteSize::bytes)
}

/// Parses the size of a disk, in which a letter alone is a power of 1000.
fn disk(text: &str) -> Result<u64, BadValue> {
    let decimal = format!("{}B", text.trim()).parse::<ByteSize>().ok();
    // A number without a unit is refused, not read as bytes.
    let decimal = decimal.filter(|_| text.trim().ends_with(char::is_alphabetic));
    decimal.map_or_else(|| text.parse(), Ok).map(ByteSize::bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_as_on_the_labels() {
        for text in ["32GB", "32 gb", "32G", "32GiB"] {
            assert_eq!(memory(text).unwrap(), 32 << 30, "{text}");
        }
        for text in ["1.92TB", "1.92T", "1920 GB"] {
            assert_eq!(disk(text).unwrap(), 1_920_000_000_000, "{text}");
        }
        assert_eq!(disk("1TiB").unwrap(), 1 << 40);
        assert!(memory("32").is_err() && disk("500").is_err());
    }
}
