//! Contract tests: each is one function over the interface of a client, which a model and its real service both pass.

use anyhow::{Result, ensure};

pub mod ceph; // volumes and the blocklist
pub mod libvirt; // the life of a VM
pub mod nftables; // the sets with which the kernel ends a lease
pub mod zookeeper; // versions, transactions, sessions, watches and access lists

/// Fails with all errors among these results, each in a line. The first one may have caused later ones.
pub fn all(results: impl IntoIterator<Item = Result<()>>) -> Result<()> {
    let errors = results.into_iter().filter_map(Result::err);
    let lines: Vec<String> = errors.map(|error| format!("{error:#}")).collect();
    ensure!(lines.is_empty(), "{}", lines.join("\n"));
    Ok(())
}
