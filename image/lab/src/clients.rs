//! Clients of a cluster in the lab. They run beside its nodes with the image's own libraries, so they see what the
//! cluster's users see. Each client is a program that prints its observations as JSON, one object per line.

pub mod watchers; // observes the services each second
pub mod writers; // writes all the time

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, ChildStdout, Stdio};
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::lab::{Container, Lab, Switch};
use crate::quorums::{address, nodes};

/// A running client and its output. The client ends when this value is dropped.
#[derive(Debug)]
struct Client<T> {
    child: Child,
    says: Receiver<Result<T>>,
}

impl<T: DeserializeOwned + Send + 'static> Client<T> {
    /// Starts a program from the folder that is mounted as /mnt.
    fn start(lab: &Lab, folder: &Path, words: &[&str]) -> Result<Self> {
        let mut command = lab.in_image("python3", folder);
        // An own process group: Ctrl-C reaches only the program that started the client, and the client ends with it.
        command.args(words).stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0);
        let mut child = command.spawn().context("cannot start a client")?;
        let stdout = child.stdout.take().context("a client has no stdout")?;
        let (sender, says) = channel();
        thread::spawn(move || listen(stdout, &sender));
        Ok(Self { child, says })
    }

    /// Waits for the client's next output.
    fn next(&self, patience: Duration) -> Result<T> {
        self.says.recv_timeout(patience).context("a client says nothing more")?
    }

    /// The client's output since the last call.
    fn news(&self) -> Result<Vec<T>> {
        let mut news = Vec::new();
        loop {
            match self.says.try_recv() {
                Ok(said) => news.push(said?),
                Err(TryRecvError::Empty) => return Ok(news),
                Err(TryRecvError::Disconnected) => bail!("a client has ended by itself"),
            }
        }
    }

    /// Asks the client to finish.
    fn close(&mut self) {
        drop(self.child.stdin.take());
    }
}

impl<T> Drop for Client<T> {
    fn drop(&mut self) {
        let _ended = self.child.kill().and_then(|()| self.child.wait());
    }
}

/// Makes the nodes of a lab accept the lab's own addresses like those of nodes, because clients run there and outlive
/// every node. `layer` is laid over the nodes' root.
pub(crate) fn admit(layer: &Path, switches: &[Switch]) -> Result<()> {
    let addresses = switches.iter().flat_map(|switch| &switch.addresses);
    let add = |address: &str| {
        let set = if address.contains(':') { "nodes_v6" } else { "nodes_v4" };
        let add = format!("-/usr/sbin/nft add element inet trilith {set} {{ {address} }}");
        format!("ExecStartPost={add}\nExecReload={add}\n")
    };
    let lines: String =
        addresses.filter_map(|address| address.split(['/', ' ']).next()).map(add).collect();
    let folder = layer.join("etc/systemd/system/nftables.service.d");
    fs::create_dir_all(&folder)?;
    Ok(fs::write(folder.join("lab.conf"), format!("[Service]\n{lines}"))?)
}

/// Forwards the client's output until the client ends or the receiver is dropped.
fn listen<T: DeserializeOwned>(stdout: ChildStdout, sender: &Sender<Result<T>>) {
    for line in BufReader::new(stdout).lines().map_while(Result::ok) {
        let said = serde_json::from_str(&line).with_context(|| format!("a client says: {line}"));
        if sender.send(said).is_err() {
            return;
        }
    }
}

/// Writes addresses, certificate, passwords and keys into a client's folder. The client connects to the nodes in `all`.
fn furnish(lab: &Lab, all: &[Container<'_>], folder: &Path) -> Result<()> {
    let coordinators = nodes(lab)?;
    let is_full = |it: &&Container<'_>| it.config().is_ok_and(|it| !it.witness);
    let node = coordinators.iter().find(is_full).context("no coordinator")?;
    for (name, path) in [
        ("ceph.conf", "/etc/ceph/ceph.conf"),
        ("ceph.keyring", "/run/trilith/agent/ceph.client.admin.keyring"),
    ] {
        fs::write(folder.join(name), node.shell(&format!("cat {path}"))?)?;
    }
    for name in ["authority.pem", "node.pem", "node.key"] {
        fs::write(folder.join(name), of_the_controller(node, name)?)?;
    }
    // libpq refuses a key that others may read.
    fs::set_permissions(folder.join("node.key"), fs::Permissions::from_mode(0o600))?;
    let members = all.iter().map(|node| Ok((node.name(), address(node)?.to_string())));
    let members: Vec<(&str, String)> = members.collect::<Result<_>>()?;
    let told = json!({
        "members": members,
        "account": account(node)?,
        "postgres": {
            "port": lab.cluster().config().settings.postgres.port,
            "password": password(node)?,
        },
    });
    Ok(fs::write(folder.join("told.json"), told.to_string())?)
}

/// The agents' account in ZooKeeper, which the rollout program uses as well.
pub fn account(node: &Container<'_>) -> Result<String> {
    let settings = of_the_controller(node, "settings.json")?;
    let settings: serde_json::Value = serde_json::from_str(&settings)?;
    Ok(format!("trilith:{}", settings["password"].as_str().context("no password")?))
}

/// Reads a file of the rollout program.
fn of_the_controller(node: &Container<'_>, name: &str) -> Result<String> {
    node.shell(&format!("cat /run/trilith/controller/{name}"))
}

fn password(node: &Container<'_>) -> Result<String> {
    let file = node.shell("grep -v '^#' /run/trilith/patroni/patroni.yml")?;
    let file: serde_json::Value = serde_json::from_str(&file)?;
    let password = &file["postgresql"]["authentication"]["superuser"]["password"];
    Ok(password.as_str().context("no password")?.to_owned())
}
