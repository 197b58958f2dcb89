//! `trilith cluster init`: creates a commented cluster file, the secrets file, and the keys that sign releases.

pub(crate) mod own_keys; // the public SSH keys of the owner

use std::path::{Path, PathBuf};

use anyhow::{anyhow, ensure};
use clap::{Args, ValueEnum};
use trilith_config::cluster_file::Problem;
use trilith_config::recovery::Code;
use trilith_protocol::discover::copies;
use trilith_types::names::ClusterName;

use super::access::{NAME as SECRETS, PASSPHRASE};
use super::file::{NAME as CLUSTER, typed};
use super::store::ClusterSecrets;
use super::vault::{Lock, Protection};
use super::{gitignore, make, recovery};
use crate::exec::quoted;
use crate::exit::Exit;
use crate::output::NewFiles;
use crate::release::keys;

/// The commented example of a cluster file.
const TEMPLATE: &str = include_str!("init/cluster.yaml");

/// The end of a new cluster file, up to the digest of its keys.
const UPDATE: &str = "
# `trilith upgrade --download` or `--build` gets a release, signs it with the keys in the folder `signing`, and sends it to
# the coordinators. For production, move signing/offline.age to a removable disk: see docs/guides/releases.md.
update:
  source: cluster
  trust:";

/// Placeholders in the example for the name of the cluster and the public SSH key.
const NAME: &str = "CLUSTER_NAME";
const KEY: &str = "SSH_PUBLIC_KEY";

/// Create the cluster file and the secrets file of a new cluster.
///
/// The cluster file is a commented example, in which `trilith discover` enters
/// your network and servers. The secrets file holds every key of the cluster. It is
/// encrypted for age recipients or with a passphrase, which the commands that
/// use it ask for. The keys that sign releases are encrypted in the same way, in
/// the folder `signing`. Keep all of it in git if you like: a .gitignore leaves
/// out files with readable secrets.
///
/// The command prints the recovery code, with which `trilith cluster recover`
/// rebuilds this folder. Your public keys in ~/.ssh may log in to the nodes.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Name of the cluster: letters, digits and '-'.
    #[arg(value_parser = cluster_name)]
    name: ClusterName,
    /// Folder for cluster.yaml and secrets.age; created if it does not exist.
    #[arg(long, value_name = "DIR", default_value = ".")]
    output: PathBuf,
    /// Number of servers in the example; two get a witness. A cluster can grow later.
    #[arg(long, value_name = "N", default_value = "3")]
    servers: Servers,
    #[command(flatten)]
    protection: Protection,
}

/// The size of a new cluster.
#[derive(Debug, Clone, Copy, ValueEnum)]
enum Servers {
    #[value(name = "1")]
    One,
    #[value(name = "2")]
    Two,
    #[value(name = "3")]
    Three,
}

fn cluster_name(text: &str) -> Result<ClusterName, String> {
    ClusterName::try_from(text.to_owned()).map_err(|error| error.to_string())
}

/// Runs the command.
pub(crate) fn run(options: &Options) -> anyhow::Result<Exit> {
    let Options { name, output, servers, protection } = options;
    let (file, path) = (output.join(CLUSTER), output.join(SECRETS));
    for there in [&file, &path] {
        ensure!(!there.exists(), "{} exists already; it is not overwritten", there.display());
    }
    ensure!(output.is_dir() || !output.exists(), "{} is not a folder", output.display());
    let lock = protection.lock("secrets file", PASSPHRASE)?;
    let (key, public) = make::ssh_key(&format!("admin@{name}"))?;
    let own = own_keys::find();
    let lines = own.iter().map(|(_, key)| own_keys::item(key));
    let public = std::iter::once(public).chain(lines).collect::<Vec<_>>().join("\n    - ");
    let text = match servers {
        Servers::One => for_one_server(&cluster_file(name, &public)),
        Servers::Two => for_two_servers(&cluster_file(name, &public)),
        Servers::Three => cluster_file(name, &public),
    };
    let config = trilith_config::cluster_file::load(&text)
        .map_err(|problems| anyhow!("the template has errors: {}", reasons(&problems)))?;
    let mut secrets = make::cluster(&config, lock.recipients(), super::now())?;
    secrets.ssh_admin = Some(key);
    let code = create(output, &text, &lock, secrets)?;
    for (path, _) in own {
        eprintln!("added {} to `ssh.keys`: it may log in as root", path.display());
    }
    next_steps(&file, &path, &code)?;
    Ok(Exit::Ok)
}

/// Writes the folder of a new cluster: the signing keys, the secrets with a recovery code, and the cluster file, which is `text`
/// with an `update` section. Returns the code.
pub(super) fn create(
    output: &Path,
    text: &str,
    lock: &Lock,
    mut secrets: ClusterSecrets,
) -> anyhow::Result<Code> {
    let code = recovery::create(&mut secrets)?;
    let mut new = NewFiles::begin();
    new.folder(output)?;
    let (trust, plain) = keys::for_cluster(&output.join(keys::FIRST), lock, &mut new)?;
    // The owner may move the offline keys away before any other command.
    let open = |file: &Path| {
        plain
            .iter()
            .find(|(it, _)| it.file_name() == file.file_name())
            .map(|(_, keys)| keys.clone())
    };
    recovery::follow(&output.join(CLUSTER), &open, &mut secrets)?;
    new.private(&output.join(SECRETS), &lock.seal(&secrets)?)?;
    new.public(&output.join(CLUSTER), format!("{text}{UPDATE} \"{trust}\"\n").as_bytes())?;
    gitignore::prepare(output, &mut new)?;
    new.keep();
    Ok(code)
}

/// Names the signing keys beside a new cluster file, and prints its recovery code.
pub(super) fn show_keys(file: &Path, code: &Code) -> anyhow::Result<()> {
    let signing = file.with_file_name(keys::FIRST);
    eprintln!("created {}: the keys that sign upgrades", signing.display());
    recovery::code::show(code, file)
}

/// Returns the text of the cluster file for a new cluster.
pub(super) fn cluster_file(name: &ClusterName, public_key: &str) -> String {
    TEMPLATE.replace(NAME, name.as_str()).replace(KEY, public_key)
}

/// Changes the example to a single server with two disks for Ceph.
pub(super) fn for_one_server(example: &str) -> String {
    let others = example.find("  - id: 2").zip(example.find("\n# SSH keys"));
    let others = others.map_or("", |(from, to)| &example[from..to]);
    let ceph = format!("\n{}", copies::ONE_SERVER);
    let changes = [
        ("three nodes that have one NIC each", "one node that has one NIC"),
        ("coordinators: [1, 2, 3]", "coordinators: [1]"),
        ("the only NVMe disk of", "two NVMe disks of"),
        ("min_size: 400GB}\n", "min_size: 400GB}\n      count: 2\n"),
        (others, ceph.as_str()),
        (copies::RESERVE, copies::NO_RESERVE),
    ];
    changed(example, &changes)
}

/// Changes the example to two servers and their witness.
pub(super) fn for_two_servers(example: &str) -> String {
    let witness = "name: witness\n    witness: true # only votes: a mini PC or a VM elsewhere, with 2 GiB of memory and a system disk\n";
    let ceph = format!("\n{}\n# SSH keys", copies::FOUR);
    let changes = [
        ("three nodes that have", "two servers and a witness that have"),
        ("name: hv3\n", witness),
        ("the only NVMe disk of", "two NVMe disks of"),
        ("min_size: 400GB}\n", "min_size: 400GB}\n      count: 2\n"),
        ("\n# SSH keys", ceph.as_str()),
    ];
    changed(example, &changes)
}

fn changed(example: &str, changes: &[(&str, &str)]) -> String {
    changes.iter().fold(example.to_owned(), |text, (old, new)| text.replacen(old, new, 1))
}

fn reasons(problems: &[Problem]) -> String {
    problems.iter().map(|problem| problem.reason.as_str()).collect::<Vec<_>>().join("; ")
}

fn next_steps(file: &Path, path: &Path, code: &Code) -> anyhow::Result<()> {
    eprintln!("created {}: the cluster file, which `trilith discover` completes", file.display());
    eprintln!("created {}: the keys of the cluster", path.display());
    show_keys(file, code)?;
    eprintln!("then write a USB stick, boot your servers from it, and find them:");
    eprintln!("  trilith usb{} --discover --output /dev/sdX", typed(file));
    eprintln!("  trilith discover{} --output {}", typed(file), quoted(file.as_os_str()));
    Ok(())
}
