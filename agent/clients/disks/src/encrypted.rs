//! An encrypted `/var`. The program `var-encryption` of the image describes it, and does the work.

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use anyhow::{Context as _, Result};
use trilith_config::bundle::Bundle;
use trilith_config::secrets::services::Entry;

use crate::exec;

/// The decrypted device.
pub const OPEN: &str = "/dev/mapper/trilith-var";

/// The content of a partition for `/var`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Content {
    /// It has no LUKS header.
    Plain,
    /// The installer was interrupted before it had made the file system.
    Unfinished,
    /// An encrypted file system.
    Encrypted,
}

/// Reads the signature and the label of a LUKS2 header.
///
/// # Errors
/// The device cannot be read.
pub fn content(device: &str) -> Result<Content> {
    let mut header = [0; 72];
    let read = File::open(device).and_then(|it| it.read_exact_at(&mut header, 0));
    read.with_context(|| format!("cannot read {device}"))?;
    Ok(match (header.starts_with(b"LUKS\xba\xbe"), header[24..].starts_with(b"trilith-new\0")) {
        (false, _) => Content::Plain,
        (true, true) => Content::Unfinished,
        (true, false) => Content::Encrypted,
    })
}

/// Whether the encryption of existing data is incomplete. The header then names a requirement (LUKS2 specification, "Config
/// Object").
///
/// # Errors
/// The device cannot be read.
pub fn is_under_way(device: &str) -> Result<bool> {
    let mut header = vec![0; 16 << 10];
    let read = File::open(device).and_then(|it| it.read_exact_at(&mut header, 0));
    read.with_context(|| format!("cannot read {device}"))?;
    Ok(content(device)? != Content::Plain
        && String::from_utf8_lossy(&header).contains("online-reencrypt"))
}

/// Seals the key of a `/var` that is or will be encrypted. Encrypts an empty one at once, so that the disk never has the
/// bundle as plain text.
///
/// # Errors
/// The machine has no TPM, or the disk cannot be written.
pub fn prepare(esp: &str, var: &str, bundle: &Bundle, is_empty: bool) -> Result<()> {
    let is_wanted = bundle.config.node(bundle.node).is_some_and(|node| node.encrypt_var);
    if !is_wanted && content(var)? == Content::Plain {
        return Ok(());
    }
    run("seal", esp, bundle)?;
    if is_empty { run("format", var, bundle) } else { Ok(()) }
}

/// Calls `work` with the device that has the file system. An encrypted one is opened with the bundle's recovery key.
pub(crate) fn with<T>(
    var: &str,
    bundle: &Bundle,
    work: impl FnOnce(&str) -> Result<T>,
) -> Result<T> {
    if content(var)? == Content::Plain {
        return work(var);
    }
    run("open", var, bundle)
        .context("it is encrypted, and this node's recovery key does not open it")?;
    let result = work(OPEN);
    exec::run("cryptsetup", &["close", OPEN]).and(result)
}

fn run(command: &str, device: &str, bundle: &Bundle) -> Result<()> {
    let key = bundle.secrets.further(Entry::VarKey).context("the bundle has no recovery key")?;
    exec::tell("/usr/lib/trilith/var-encryption", &[command, device], key.reveal()).map(drop)
}
