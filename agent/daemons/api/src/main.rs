//! `trilith-api`: the HTTP API for VMs, images and nodes, on every node. It runs without root rights.
//!
//! Reads are answered from a copy of the records in ZooKeeper. A change is one transaction on a coordinator; the
//! controller and the agents carry it out. The API itself writes only images, separate volumes, and the disks from which cloud-init reads
//! the first settings of VMs. It also runs the jobs of backups, and replication.

use std::fs;
use std::path::Path;
use std::process::ExitCode;

use trilith_core::node::render::api::settings::{SETTINGS, Settings};
use trilith_core::node::services::owned::api::SECRETS;

mod access; // who may do what, and the log of changes
mod api; // data that all routes share
mod backups; // runs the jobs of backups
mod call; // a request that changes records
mod claims; // things that only one request may use at a time
mod door; // the TLS listener
mod failure; // errors as answers
mod log; // destination of log lines
mod monitor; // the client of the monitor
mod peers; // connections with peer clusters
mod places; // choices of nodes for VMs
mod programs; // trilith-rbd and qemu-img
mod pvc; // PVC's API, as an adapter
mod quotas; // limits for each operator and token
mod records; // the records of VMs in ZooKeeper
mod replicas; // replicates VMs to peers, and from them
mod request; // strict reading of requests
mod routes; // the routes and their OpenAPI document
mod seed; // the disk with the first settings of a VM
mod serve; // starts everything
mod tickets; // the unused tickets for consoles
mod tls; // certificates
mod transfer; // files of disks between clients and Ceph
mod web; // the web page, and the API for browsers

/// The exit status without settings (sysexits.h: a configuration error).
const NO_SETTINGS: u8 = 78;

fn main() -> ExitCode {
    log::start();
    let settings = match settings(&Path::new(SECRETS).join(SETTINGS)) {
        Ok(settings) => settings,
        Err(error) => {
            tracing::error!("{error}");
            return NO_SETTINGS.into();
        }
    };
    // Several cryptography providers are linked, so rustls needs an explicit choice. This fails only if a provider is
    // already set.
    let _ = rustls::crypto::ring::default_provider().install_default();
    // Two threads, so that an upload delays no other request.
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    match runtime.map(|runtime| runtime.block_on(serve::run(settings))) {
        Ok(Err(error)) => tracing::error!("cannot use the certificates in {SECRETS}: {error}"),
        Err(error) => tracing::error!("cannot start: {error}"),
    }
    ExitCode::FAILURE
}

fn settings(path: &Path) -> Result<Settings, String> {
    let text = fs::read_to_string(path);
    let text = text.map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    // The error must not contain the text, which has a password in it.
    serde_json::from_str(&text)
        .map_err(|error| format!("cannot parse {}, line {}", path.display(), error.line()))
}
