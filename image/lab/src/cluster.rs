//! A cluster file under test with throw-away secrets, and the virtual cables of its nodes.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{Seek as _, Write as _};
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use age::secrecy::ExposeSecret as _;
use anyhow::{Context, Result, anyhow};
use ipnet::IpNet;
use tempfile::TempDir;
use trilith_config::cluster_file::{Config, Node, NodeNetwork};
use trilith_config::secrets::Secret;
use trilith_config::secrets::needs::all_named;
use trilith_types::names::NodeId;
use trilith_types::yaml::{self, Mapping, Value};

use crate::artifact;
use crate::command::run;

/// A cluster file with a throw-away SSH key, and throw-away secrets beside it.
#[derive(Debug)]
pub struct Cluster {
    config: Config,
    folder: PathBuf,
    /// Removes the folder on drop. `None` for a folder that stays.
    _temporary: Option<TempDir>,
}

impl Cluster {
    /// Copies a cluster file of the repository, puts a new SSH key into it, allows emulation and creates the secrets.
    pub fn sample(path: &Path) -> Result<Self> {
        let folder = TempDir::new().context("cannot make a folder")?;
        let cluster = Self::create(path, folder.path(), &[])?;
        cluster.decline_protection()?;
        cluster.allow_emulation()?;
        Ok(Self { _temporary: Some(folder), ..cluster })
    }

    /// Like [`Cluster::sample`], in a folder that stays for [`Cluster::open`]. `options` are those of
    /// `trilith cluster secrets init`.
    pub fn create(path: &Path, folder: &Path, options: &[&str]) -> Result<Self> {
        let text =
            fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
        fs::create_dir_all(folder).with_context(|| format!("cannot make {}", folder.display()))?;
        let key = folder.join(KEY);
        run(Command::new("ssh-keygen")
            .args(["-q", "-t", "ed25519", "-N", "", "-C", "test", "-f"])
            .arg(&key))?;
        let public = fs::read_to_string(key.with_extension("pub"))?;
        fs::write(folder.join(FILE), with_ssh_key(&text, public.trim())?)?;
        let cluster = Self::open(folder)?;
        cluster.make_secrets(options)?;
        Ok(cluster)
    }

    /// Creates a new cluster with `trilith cluster init WORDS…`, in a folder that stays for [`Cluster::open`]. The SSH
    /// key is the one in its secrets file.
    pub fn init(folder: &Path, words: &[&str]) -> Result<Self> {
        fs::create_dir_all(folder).with_context(|| format!("cannot make {}", folder.display()))?;
        let mut init = Command::new(artifact::program("trilith")?);
        init.args(["cluster", "init", "--recipient", &make_identity(folder)?]).args(words);
        // The keys of the person who runs the test must not get into the cluster file.
        let printed =
            run(init.arg("--output").arg(folder).env("HOME", folder).env_remove("SUDO_USER"))?;
        let cluster = Self::open(folder)?;
        cluster.keep_code(&printed)?;
        let mut show = cluster.trilith(&["secrets", "show"])?;
        let key = run(show.arg("ssh-admin").arg("--identity").arg(cluster.identity()))?;
        let mut file =
            File::options().write(true).create_new(true).mode(0o600).open(cluster.key())?;
        file.write_all(key.as_bytes())?;
        Ok(cluster)
    }

    /// Opens a cluster that [`Cluster::create`] or [`Cluster::init`] made.
    pub fn open(folder: &Path) -> Result<Self> {
        let path = folder.join(FILE);
        let text =
            fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let config = trilith_config::cluster_file::load(&text)
            .map_err(|problems| anyhow!("{}: {problems:#?}", path.display()))?;
        Ok(Self { config, folder: folder.to_owned(), _temporary: None })
    }

    /// Replaces all secrets by new ones, which makes it another cluster.
    pub fn replace_secrets(&self) -> Result<()> {
        [self.at("secrets.age"), self.identity(), self.operator()]
            .iter()
            .try_for_each(fs::remove_file)?;
        self.make_secrets(&[])
    }

    /// The parsed cluster file.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Creates the secrets file like an operator.
    fn make_secrets(&self, options: &[&str]) -> Result<()> {
        let recipient = make_identity(&self.folder)?;
        let printed = run(self
            .trilith(&["secrets", "init"])?
            .args(options)
            .arg("--recipient")
            .arg(recipient))?;
        for name in all_named(&self.config) {
            run(self.set_secret(name.as_str())?.stdin(given(&format!("secret-of-{name}"))?))?;
        }
        // Secrets for any release have no code yet.
        self.keep_code(&if printed.is_empty() { run(&mut self.recovery_code()?)? } else { printed })
    }

    /// Stores a new recovery code in the file [`Cluster::code`], and confirms it.
    fn keep_code(&self, printed: &str) -> Result<()> {
        fs::write(self.code(), printed)?;
        run(self.recovery_code()?.arg("--confirm").stdin(File::open(self.code())?)).map(drop)
    }

    /// `trilith cluster recovery-code`.
    pub fn recovery_code(&self) -> Result<Command> {
        let mut command = self.trilith(&["recovery-code"])?;
        command.arg("--identity").arg(self.at(IDENTITY));
        Ok(command)
    }

    /// The path of the file with the recovery code.
    pub fn code(&self) -> PathBuf {
        self.at("recovery-code")
    }

    /// `trilith cluster secrets set`, which reads the secret from its standard input.
    pub fn set_secret(&self, name: &str) -> Result<Command> {
        let mut set = self.trilith(&["secrets", "set"])?;
        set.args([name, "--yes", "--identity"]).arg(self.at(IDENTITY));
        Ok(set)
    }

    /// Runs `trilith cluster WORDS… CLUSTER_FILE`.
    fn trilith(&self, words: &[&str]) -> Result<Command> {
        let mut command = Command::new(artifact::program("trilith")?);
        command.arg("cluster").args(words).arg(self.at(FILE));
        Ok(command)
    }

    fn at(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// The text of the cluster file, with the SSH key.
    pub fn text(&self) -> Result<String> {
        Ok(fs::read_to_string(self.at(FILE))?)
    }

    /// Changes the cluster file like an operator with an editor. [`Cluster::config`] still returns the old content.
    pub fn edit(&self, change: impl FnOnce(&mut Value)) -> Result<()> {
        let mut file: Value = yaml::from_str(&self.text()?)?;
        change(&mut file);
        fs::write(self.at(FILE), yaml::to_string(&file)?)
            .with_context(|| format!("cannot write {}", self.at(FILE).display()))
    }

    /// Declines the backups, receivers of alerts and room for a failed node that the cluster file does not mention, so
    /// that their absence is no problem in the status.
    pub fn decline_protection(&self) -> Result<()> {
        self.edit(decline)
    }

    /// Lets nodes without KVM have VMs. Containers have none, and neither do most VMs.
    pub fn allow_emulation(&self) -> Result<()> {
        self.edit(|file| file["vms"]["emulation"] = true.into())
    }

    /// Sets the disk with this serial number as the system disk of every node, and removes all OSDs.
    pub fn install_on(&self, serial: &str) -> Result<()> {
        self.edit(|file| {
            let defaults = &mut file["node_defaults"];
            defaults["system_disk"] = Value::Mapping(Mapping::new());
            defaults["system_disk"]["serial"] = serial.into();
            defaults["osds"] = Value::Sequence(Vec::new());
        })
    }

    /// Runs `trilith cluster rotate`, which replaces a secret.
    pub fn rotate(&self, secret: &str) -> Result<()> {
        let mut rotate = self.trilith(&["rotate"])?;
        rotate.args([secret, "--yes", "--identity"]).arg(self.at(IDENTITY));
        run(&mut rotate).map(drop)
    }

    /// Runs `trilith cluster operator MORE…`, which creates an operator's certificate.
    pub fn make_operator(&self, more: &[&str]) -> Result<()> {
        let mut operator = self.trilith(&["operator"])?;
        operator.args(more).args(["--name", "alice", "--identity"]).arg(self.at(IDENTITY));
        run(&mut operator).map(drop)
    }

    /// Runs `trilith node NODE WORDS…` with the certificate from [`Cluster::make_operator`].
    pub fn look(&self, node: &str, words: &[&str]) -> Result<Command> {
        let mut command = Command::new(artifact::program("trilith")?);
        command.arg("node").arg("--cluster").arg(self.at(FILE)).arg(node).args(words);
        Ok(command)
    }

    /// Runs `trilith upgrade FILE WORDS…` with the certificate from [`Cluster::make_operator`].
    pub fn upgrade(&self, words: &[&str]) -> Result<Command> {
        let mut command = Command::new(artifact::program("trilith")?);
        command.arg("upgrade").arg(self.at(FILE)).args(words);
        Ok(command)
    }

    /// Runs `trilith WORDS… --cluster FILE`, such as `trilith vm list`, with the certificate from
    /// [`Cluster::make_operator`].
    pub fn operate(&self, words: &[&str]) -> Result<Command> {
        let mut command = Command::new(artifact::program("trilith")?);
        command.args(words).arg("--cluster").arg(self.at(FILE));
        Ok(command)
    }

    /// Runs `trilith apply FILE WORDS…`, which brings a changed cluster file to the nodes.
    pub fn apply(&self, words: &[&str]) -> Result<Command> {
        self.unlocking("apply", words)
    }

    /// Runs `trilith discover FILE WORDS…`, which finds new servers and proposes a cluster file with them.
    pub fn discover(&self, words: &[&str]) -> Result<Command> {
        self.unlocking("discover", words)
    }

    /// Runs `trilith NAME FILE --yes WORDS…` with the secrets file.
    fn unlocking(&self, name: &str, words: &[&str]) -> Result<Command> {
        let mut command = Command::new(artifact::program("trilith")?);
        command.arg(name).arg(self.at(FILE)).arg("--identity").arg(self.at(IDENTITY));
        command.arg("--yes").args(words);
        Ok(command)
    }

    /// The path of the certificate from [`Cluster::make_operator`], which also contains its key.
    pub fn operator(&self) -> PathBuf {
        self.at("operator.pem")
    }

    /// The path of the cluster file.
    pub fn file(&self) -> PathBuf {
        self.at(FILE)
    }

    /// The path of the age key that decrypts the secrets file.
    pub fn identity(&self) -> PathBuf {
        self.at(IDENTITY)
    }

    /// The path of the private SSH key.
    pub fn key(&self) -> PathBuf {
        self.at(KEY)
    }

    /// One node of the cluster file.
    pub fn node(&self, id: u16) -> Result<&Node> {
        self.config.node(NodeId::try_from(id)?).with_context(|| format!("no node {id}"))
    }

    /// The node bundle that `trilith cluster bundle` creates for a node.
    pub fn bundle(&self, id: u16) -> Result<String> {
        let output = self.at(&format!("bundle-{id}.yaml"));
        let mut bundle = self.trilith(&["bundle"])?;
        bundle.args(["--node", &id.to_string(), "--identity"]).arg(self.at(IDENTITY));
        run(bundle.arg("--output").arg(&output))?;
        Ok(fs::read_to_string(output)?)
    }

    /// Runs `trilith usb` with a release's image, and returns the path of the boot medium with the bundles of all
    /// nodes, in the cluster's folder.
    pub fn medium(&self, image: &Path) -> Result<PathBuf> {
        let output = self.at("medium.raw");
        run(&mut self.usb(image, &output)?)?;
        Ok(output)
    }

    /// Runs `trilith usb` with this output file.
    pub fn usb(&self, image: &Path, output: &Path) -> Result<Command> {
        let mut usb = Command::new(artifact::program("trilith")?);
        usb.arg("usb").arg(self.at(FILE)).arg("--image").arg(image).arg("--output").arg(output);
        usb.arg("--identity").arg(self.at(IDENTITY)).arg("--yes");
        Ok(usb)
    }

    /// The decrypted secrets file.
    pub fn secrets(&self) -> Result<Value> {
        let identity = fs::read_to_string(self.at(IDENTITY))?;
        let identity: age::x25519::Identity =
            identity.parse().map_err(|reason| anyhow!("the age identity: {reason}"))?;
        let secrets = age::decrypt(&identity, &fs::read(self.at(SECRETS))?)?;
        Ok(yaml::from_slice(&secrets)?)
    }

    /// Signs the changed text of a bundle with the cluster's authority, so that a node refuses the bundle for its
    /// content and not for its signature.
    pub fn sign(&self, bundle: &str) -> Result<String> {
        let secrets = self.secrets()?;
        let key = secrets["authority"]["current"]["key"].as_str().context("no authority")?;
        let signed = bundle.split_once('\n').filter(|(line, _)| line.starts_with("# signature"));
        let body = signed.map_or(bundle, |(_, body)| body);
        Ok(trilith_config::bundle::sign(body, &Secret::from(key.to_owned()))?)
    }
}

/// Files in the cluster's folder: the cluster file, the private SSH key, the age key of the secrets file, the secrets
/// file.
const FILE: &str = "cluster.yaml";
const KEY: &str = "key";
const IDENTITY: &str = "identity";
const SECRETS: &str = "secrets.age";

/// Creates an age key for the secrets file in this folder, and returns its public half. A passphrase would cost a second
/// each time, to derive a key from it.
fn make_identity(folder: &Path) -> Result<String> {
    #[expect(deprecated, reason = "operators have X25519 keys")]
    let identity = age::x25519::Identity::generate();
    fs::write(folder.join(IDENTITY), identity.to_string().expose_secret())?;
    Ok(identity.to_public().to_string())
}

/// A file for standard input with this text.
fn given(text: &str) -> Result<File> {
    let mut file = tempfile::tempfile()?;
    file.write_all(text.as_bytes())?;
    file.rewind()?;
    Ok(file)
}

fn decline(file: &mut Value) {
    let none = || Value::Mapping(Mapping::new());
    let declined = [
        ("backups", "schedules", none()),
        ("alerts", "receivers", none()),
        ("vms", "survive", 0.into()),
    ];
    for (section, key, value) in declined {
        if file[section][key].is_null() {
            file[section][key] = value;
        }
    }
}

fn with_ssh_key(text: &str, key: &str) -> Result<String> {
    let mut cluster: Value = yaml::from_str(text)?;
    if cluster["ssh"].is_null() {
        cluster["ssh"] = Value::Mapping(Mapping::new());
    }
    cluster["ssh"]["keys"] = Value::Sequence(vec![Value::from(key)]);
    Ok(yaml::to_string(&cluster)?)
}

/// The peer's addresses. The first is the gateway's address if it is in the subnet, otherwise the highest free address
/// but the last of the subnet, both with the prefix length; the second is a gateway outside the subnet, such as a
/// link-local one. For a node with a single address, there is only the gateway, with the node as its other end.
pub fn peer_addresses(
    own: IpNet,
    gateway: Option<IpAddr>,
    taken: &BTreeSet<IpAddr>,
) -> Vec<String> {
    if own.prefix_len() == own.max_prefix_len() {
        return gateway.iter().map(|gateway| format!("{gateway} peer {own}")).collect();
    }
    let before = |step: u32| match own.broadcast() {
        IpAddr::V4(last) => IpAddr::from(u32::from(last).saturating_sub(step).to_be_bytes()),
        IpAddr::V6(last) => {
            IpAddr::from(u128::from(last).saturating_sub(step.into()).to_be_bytes())
        }
    };
    let inside = gateway.filter(|gateway| own.contains(gateway));
    // One of `taken.len() + 1` addresses is always free.
    let last = u32::try_from(taken.len()).unwrap_or(u32::MAX - 2) + 2;
    let free = (2..=last).map(before).find(|address| !taken.contains(address));
    let neighbour = inside.or(free).unwrap_or_else(|| before(2));
    let mut addresses = vec![format!("{neighbour}/{}", own.prefix_len())];
    let length = own.max_prefix_len().min(64);
    addresses
        .extend(gateway.filter(|_| inside.is_none()).map(|outside| format!("{outside}/{length}")));
    addresses
}

/// The pings that the peer must be able to send: each address of the node with the largest payload that fits into the
/// network's MTU without fragmentation.
pub fn pings(networks: &[NodeNetwork]) -> Vec<(IpAddr, u32)> {
    networks
        .iter()
        .flat_map(|network| {
            network.addresses.iter().map(move |a| (a.address.addr(), u32::from(network.mtu)))
        })
        .map(|(address, mtu)| match address {
            IpAddr::V4(_) => (address, mtu - 20 - 8), // headers of IPv4 and ICMP
            IpAddr::V6(_) => (address, mtu - 40 - 8), // headers of IPv6 and ICMPv6
        })
        .collect()
}
