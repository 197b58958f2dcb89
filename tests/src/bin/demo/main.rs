//! Shows a cluster file at work: all of its nodes in containers, or one of them in QEMU. `ci/demo` calls it.

#![expect(clippy::print_stdout, reason = "its output is for people")]

mod containers; // the whole cluster
mod guest; // the small VM in that cluster
mod vm; // one node
mod web; // the web page on the host's loopback address

use std::path::PathBuf;
use std::time::Instant;

use anyhow::Result;
use clap::{Parser, Subcommand};
use trilith_lab::artifact;

/// Run the cluster of a cluster file in containers, or one of its nodes in QEMU.
#[derive(Debug, Parser)]
#[command(name = "trilith-demo", max_term_width = 80, args_conflicts_with_subcommands = true)]
struct Arguments {
    /// The cluster file [default: tests/clusters/valid/homelab.yaml]
    cluster: Option<PathBuf>,
    /// Boot one node in QEMU, and keep it running until Ctrl-C.
    #[arg(long)]
    vm: bool,
    /// ID of the node that boots in QEMU.
    #[arg(long, default_value_t = 1, requires = "vm")]
    node: u16,
    /// The disk of the VM, from tests/demo/build.
    #[arg(long, default_value = "target/guests/demo.raw")]
    disk: PathBuf,
    /// The seconds that have passed before, for the lines of progress.
    #[arg(long, default_value_t = 0)]
    elapsed: u64,
    #[command(subcommand)]
    action: Option<Action>,
}

/// Commands for a demo that runs in containers.
#[derive(Debug, Subcommand)]
enum Action {
    /// Print a new link to the web page.
    Web,
    /// Log in to the VM, or run one command in it.
    Login {
        /// The command.
        #[arg(last = true)]
        words: Vec<String>,
    },
    /// Serve the web page until the demo ends.
    #[command(hide = true)]
    Relay,
}

fn main() -> Result<()> {
    let Arguments { cluster, vm, node, disk, elapsed, action } = Arguments::parse();
    let begin = Instant::now();
    let say = |text: &str| println!("[{:4} s] {text}", elapsed + begin.elapsed().as_secs());
    match action {
        Some(Action::Web) => containers::open().and_then(|_| web::show_link()),
        Some(Action::Login { words }) => guest::login(&containers::open()?, &words),
        Some(Action::Relay) => web::relay(&containers::open()?),
        None if vm => vm::run(&cluster.unwrap_or_else(example), node),
        None => containers::run(cluster.as_deref(), &disk, say),
    }
}

/// The path of the example cluster.
fn example() -> PathBuf {
    artifact::cluster("homelab.yaml")
}
