//! `trilith netboot`: boots servers from the network, with its own HTTP, TFTP and DHCP servers.

mod child; // the dnsmasq process
mod desk; // bundle requests and approvals
mod dnsmasq; // the configuration of dnsmasq
mod lan; // the interface and its subnet
mod page; // the live table
mod release; // the release that is served
mod reported; // stores which nodes have their bundles
mod server; // the HTTP server
mod signed; // reads a release of `trilith release`
mod terminal; // the operator's terminal

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result};
use clap::{Args, ValueEnum};
use tokio::signal::unix::{SignalKind, signal};
use trilith_common::builds::FOLDER;
use trilith_lifecycle::netboot;
use trilith_types::architecture::Architecture;
use trilith_types::version::Version;
use zeroize::Zeroizing;

use super::erase::Erasure;
use crate::cluster::{Access, Cluster, ClusterFile, nodes};
use crate::exit::{self, Exit};
use crate::release::download::Publication;
use child::Child;
use desk::Desk;
use dnsmasq::{Dhcp, Plan};
use lan::Lan;
use release::Release;
use reported::Reported;
use server::Office;

/// Boot servers from the network and send them their node bundles.
///
/// The command runs until control-C. It answers DHCP itself or next to an
/// existing DHCP server, and sends the release by UEFI HTTP boot or PXE. It needs
/// root, dnsmasq, and for PXE also the package ipxe.
///
/// A server is recognised by the `match` of its node: MAC address, serial number
/// or UUID. Its bundle is encrypted with a key that the server creates, and whose
/// fingerprint its console shows. Anyone in the network can pretend to have the
/// hardware of a node: compare the fingerprints before approving a request.
/// Without Secure Boot a fingerprint does not prove which program shows it, so
/// use a network where no other machine can answer.
///
/// With Secure Boot, firmware starts only signed programs: use a folder of
/// `trilith release` as --image, and enroll its keys (`trilith keys enroll`).
/// PXE then needs a signed iPXE. Much firmware allows HTTP boot over plain HTTP,
/// which this command uses, only after a change in its setup.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    cluster: ClusterFile,
    /// Network interface to serve; it needs an address.
    #[arg(long, value_name = "INTERFACE")]
    interface: String,
    /// `proxy` if another DHCP server assigns the addresses, or the range of
    /// addresses to assign. IPv6 needs a range.
    #[arg(long, value_name = "proxy|FIRST-LAST", default_value = "proxy")]
    dhcp: Dhcp,
    /// Which servers get a bundle.
    #[arg(long, value_enum, default_value = "ask")]
    approve: Rule,
    /// IDs or names of the nodes whose bundles are sent [default: all]
    #[arg(long, value_name = "NODE,…", value_delimiter = ',')]
    nodes: Vec<String>,
    /// Send a bundle again to a node that already has it. Diskless nodes without
    /// a `var_disk` need this at each boot.
    #[arg(long)]
    again: bool,
    #[command(flatten)]
    erase: Erasure,
    /// Folder with the release, created by `trilith build` or `trilith release`
    /// [default: target/image; if it has no release, one is downloaded]
    #[arg(long, value_name = "DIR", conflicts_with_all = ["from", "trust"])]
    image: Option<PathBuf>,
    #[command(flatten)]
    publication: Publication,
    /// Version to send from a folder of `trilith release` [default: the newest]
    #[arg(long, value_name = "VERSION", conflicts_with_all = ["from", "trust"])]
    version: Option<Version>,
    /// iPXE for UEFI; without this file only HTTP boot works. Debian's iPXE is
    /// not signed: for Secure Boot, sign it with a key that the firmware has
    /// [default: /usr/lib/ipxe/snponly.efi, or ipxe-arm64.efi beside it]
    #[arg(long, value_name = "FILE")]
    ipxe: Option<PathBuf>,
    /// TCP port of the HTTP server.
    #[arg(long, value_name = "PORT", default_value_t = netboot::PORT)]
    port: u16,
    #[command(flatten)]
    access: Access,
}

/// Which servers get a bundle, of those that the `match` of a node recognises.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Rule {
    /// Those that the operator approves.
    Ask,
    /// All that match a node of the cluster file.
    Auto,
}

/// Serves until control-C or SIGTERM.
pub(crate) fn run(options: &Options) -> Result<Exit> {
    let lan = Lan::of(&options.interface, options.dhcp.first())?;
    if let Err(reason) = options.dhcp.fits(&lan) {
        return Ok(exit::usage(&reason));
    }
    let office = match open(options)? {
        Ok(office) => Arc::new(office),
        Err(exit) => return Ok(exit),
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("cannot start the server")?;
    let outcome = runtime.block_on(serve(options, &lan, &office));
    // The thread that reads the operator's input may wait for a line forever, so do not wait for it.
    runtime.shutdown_background();
    outcome.map(|()| Exit::Ok)
}

/// Creates the bundles, the only secrets in the memory of the server, and reads which nodes already have theirs.
fn open(options: &Options) -> Result<Result<Office, Exit>> {
    let file = options.cluster.path();
    let cluster = match Cluster::read(file)? {
        Ok(cluster) => cluster,
        Err(exit) => return Ok(Err(exit)),
    };
    let nodes = match nodes::find_all(cluster.config(), file, &options.nodes) {
        Ok(nodes) => nodes,
        Err(reason) => return Ok(Err(exit::usage(&reason))),
    };
    let erased = match options.erase.find(&cluster, &nodes) {
        Ok(erased) => erased,
        Err(reason) => return Ok(Err(exit::usage(&reason))),
    };
    let release = find_release(options, &cluster)?;
    if !release.is_signed() {
        let name = &release.manifest.release;
        exit::note(&format!("{name} is not signed: firmware with Secure Boot does not start it"));
    }
    options.erase.agree(cluster.config(), &nodes, erased)?;
    let bundles = match cluster.bundles_erasing(&nodes, erased, &options.access)? {
        Ok(bundles) => bundles,
        Err(exit) => return Ok(Err(exit)),
    };
    let reported = Reported::open(file)?;
    let known = reported.nodes().clone();
    let desk = Desk::new(
        cluster.config(),
        &nodes.into_iter().collect(),
        options.approve,
        options.again,
        known,
    );
    let bundles = bundles.into_iter().map(|(node, text)| (node, Zeroizing::new(text)));
    Ok(Ok(Office::new(release, bundles.collect(), desk, reported)))
}

/// Finds the release to send, or downloads one.
fn find_release(options: &Options, cluster: &Cluster) -> Result<Release> {
    let folder = options.image.as_deref().unwrap_or(Path::new(FOLDER));
    if options.image.is_none()
        && options.version.is_none()
        && let Some(downloads) = options.publication.open_unless_built("efi")?
    {
        let offer = downloads.offer()?;
        offer.ensure_for(Architecture::default())?;
        return Release::of_build(offer.store(folder)?.with_extension("efi"));
    }
    let trust = cluster.config().settings.update.as_ref().map(|update| &update.trust);
    Release::find(folder, options.version.as_ref(), trust)
}

async fn serve(options: &Options, lan: &Lan, office: &Arc<Office>) -> Result<()> {
    let address = SocketAddr::new(lan.address.addr(), options.port);
    let url = format!("http://{address}/");
    let listener = tokio::net::TcpListener::bind(address).await;
    let listener = listener.with_context(|| format!("cannot listen on {url}"))?;
    let folder = tempfile::Builder::new().prefix("trilith-netboot-").tempdir();
    let folder = folder.context("cannot create a temporary folder")?;
    let architecture = crate::uefi::architecture(&office.release.uki)?;
    let first_stage = options.ipxe.clone().unwrap_or_else(|| match architecture {
        Architecture::Amd64 => "/usr/lib/ipxe/snponly.efi".into(),
        Architecture::Arm64 => "/usr/lib/ipxe/ipxe-arm64.efi".into(),
    });
    let ipxe = child::lay_out(folder.path(), &first_stage)?;
    if !ipxe {
        let missing = first_stage.display();
        exit::note(&format!("there is no {missing} (package ipxe): only HTTP boot works, not PXE"));
    }
    let plan =
        Plan { lan, dhcp: &options.dhcp, url: &url, folder: folder.path(), architecture, ipxe };
    let mut dnsmasq = Child::start(folder.path(), &dnsmasq::config(&plan))?;
    let router = server::router(Arc::clone(office), &url);
    let mut lines = terminal::typed();
    let mut page = terminal::Page::new(office, &url);
    let mut terminate = signal(SignalKind::terminate()).context("cannot wait for SIGTERM")?;
    let mut served = std::pin::pin!(server::serve(listener, router));
    loop {
        // All arms are cancel-safe: a line is received completely or not at all, and the HTTP server is one future that
        // continues in the next iteration.
        tokio::select! {
            ended = &mut served => return ended.context("the HTTP server has stopped"),
            line = dnsmasq.line() => office.tell_dhcp(&line?),
            Some(line) = lines.recv() => office.typed(&line),
            () = page.due() => page.draw()?,
            stop = tokio::signal::ctrl_c() => return stop.context("cannot wait for an interrupt"),
            _ = terminate.recv() => return Ok(()),
        }
    }
}
