//! Adapts the tool to the operator's computer, which may have no folder for temporary files, no CA certificates, or
//! another Unix than Linux.

use std::env;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Result, ensure};
use nix::unistd::{AccessFlags, access};
use reqwest::{Client, ClientBuilder, Url};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls_platform_verifier::Verifier;

/// The program that opens a file in the user's application for it.
pub(crate) const OPENER: &str = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };

/// Fails on other systems than Linux. `work` is the subject of the message.
pub(crate) fn ensure_linux(work: &str) -> Result<()> {
    let system = env::consts::OS;
    ensure!(system == "linux", "{work} is not possible on {system}: use a computer with Linux");
    Ok(())
}

/// Chooses the folder for all temporary files of the crate `tempfile`, unless `TMPDIR` names one: the first of /tmp,
/// /var/tmp and the current folder that can be written to.
pub(crate) fn choose_temporary_folder() {
    if env::var_os("TMPDIR").is_some() {
        return;
    }
    let usual = [env::temp_dir(), PathBuf::from("/var/tmp")];
    if let Some(folder) = usual.into_iter().chain(env::current_dir()).find(|it| is_writable(it)) {
        // Only a second call fails.
        let _chosen = tempfile::env::override_temp_dir(&folder);
    }
}

fn is_writable(folder: &Path) -> bool {
    access(folder, AccessFlags::W_OK | AccessFlags::X_OK).is_ok()
}

/// Begins an HTTP client for this address, which trusts the authorities of the system. Unlike with
/// [`Client::builder`], only HTTPS needs any.
pub(crate) fn http_client(url: &Url) -> Result<ClientBuilder> {
    if Verifier::new(Arc::new(default_provider())).is_ok() {
        return Ok(Client::builder());
    }
    ensure!(
        url.scheme() != "https",
        "cannot verify the server, because this computer has no CA certificates: install the \
         package ca-certificates, or name a file with them in SSL_CERT_FILE"
    );
    Ok(Client::builder().tls_certs_only([]))
}
