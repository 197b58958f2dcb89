//! `trilith cluster operator`: creates a certificate with which a person can access the nodes.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use time::Duration;
use trilith_config::operators::{self, Right};

use super::store::Authority;
use super::{Access, Cluster, ClusterFile, gitignore, make};
use crate::exit::{self, Exit};
use crate::output;

/// Default name of the certificate file, beside the cluster file. `trilith node` and `trilith upgrade` look for it
/// there.
pub(crate) const FILE: &str = "operator.pem";

/// Create a certificate for a person who works with the nodes.
///
/// It allows reading the status, journal, network and disks of every node
/// (`trilith node`). With --admin, it also allows upgrades (`trilith upgrade`)
/// and changes of VMs, images and rights (`trilith vm`, `trilith image`,
/// `trilith token`). `trilith operator revoke` revokes it before it expires.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    cluster: ClusterFile,
    /// Name of the person, one word; the nodes log it.
    #[arg(long, value_name = "WORD")]
    name: Option<String>,
    /// Also allow upgrades of the cluster, and changes of VMs, images and rights.
    #[arg(long)]
    admin: bool,
    /// Days until the certificate expires.
    #[arg(long, value_name = "DAYS", default_value_t = 90, value_parser = clap::value_parser!(u32).range(1..=1825))]
    days: u32,
    #[command(flatten)]
    access: Access,
    /// File for the certificate and its key, readable by its owner only
    /// [default: operator.pem beside the cluster file]
    #[arg(long, value_name = "PATH")]
    output: Option<PathBuf>,
    /// Replace the certificate of another person in the file.
    #[arg(long)]
    force: bool,
}

/// Runs the command.
pub(crate) fn run(options: &Options) -> anyhow::Result<Exit> {
    let Options { cluster, name, admin, days, access, output, force } = options;
    let file = cluster.path();
    let right = if *admin { Right::Upgrade } else { Right::Look };
    let Some(subject) = operators::subject(right, name.as_deref()) else {
        return Ok(exit::usage("--name takes one word of letters, digits, '.', '_' and '-'"));
    };
    let cluster = match Cluster::read(file)? {
        Ok(cluster) => cluster,
        Err(exit) => return Ok(exit),
    };
    let path = output.clone().unwrap_or_else(|| file.with_file_name(FILE));
    if let Some(other) = other(&path, name.as_deref()).filter(|_| !force) {
        bail!(
            "{} has the certificate of {other}: name another file with --output, or add --force to replace it",
            path.display()
        );
    }
    let (_vault, secrets) = cluster.open(access)?;
    let life = Duration::days((*days).into());
    let pair = make::person(&secrets.lasting_signer(), &subject, life, super::now())?;
    let text = pair.with_authority(&secrets.authority);
    output::write_private(&path, text.reveal().as_bytes())
        .with_context(|| format!("cannot write {}", path.display()))?;
    eprintln!("wrote {}: certificate for {subject}, valid for {days} days", path.display());
    if secrets.has_lost_operators() {
        exit::note("after a recovery, the nodes accept it from the first `trilith apply` on");
    }
    gitignore::add(&path);
    Ok(Exit::Ok)
}

/// Returns the name in the operator certificate of a file if it belongs to another person than `name`.
fn other(path: &Path, name: Option<&str>) -> Option<String> {
    // Reading a pipe would wait forever.
    let text = if path.is_file() { fs::read(path).ok()? } else { return None };
    let present = output::operator(&text)?.name;
    let (_, person) = present.split_once(':')?;
    (Some(person) != name).then(|| present.clone())
}

/// Replaces the trusted authorities in a certificate file, if it exists and belongs to this cluster.
pub(super) fn trust(path: &Path, authority: &Authority) -> anyhow::Result<()> {
    const END: &str = "-----END CERTIFICATE-----\n";
    let text = path.is_file().then(|| fs::read_to_string(path).ok()).flatten().unwrap_or_default();
    let trusted = authority.trusted();
    let is_ours = |old: &str| trusted.split_inclusive(END).any(|it| old.contains(it));
    match text.split_once(END) {
        Some((own, old)) if old != trusted && is_ours(old) => {
            output::write_private(path, format!("{own}{END}{trusted}").as_bytes())
                .with_context(|| format!("cannot write {}", path.display()))
        }
        _ => Ok(()),
    }
}
