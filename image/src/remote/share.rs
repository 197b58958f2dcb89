//! `trilith share`: storage for other hosts, by iSCSI and NFS.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use clap::{Args, Subcommand};
use ipnet::IpNet;
use trilith_cluster::shares::{ChangeShare, Chap, CreateShare, SERVING, ShareView};
use trilith_cluster::vms::api::TrashVm;
use trilith_endpoints as endpoints;
use trilith_types::names::{ByteSize, Period, VmName, size};
use trilith_types::vms::share::ShareKind;

use super::api::{Api, Reach, is_missing};
use super::poll::{Pace, poll, poll_until};
use super::show::{self, Output, print};
use super::token::period;
use super::vm::text::joined;
use super::vm::{self, settings};
use crate::exit::{self, Exit};
use crate::progress::Progress;
use crate::terminal::confirmed;
use crate::words::disk_bytes;

/// The longest wait for the next state of a share.
const PATIENCE: Duration = Duration::from_mins(5);

/// Serve storage to other hypervisors and hosts, by iSCSI or NFS.
///
/// Each share has a gateway: a VM of the same name. `trilith vm` and
/// `trilith backup` move, stop, back up and restore it like any other.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a share, and wait until it serves.
    #[command(override_usage = "trilith share create [OPTIONS] <NAME> <--iscsi|--nfs>\n       \
        --size <SIZE> --clients <CLIENTS> --address <ADDRESS>")]
    Create(CreateOptions),
    /// List all shares.
    List(Output),
    /// Show everything about a share, except its secret.
    Show(One),
    /// Print the CHAP name and secret of an iSCSI share.
    Secret(One),
    /// Change the clients, the secret or the address of a share.
    Set(SetOptions),
    /// Extend a share, also while it serves. Shares cannot shrink.
    Resize(ResizeOptions),
    /// Delete a share with its data.
    ///
    /// Its clients lose it at once. It stays in the trash for a time, from which
    /// `trilith vm undelete` restores it.
    Delete(DeleteOptions),
}

#[derive(Debug, Args)]
pub(crate) struct One {
    /// Name of the share.
    #[arg(value_parser = vm::one)]
    name: VmName,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct CreateOptions {
    #[command(flatten)]
    one: One,
    /// Serve one LUN by iSCSI.
    #[arg(long, required_unless_present = "nfs", conflicts_with = "nfs")]
    iscsi: bool,
    /// Serve a file system by NFS 3.
    #[arg(long)]
    nfs: bool,
    /// Size, such as 2TiB.
    #[arg(long, value_parser = disk_bytes)]
    size: ByteSize,
    /// Names of initiators for iSCSI, or addresses and subnets for NFS, with
    /// commas between them.
    #[arg(long, required = true, value_delimiter = ',')]
    clients: Vec<String>,
    /// Free address for the gateway, such as 192.0.2.10/24.
    #[arg(long, value_parser = address)]
    address: IpNet,
    /// Router to clients in other subnets.
    #[arg(long, value_name = "ADDRESS")]
    router: Option<IpAddr>,
    /// Network of the gateway; by default `upstream`.
    #[arg(long)]
    network: Option<String>,
    /// MTU of the gateway, at most that of its network.
    #[arg(long)]
    mtu: Option<u16>,
    /// Pool of the data; by default `machines`.
    #[arg(long)]
    pool: Option<String>,
    /// CPUs of the gateway; by default 2.
    #[arg(long)]
    cpus: Option<u16>,
    /// Memory of the gateway; by default 2GiB.
    #[arg(long, value_name = "SIZE", value_parser = settings::size)]
    memory: Option<ByteSize>,
    /// Only check the request, and show the share.
    #[arg(long)]
    plan: bool,
}

#[derive(Debug, Args)]
pub(crate) struct SetOptions {
    #[command(flatten)]
    one: One,
    /// Clients that replace the present ones, with commas between them.
    #[arg(long, value_delimiter = ',')]
    #[arg(required_unless_present_any = ["new_secret", "address", "router", "no_router", "mtu"])]
    clients: Vec<String>,
    /// Replace the CHAP secret. Clients need the new one at their next login.
    #[arg(long)]
    new_secret: bool,
    /// New address, such as 192.0.2.10/24. The gateway reboots.
    #[arg(long, value_parser = address)]
    address: Option<IpNet>,
    /// New router. The gateway reboots.
    #[arg(long, value_name = "ADDRESS")]
    router: Option<IpAddr>,
    /// Remove the router. The gateway reboots.
    #[arg(long, conflicts_with = "router")]
    no_router: bool,
    /// New MTU. The gateway reboots.
    #[arg(long)]
    mtu: Option<u16>,
}

#[derive(Debug, Args)]
pub(crate) struct ResizeOptions {
    #[command(flatten)]
    one: One,
    /// New size, such as 4TiB.
    #[arg(value_parser = disk_bytes)]
    size: ByteSize,
}

#[derive(Debug, Args)]
pub(crate) struct DeleteOptions {
    /// Name of the share.
    #[arg(value_parser = vm::one)]
    name: VmName,
    /// Time for which the share stays in the trash.
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = period)]
    keep: Period,
    /// Remove the share and its data at once and for good.
    #[arg(long, conflicts_with = "keep")]
    purge: bool,
    /// Do not ask for a confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    reach: Reach,
}

/// Runs a command.
pub(crate) fn run(command: &Command) -> Result<Exit> {
    match command {
        Command::Create(options) => options.one.output.reach.with(|api| create(api, options)),
        Command::List(output) => output.reach.with(|api| {
            print(api.get(&endpoints::list_shares())?.shares.as_slice(), output.json, list)
        }),
        Command::Show(One { name, output }) => output
            .reach
            .with(|api| print(&api.get(&endpoints::get_share(name))?, output.json, full)),
        Command::Secret(One { name, output }) => output
            .reach
            .with(|api| print(&api.get(&endpoints::get_share_secret(name))?, output.json, login)),
        Command::Set(options) => {
            let SetOptions { new_secret, address, router, no_router, mtu, .. } = *options;
            let router = (router.is_some() || no_router).then_some(router);
            let mtu = mtu.map(Some);
            let clients = &options.clients;
            let clients = (!clients.is_empty()).then(|| clients.iter().cloned().collect());
            let request = ChangeShare { size: None, clients, address, router, mtu, new_secret };
            change(&options.one, &request)
        }
        Command::Resize(ResizeOptions { one, size }) => {
            change(one, &ChangeShare { size: Some(size.bytes()), ..ChangeShare::default() })
        }
        Command::Delete(options) => options.reach.with(|api| delete(api, options)),
    }
}

/// The time limits with which clients outlast the failure of a gateway's node.
const ISCSI_LIMITS: &str = "\
a failure of the gateway's node pauses the share for up to three minutes. Let each initiator wait that long:
  Windows  MaxRequestHoldTime 180 (default 60), and TimeOutValue 180 for disks; with MPIO, PDORemovePeriod 180
  Linux    node.session.timeo.replacement_timeout = 180 in iscsid.conf (default 120)
  ESXi     Misc.APDTimeout 180 (default 140), and 180 s for the disks in its guests";
/// The same for NFS.
const NFS_LIMITS: &str = "\
a failure of the gateway's node pauses the share for up to three minutes. Let each client wait that long:
  Linux    the mount option `hard` (the default), never `soft`
  ESXi     Misc.APDTimeout 180 (default 140), and 180 s for the disks in its guests";

fn create(api: &mut Api, options: &CreateOptions) -> Result<Exit> {
    let One { name, output } = &options.one;
    let request = CreateShare {
        name: name.clone(),
        kind: if options.nfs { ShareKind::Nfs } else { ShareKind::Iscsi },
        size: options.size.bytes(),
        clients: options.clients.iter().cloned().collect(),
        address: options.address,
        router: options.router,
        network: options.network.clone(),
        mtu: options.mtu,
        pool: options.pool.clone(),
        cpus: options.cpus,
        memory: options.memory.map(ByteSize::bytes),
    };
    let call = endpoints::create_share().plan_if(options.plan);
    let mut share: ShareView = api.call(&call, &request)?;
    if !options.plan {
        share = follow(api, share, |it| it.state == SERVING)?;
        if options.iscsi {
            exit::note(&format!("`trilith share secret {name}` prints the login for CHAP"));
        }
        exit::note(if options.iscsi { ISCSI_LIMITS } else { NFS_LIMITS });
    }
    print(&share, output.json, full)
}

fn change(One { name, output }: &One, request: &ChangeShare) -> Result<Exit> {
    output.reach.with(|api| {
        let share: ShareView = api.call(&endpoints::change_share(name), request)?;
        let gateway = poll(api, &endpoints::get_vm(name))?;
        if let Some(reason) = vm::changed(api, gateway)? {
            bail!(reason);
        }
        print(&share, output.json, full)
    })
}

fn delete(api: &mut Api, options: &DeleteOptions) -> Result<Exit> {
    let DeleteOptions { name, keep, purge, yes, .. } = options;
    let keep =
        u32::try_from(keep.as_duration().as_secs()).context("the time of --keep is too long")?;
    let share: ShareView = api.get(&endpoints::get_share(name))?;
    let how = if *purge { " for good" } else { "" };
    let question = format!("Delete the share {name} with {}{how}?", size(share.size));
    if !yes && !confirmed(&question)? {
        return Ok(Exit::Failed);
    }
    if *purge {
        api.run(&endpoints::delete_share(name))?;
    } else {
        api.call(&endpoints::trash_share(name), &TrashVm { keep })?;
        exit::note(&format!("`trilith vm undelete {name}` restores it from the trash"));
    }
    match follow(api, share, |_| false) {
        Err(error) if !is_missing(&error) => Err(error),
        _ => Ok(Exit::Ok),
    }
}

/// Prints the states of a share until one fits. The removal of large disks has no time limit, unless it has a problem.
fn follow(api: &mut Api, share: ShareView, fits: fn(&ShareView) -> bool) -> Result<ShareView> {
    let (progress, mut since) = (Progress::start(), Instant::now());
    let call = endpoints::get_share(&share.name);
    let mut shown = share.state.clone();
    poll_until(api, &call, Pace::Paused, share, |share| {
        let ShareView { name, state, problem, .. } = share;
        if *state != shown {
            shown.clone_from(state);
            progress.step(&format!("{name}: {state}"));
            since = Instant::now();
        }
        ensure!(
            since.elapsed() < PATIENCE || (state == "deleting" && problem.is_none()),
            "the state of {name} stays `{state}`: {}",
            problem.as_deref().unwrap_or("see `trilith status`")
        );
        Ok(fits(share))
    })
}

fn list(shares: &[ShareView]) -> String {
    let row = |it: &ShareView| {
        let (kind, address) = (it.spec.kind.to_string(), it.spec.address.addr().to_string());
        [it.name.to_string(), it.state.clone(), kind, size(it.size), address, joined(&it.node)]
    };
    let head = ["name", "state", "protocol", "size", "address", "node"];
    show::list(head, shares.iter().map(row), "no shares: `trilith share create` creates one")
}

fn full(share: &ShareView) -> String {
    let spec = &share.spec;
    show::fields([
        ("name", share.name.to_string()),
        ("state", share.state.clone()),
        ("problem", joined(&share.problem)),
        ("protocol", spec.kind.to_string()),
        ("size", size(share.size)),
        ("address", spec.address.to_string()),
        ("router", joined(spec.router)),
        ("MTU", joined(spec.mtu)),
        (if spec.kind == ShareKind::Nfs { "path" } else { "target" }, share.target.clone()),
        ("clients", joined(&spec.clients)),
        ("node", joined(&share.node)),
        ("release", joined(&spec.release)),
    ])
}

fn login(chap: &Chap) -> String {
    show::fields([("name", chap.user.clone()), ("secret", chap.secret.reveal().to_owned())])
}

fn address(text: &str) -> Result<IpNet, &'static str> {
    text.parse().map_err(|_| "write an address with its prefix, such as 192.0.2.10/24")
}
