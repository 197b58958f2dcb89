//! The command line of `trilithd`.

use std::fmt::Display;
use std::io::{self, Write as _};
use std::path::PathBuf;

use anyhow::Context as _;
use clap::{Args, Parser, Subcommand};
use tokio::sync::watch;
use trilith_node::ceph::Ceph;
use trilith_node::ceph::osds::Osds;
use trilith_node::frr::Frr;
use trilith_node::identity::Machine;
use trilith_node::libvirt::Libvirt;
use trilith_node::network::{self, Network};
use trilith_node::patroni::Patroni;
use trilith_node::services::Services;
use trilith_node::var_space::Var;
use trilith_node::vms::orders::Vms;
use trilith_node::zookeeper::ZooKeeper;
use trilith_types::problem::Problem;
use trilith_types::status::text;
use trilith_types::subject::{Plan, Subject};

use crate::api::{self, Ask, Wait, client};
use crate::bundle::{self, Assignment, Findings, Reading};
use crate::daemon;
use crate::exit::Exit;
use crate::peers::{Dialer, ask_once};
use crate::reconcile::{self, Host};
use crate::report::{Report, log, unix_now};
use crate::system::bundle::{Places, endorsement};
use crate::system::ceph::Monitors;
use crate::system::firmware;
use crate::system::frr::Router;
use crate::system::libvirt::Hypervisor;
use crate::system::memory::{self, Memory};
use crate::system::netlink::Netlink;
use crate::system::osds::Disks;
use crate::system::patroni::Database;
use crate::system::systemd::Systemd;
use crate::system::var::Space;
use crate::system::vms::OrderedVms;
use crate::system::zookeeper::Ensemble;

/// Brings a Trilith node to its desired state and keeps it there.
#[derive(Debug, Parser)]
#[command(name = "trilithd", version, max_term_width = 80)]
pub(crate) struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run the agent, until SIGTERM.
    Run {
        #[command(flatten)]
        bundle: BundleArg,
        #[command(flatten)]
        socket: SocketArg,
    },
    /// Check the node bundle and whether this host meets its requirements.
    ///
    /// Changes nothing. Exits with status 3 if the bundle is missing or invalid,
    /// and with 5 if the host lacks something, such as a NIC.
    #[command(verbatim_doc_comment)]
    Check {
        #[command(flatten)]
        bundle: BundleArg,
    },
    /// Print the steps that the agent would carry out now.
    ///
    /// Changes nothing. Exits with status 0 if there is nothing to do, with 4 if
    /// there are steps or problems, and with 3 if the bundle is missing or invalid.
    #[command(verbatim_doc_comment)]
    Plan {
        #[command(flatten)]
        bundle: BundleArg,
    },
    /// Show the node's status, as reported by the running agent.
    Status {
        #[command(flatten)]
        socket: SocketArg,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        /// Wait until the node is in this state; exit with 4 after the timeout.
        #[arg(long, value_name = "STATE")]
        wait: Option<Wait>,
        /// Timeout of `--wait`, in seconds.
        #[arg(long, value_name = "SECONDS", default_value_t = 300, requires = "wait")]
        timeout: u64,
        /// Show only this subject, and wait only for it.
        #[arg(long, value_name = "NAME")]
        subject: Option<String>,
    },
}

#[derive(Debug, Args)]
struct BundleArg {
    /// Read the node bundle from this file only, without a search.
    #[arg(long = "bundle", value_name = "PATH")]
    bundle: Option<PathBuf>,
    /// The state folder, with the cluster and node of this machine.
    #[arg(long, value_name = "PATH", default_value = memory::FOLDER)]
    state: PathBuf,
}

#[derive(Debug, Args)]
struct SocketArg {
    /// The Unix socket of the agent's API.
    #[arg(long = "socket", value_name = "PATH", default_value = api::SOCKET)]
    socket: PathBuf,
}

/// Runs a command and returns the exit code.
pub(crate) fn run(cli: Cli) -> anyhow::Result<Exit> {
    // A runtime with one thread: the agent mostly waits, and a second thread would only cost memory.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    runtime.block_on(async {
        match cli.command {
            Command::Run { bundle, socket } => {
                let reader = log::start();
                let (places, memory) = bundle.places()?;
                let socket = socket.socket;
                daemon::run(daemon::Options { places, memory, socket, reader }).await
            }
            Command::Check { bundle } => check(&bundle).await,
            Command::Plan { bundle } => Box::pin(plan(&bundle)).await,
            Command::Status { socket, json, wait, timeout, subject } => {
                let timeout = wait.map(|_| timeout);
                status(&socket, json, Ask { wait, timeout, subject, passes: None }).await
            }
        }
    })
}

impl BundleArg {
    fn places(&self) -> anyhow::Result<(Places, Memory)> {
        let made = Places::new(self.bundle.as_deref(), &self.state)
            .and_then(|places| Ok((places, Memory::new(&self.state)?)));
        made.context("cannot make the paths absolute")
    }
}

/// Finds the node bundle and prints its node and its source. Without a usable bundle, prints every reason and returns
/// the exit code.
async fn assignment(arg: &BundleArg) -> anyhow::Result<Result<Assignment, Exit>> {
    let (places, memory) = arg.places()?;
    let Findings { reading, told } = bundle::search(&places, &memory, &machine().await, None).await;
    Ok(match reading {
        Reading::Good(found) => {
            for problem in &found.problems {
                complain(problem);
            }
            let node = &found.assignment.identity;
            say(format!(
                "node {} (ID {}) of cluster {}, from {}",
                node.name,
                node.id,
                node.cluster,
                found.source.display()
            ));
            Ok(found.assignment)
        }
        Reading::Bad { problems } => {
            for problem in problems {
                complain(problem);
            }
            Err(Exit::BadBundle)
        }
        Reading::Nothing => {
            complain("no node bundle found; searched:");
            for line in told {
                complain(format_args!("  {line}"));
            }
            Err(Exit::BadBundle)
        }
    })
}

/// The properties that identify this machine; without its network links if the kernel does not list them.
async fn machine() -> Machine {
    let observed =
        Host::<Network>::observe(&mut Netlink::new(), &network::Desired::default()).await;
    let links = observed.map_or_default(|observed| observed.links);
    Machine::new(&firmware::read(), &links, endorsement())
}

async fn check(arg: &BundleArg) -> anyhow::Result<Exit> {
    let assignment = match assignment(arg).await? {
        Ok(assignment) => assignment,
        Err(exit) => return Ok(exit),
    };
    say("the bundle is valid");
    let plan = look::<Network, _>(Netlink::new(), &assignment.network).await?;
    for problem in &plan.problems {
        complain(format_args!("this host: {problem}"));
    }
    if plan.problems.is_empty() {
        say("this host meets the requirements of the bundle");
        Ok(Exit::Ok)
    } else {
        Ok(Exit::DoesNotFit)
    }
}

async fn plan(arg: &BundleArg) -> anyhow::Result<Exit> {
    let assignment = match assignment(arg).await? {
        Ok(assignment) => assignment,
        Err(exit) => return Ok(exit),
    };
    // Asks the other nodes once; the running agent does so all the time.
    let dialer = Dialer::new(&assignment.peers).context("cannot use this node's certificate")?;
    let (_, views) = watch::channel(ask_once(&assignment.peers.circle, &dialer).await);
    let (_, dialer) = watch::channel(Some(dialer));
    let ensemble = Ensemble::new(views.clone(), dialer.clone());
    let database = Database::new(views.clone(), dialer, Report::new().subscribe());
    let monitors = Monitors::new(views.clone());
    // The pools and keys of Ceph are left out: only the node of the leading monitor manages them, and only the running agent
    // knows which one leads.
    let all = [
        would::<Network, _>(Netlink::new(), &assignment.network).await?,
        would::<Services, _>(Systemd::new(), &assignment.services).await?,
        would::<ZooKeeper, _>(ensemble, &assignment.zookeeper).await?,
        would::<Ceph, _>(monitors, &assignment.ceph).await?,
        would::<Osds, _>(Disks::new(), &assignment.osds).await?,
        Box::pin(would::<Patroni, _>(database, &assignment.patroni)).await?,
        would::<Frr, _>(Router::new(views, Report::new().subscribe()), &assignment.frr).await?,
        would::<Libvirt, _>(Hypervisor::new(), &assignment.libvirt).await?,
        would::<Vms, _>(OrderedVms::new(), &assignment.vms).await?,
        would::<Var, _>(Space::default(), &assignment.var).await?,
    ];
    Ok(if all.into_iter().all(|is| is) { Exit::Ok } else { Exit::NotConverged })
}

/// Prints the plan of one subject. Returns true if there is nothing to do.
async fn would<S: Subject, H: Host<S>>(host: H, desired: &S::Desired) -> anyhow::Result<bool> {
    let plan = look::<S, H>(host, desired).await?;
    show(S::NAME, &plan.steps, &plan.problems);
    Ok(plan.is_converged())
}

async fn look<S: Subject, H: Host<S>>(
    mut host: H,
    desired: &S::Desired,
) -> anyhow::Result<Plan<S::Step>> {
    let look = reconcile::look::<S, H>(&mut host, desired).await;
    Ok(look.map_err(anyhow::Error::from_boxed)?.plan)
}

fn show<S: Display>(subject: &str, steps: &[S], problems: &[Problem]) {
    if steps.is_empty() && problems.is_empty() {
        say(format!("{subject}: nothing to do"));
    }
    for step in steps {
        say(format!("{subject}: {step}"));
    }
    for problem in problems {
        say(format!("{subject}: problem: {problem}"));
    }
}

async fn status(socket: &SocketArg, json: bool, ask: Ask) -> anyhow::Result<Exit> {
    let status = client::status(&socket.socket, &ask).await?;
    if json {
        say(serde_json::to_string_pretty(&status)?);
    } else {
        say(text::full(&status, unix_now()).trim_end());
    }
    Ok(if ask.is_over(&status) { Exit::Ok } else { Exit::NotConverged })
}

/// Prints a result on standard output.
fn say(text: impl Display) {
    // A closed pipe is no error: the reader, such as head(1), may stop early.
    let _closed = writeln!(io::stdout(), "{text}");
}

/// Prints a problem on standard error.
fn complain(text: impl Display) {
    eprintln!("trilithd: {text}");
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn the_command_line_is_sound_and_its_help_fits_80_columns() {
        Cli::command().debug_assert();
        let mut cli = Cli::command();
        cli.build();
        for command in std::iter::once(&mut cli.clone()).chain(cli.get_subcommands_mut()) {
            let help = command.render_long_help().to_string();
            let long: Vec<_> = help.lines().filter(|line| line.chars().count() > 80).collect();
            assert!(long.is_empty(), "{long:#?}");
        }
    }
}
