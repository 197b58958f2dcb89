//! `trilith cluster shutdown`.

use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use clap::Args;
use trilith_cluster::shutdown::site::{Phase, Progress};
use trilith_config::cluster_file::{Config, Node};
use trilith_config::operators;
use trilith_endpoints as endpoints;
use trilith_types::names::VmName;

use super::api::{Api, Reach};
use super::replica::agree;
use crate::exit::Exit;

/// The time between two looks. No event reports that a node is off.
const PERIOD: Duration = Duration::from_millis(300);
/// The time limit of a connection that only shows whether a node is on.
const CONNECT: Duration = Duration::from_secs(3);
/// The longest time without news while no API answers, or the nodes go off.
const PATIENCE: Duration = Duration::from_mins(15);
/// The most nodes that are tried at the same time.
const AT_ONCE: usize = 100;

/// Shut down all VMs, and then switch off all nodes.
///
/// The VMs shut down in the reverse order of their starts. When the servers
/// are switched on again, the VMs that ran start by themselves.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Stop a shutdown whose nodes are still on, or the wait for missing nodes
    /// after one. The VMs start again.
    #[arg(long, conflicts_with_all = ["yes", "detach"])]
    cancel: bool,
    /// Do not ask.
    #[arg(long)]
    yes: bool,
    /// Return at once instead of showing the progress.
    #[arg(long)]
    detach: bool,
    #[command(flatten)]
    reach: Reach,
}

/// Runs the command.
pub(super) fn run(options: &Options) -> Result<Exit> {
    options.reach.with(|api| {
        if options.cancel {
            api.run(&endpoints::cancel_cluster_shutdown())?;
            eprintln!("there is no shutdown any more");
            return Ok(Exit::Ok);
        }
        let name = &api.config()?.name;
        agree(
            options.yes,
            &format!("All VMs and nodes of {name} go off, until a person switches the servers on."),
        )?;
        let progress: Progress = api.call(&endpoints::shut_down_cluster(), &())?;
        eprintln!("the cluster shuts down; `trilith cluster shutdown --cancel` stops that");
        if !options.detach {
            follow(api, progress)?;
        }
        Ok(Exit::Ok)
    })
}

/// Shows the progress until no node answers.
fn follow(api: &mut Api, mut last: Progress) -> Result<()> {
    let (mut shown, mut changed) = (String::new(), Instant::now());
    loop {
        let answer = api.get(&endpoints::get_availability()).map(|it| it.shutdown);
        let is_silent = answer.is_err();
        match answer {
            Ok(Some(it)) if matches!(it.phase, Phase::Vms | Phase::Ups | Phase::Nodes) => last = it,
            Ok(_) => bail!(
                "the shutdown was cancelled, or the cluster has restarted: see `trilith status`"
            ),
            Err(_) => {}
        }
        let mut line = text(&last);
        if is_silent || last.phase == Phase::Nodes {
            let names = answering(api.config()?);
            if names.is_empty() {
                let is_known = last.phase == Phase::Nodes || last.running == 0;
                ensure!(
                    is_known,
                    "no node answers any more, perhaps because the way to them was a VM. The shutdown goes on: look at the servers before you cut their power"
                );
                eprintln!("all nodes have left the network");
                return Ok(());
            }
            line = format!("waiting for {}", names.join(", "));
            ensure!(
                line != shown || changed.elapsed() < PATIENCE,
                "still {line}: see `trilith node NODE logs --unit trilith-shutdown`, or use `poweroff --force`"
            );
        }
        if line != shown {
            eprintln!("{line}");
            (shown, changed) = (line, Instant::now());
        }
        thread::sleep(PERIOD);
    }
}

fn text(progress: &Progress) -> String {
    let names: Vec<&str> = progress.stopping.iter().take(8).map(VmName::as_str).collect();
    let more = if progress.stopping.len() > names.len() { ", …" } else { "" };
    match (progress.running, names.as_slice()) {
        (0, _) => "all VMs are off".to_owned(),
        (running, []) => format!("VMs that run: {running}"),
        (running, _) => {
            format!("VMs that run: {running}; shutting down: {}{more}", names.join(", "))
        }
    }
}

/// The names of the nodes whose agents accept connections.
fn answering(config: &Config) -> Vec<&str> {
    let answers = |node: &Node| {
        let addresses = operators::addresses(node).into_iter();
        let mut addresses = addresses.map(|it| SocketAddr::new(it, operators::PORT));
        addresses.any(|it| TcpStream::connect_timeout(&it, CONNECT).is_ok())
    };
    let nodes: Vec<&Node> = config.nodes.values().collect();
    let mut names = Vec::new();
    for some in nodes.chunks(AT_ONCE) {
        thread::scope(|scope| {
            let tries: Vec<_> = some.iter().map(|node| scope.spawn(|| answers(node))).collect();
            let results = tries.into_iter().map(|it| it.join().unwrap_or(true));
            names.extend(some.iter().zip(results).filter(|it| it.1).map(|it| it.0.name.as_str()));
        });
    }
    names
}
