//! `trilith cluster`: new clusters, their secrets, node bundles and certificates.

mod access; // finds and opens the secrets file
mod authority; // issues certificates
pub(crate) mod config; // `trilith config`: checks and explains the cluster file
pub(crate) mod file; // `--cluster FILE`
pub(crate) mod gitignore; // keeps files with secrets out of git
mod import; // `config import`
mod init; // `cluster init`
pub(crate) mod make; // generates secrets
pub(crate) mod nodes; // finds the node that a command line names
pub(crate) mod operator; // `cluster operator`
mod operator_authority; // the authority that signs for operators
mod past; // the editions and nodes that the secrets file remembers
pub(crate) mod recovery; // the recovery code and its kit
pub(crate) mod replacement; // new secrets for those of a lost server
mod rotate; // `cluster rotate`
mod secrets; // `cluster secrets`
mod services; // certificates of single services
mod site_certificate; // the site's own certificate for the API
mod store; // the content of the secrets file
#[cfg(test)]
mod tests;
mod unlocked; // the open secrets file, for new bundles of running nodes
pub(crate) mod vault; // files encrypted with age

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use time::OffsetDateTime;
use trilith_cluster::apply::coordinators::{Coordinators, with_coordinators};
use trilith_config::bundle::{Bundle, BundleError, reset};
use trilith_config::cluster_file::{Config, Node};
use trilith_config::edition::Edition;
use trilith_config::operators::{self, Right};
use trilith_config::recovery::{Kit, holders};
use trilith_config::secrets::Secret;
use trilith_types::names::{NodeId, SecretName};

use crate::exit::{self, Exit};
use crate::output::write_private;
use crate::remote::apply::{replace, survive};
use crate::remote::{availability, selftest};
use store::ClusterSecrets;
use vault::Vault;

pub(crate) use access::Access;
pub(crate) use file::{ClusterFile, ClusterOption};
pub(crate) use init::own_keys;
pub(crate) use make::random;
pub(crate) use store::KeyPair;
pub(crate) use unlocked::Unlocked;

/// Create and test a cluster, and control its secrets and high availability.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Init(init::Options),
    Recover(recovery::rebuild::Options),
    RecoveryCode(recovery::code::Options),
    #[command(subcommand)]
    Secrets(secrets::Command),
    Bundle(BundleOptions),
    Operator(operator::Options),
    Rotate(rotate::Options),
    ReplaceNode(replace::Options),
    ReplaceCephKeys(replace::ceph_keys::Options),
    #[command(flatten)]
    Availability(availability::Command),
    Survive(survive::Options),
    Test(selftest::Options),
}

/// Write the node bundle of one node.
///
/// A node bundle holds the cluster file, the node's ID and the secrets that
/// this node needs. `trilith usb` and `trilith netboot` create the bundles that
/// they need themselves.
///
/// Secrets that are missing, such as the keys of a new node, are created and
/// saved in the secrets file. Certificates are renewed when half of their
/// lifetime is over, or when the names in them have changed.
///
/// Nodes communicate only with nodes that their own bundle lists: give every
/// node a new bundle after adding one to the cluster file.
#[derive(Debug, Args)]
pub(crate) struct BundleOptions {
    #[command(flatten)]
    cluster: ClusterFile,
    /// ID or name of the node.
    #[arg(long, value_name = "NODE")]
    node: String,
    #[command(flatten)]
    access: Access,
    /// File to write, readable by its owner only [default: standard output]
    #[arg(long, value_name = "PATH")]
    output: Option<PathBuf>,
}

/// Runs a command.
pub(crate) fn run(command: Command) -> anyhow::Result<Exit> {
    match command {
        Command::Init(options) => init::run(&options),
        Command::Recover(options) => recovery::rebuild::run(&options),
        Command::RecoveryCode(options) => recovery::code::run(&options),
        Command::Secrets(command) => secrets::run(command),
        Command::Bundle(options) => bundle(&options),
        Command::Operator(options) => operator::run(&options),
        Command::Rotate(options) => rotate::run(&options),
        Command::ReplaceNode(options) => replace::run(&options),
        Command::ReplaceCephKeys(options) => replace::ceph_keys::run(&options),
        Command::Availability(command) => availability::run(&command),
        Command::Survive(options) => survive::run(&options),
        Command::Test(options) => selftest::run(&options),
    }
}

/// A cluster file without errors.
#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) file: PathBuf,
    pub(crate) text: String,
    pub(crate) config: Config,
}

impl Cluster {
    /// Reads a cluster file. If it has errors, prints them and returns the exit code.
    pub(crate) fn read(file: &Path) -> anyhow::Result<Result<Self, Exit>> {
        let text = config::read(file)?;
        match trilith_config::cluster_file::load(&text) {
            Ok(config) => Ok(Ok(Self { file: file.to_owned(), text, config })),
            Err(problems) => {
                config::complain(file, &text, &problems)?;
                Ok(Err(Exit::BadConfig))
            }
        }
    }

    /// Reads a cluster file, but never standard input, and prints nothing. `None`: it is missing or has errors.
    pub(crate) fn read_quietly(file: &Path) -> Option<Self> {
        let text = file.is_file().then(|| config::read(file).ok()).flatten()?;
        let config = trilith_config::cluster_file::load(&text).ok()?;
        Some(Self { file: file.to_owned(), text, config })
    }

    /// The same cluster file with another list of coordinators.
    pub(crate) fn with_coordinators(&self, list: &Coordinators) -> anyhow::Result<Self> {
        let changed = with_coordinators(&self.text, list);
        let (text, config) = changed.with_context(|| {
            let file = self.file.display();
            format!("cannot change the list of coordinators in {file}: write `coordinators: [1, 2, 3]` on a line of its own")
        })?;
        Ok(Self { file: self.file.clone(), text, config })
    }

    /// The read-only operator certificate in the secrets file.
    pub(crate) fn operator(&self, access: &Access) -> anyhow::Result<Secret> {
        let (_vault, secrets) = self.open(access)?;
        Ok(secrets.operator.with_authority(&secrets.authority))
    }

    /// Creates a certificate that allows upgrades, for one run of a command.
    pub(crate) fn admin(&self, access: &Access, name: &str, days: i64) -> anyhow::Result<Secret> {
        let (_vault, secrets) = self.open(access)?;
        let subject = operators::subject(Right::Upgrade, Some(name)).context("an invalid name")?;
        let life = time::Duration::days(days);
        let pair = make::person(&secrets.operator_signer(), &subject, life, now())?;
        Ok(pair.with_authority(&secrets.authority))
    }

    /// Creates a key for servers that wait to be found, and its certificate.
    pub(crate) fn discover_key(&self, access: &Access) -> anyhow::Result<Secret> {
        let (_vault, secrets) = self.open(access)?;
        let pair = make::new_server(&secrets.authority.current, now())?;
        Ok(pair.trusting(&secrets.operator_authorities()))
    }

    /// Brings the secrets up to date with the cluster file and the files beside it, without saving them.
    fn complete(&self, vault: &Vault, secrets: &mut ClusterSecrets) -> anyhow::Result<()> {
        make::complete(secrets, &self.config, now())?;
        site_certificate::store(self, secrets, now())?;
        recovery::follow(&self.file, &|path| vault.decrypt_other(path), secrets)
    }

    /// Opens the cluster's secrets file.
    fn open(&self, access: &Access) -> anyhow::Result<(Vault, ClusterSecrets)> {
        let (vault, secrets) = access.open(&self.file)?;
        ensure!(
            secrets.cluster == self.config.name,
            "{} describes the cluster {}, but the secrets file belongs to the cluster {}",
            self.file.display(),
            self.config.name,
            secrets.cluster
        );
        Ok((vault, secrets))
    }
}

fn bundle(options: &BundleOptions) -> anyhow::Result<Exit> {
    let BundleOptions { cluster, node, access, output } = options;
    let file = cluster.path();
    let cluster = match Cluster::read(file)? {
        Ok(cluster) => cluster,
        Err(exit) => return Ok(exit),
    };
    let node = match nodes::find(&cluster.config, file, node) {
        Ok(node) => node.id,
        Err(reason) => return Ok(exit::usage(&reason)),
    };
    let bundles = match cluster.bundles(&[node], access)? {
        Ok(bundles) => bundles,
        Err(exit) => return Ok(exit),
    };
    let Some((_, bundle)) = bundles.first() else { return Ok(Exit::Failed) };
    match output {
        None => {
            config::print(bundle)?;
            gitignore::add_standard_output();
        }
        Some(path) => {
            write_private(path, bundle.as_bytes())
                .with_context(|| format!("cannot write {}", path.display()))?;
            eprintln!("wrote {}: node bundle of node {node}, with its secrets", path.display());
            gitignore::add(path);
        }
    }
    Ok(Exit::Ok)
}

impl Cluster {
    /// The checked content of the cluster file.
    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    /// Creates the bundles of these nodes. If a secret that the cluster file names is not set, prints its name and
    /// returns the exit code.
    pub(crate) fn bundles(
        &self,
        nodes: &[NodeId],
        access: &Access,
    ) -> anyhow::Result<Result<Vec<(NodeId, String)>, Exit>> {
        self.bundles_erasing(nodes, None, access)
    }

    /// Like [`Self::bundles`]. The bundle of the node `erased` permits its medium to erase that node once.
    pub(crate) fn bundles_erasing(
        &self,
        nodes: &[NodeId],
        erased: Option<NodeId>,
        access: &Access,
    ) -> anyhow::Result<Result<Vec<(NodeId, String)>, Exit>> {
        let nodes: Vec<&Node> = nodes.iter().filter_map(|id| self.config.node(*id)).collect();
        let (vault, mut secrets) = self.open(access)?;
        let before = secrets.clone();
        self.complete(&vault, &mut secrets)?;
        let incomplete = secrets != before;
        let edition = past::next_edition(&mut secrets, now().unix_timestamp().cast_unsigned());
        // Save the secrets before handing out the bundles, so that a key that a node has is never lost.
        match vault.save(&secrets) {
            // For example, the file is read-only. Then the edition follows from the clock alone.
            Err(error) if !incomplete => {
                exit::note(&format!(
                    "cannot save the edition of these bundles; nodes tell which bundle is newer by the clock of this \
                     machine: {error:#}"
                ));
            }
            saved => saved?,
        }
        let missing = nodes.iter().flat_map(|node| secrets.missing(&self.config, node));
        let missing: BTreeSet<SecretName> = missing.collect();
        if !missing.is_empty() {
            for name in &missing {
                exit::note(&secrets::how_to_set(&self.file, name));
            }
            return Ok(Err(Exit::Failed));
        }
        let kit = recovery::kit(&self.text, &secrets, edition)?;
        let bundle = |node: &&Node| {
            let mut text = text(self, node, &secrets, edition, kit.as_ref())?;
            if erased == Some(node.id) {
                text = reset::permit(&text, &secrets.authority.current.key)?;
            }
            Ok((node.id, text))
        };
        Ok(Ok(nodes.iter().map(bundle).collect::<anyhow::Result<_>>()?))
    }
}

fn text(
    cluster: &Cluster,
    node: &Node,
    secrets: &ClusterSecrets,
    edition: Edition,
    kit: Option<&Kit>,
) -> anyhow::Result<String> {
    if let Some(replacement) = secrets.replacement().filter(|it| it.nodes.contains(&node.id)) {
        anyhow::bail!(replacement.unfinished());
    }
    let share = secrets.share(&cluster.config, node);
    let mut share = share.context("the secrets file has no keys for this node")?;
    share.recovery = kit.filter(|_| holders(&cluster.config).contains(&node.id)).cloned();
    let signer = &secrets.authority.current.key;
    match Bundle::write(node.id, &cluster.text, &share, edition, signer) {
        Ok(bundle) => Ok(bundle),
        Err(BundleError::BadSecrets(problems)) => {
            let problems: Vec<String> = problems.iter().map(ToString::to_string).collect();
            anyhow::bail!(
                "the secrets file does not match the cluster file: {}",
                problems.join("; ")
            )
        }
        Err(error) => Err(error).context("cannot create the node bundle"),
    }
}

/// Returns the current time. No other function of this module reads the clock.
fn now() -> OffsetDateTime {
    OffsetDateTime::now_utc()
}
