//! Requests the node bundle for this machine, encrypted to a new key. The operator compares the fingerprint of the key
//! at both consoles, and so verifies that the request is from this machine.

use std::fs::{self, OpenOptions};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

use age::Decryptor;
use age::x25519::Identity;
use anyhow::{Context as _, Result};
use hyper::StatusCode;
use serde_json::json;
use trilith_config::bundle::Bundle;
use trilith_initrd::machine;
use trilith_lifecycle::netboot::{Asking, Refusal, Report, fingerprint, path, proof};
use trilith_node::hardware_report::{Firmware, NicAddress};
use trilith_node::identity::Machine;
use trilith_types::subject::Plan;

use crate::backoff::Backoff;
use crate::http::Source;
use crate::links::{self, Nic};
use crate::say;

/// The answer of a server to a request for a bundle.
enum Reply {
    /// The bundle.
    Bundle(String),
    /// There is no decision yet: ask again.
    Wait(String),
    /// The request is refused.
    No(String),
    /// The machine is not a node of the cluster.
    Unknown(String),
}

/// Gets the bundle and stores it in `folder`, for the agent. Asks until there is one: a machine without a bundle has
/// nothing else to do, and its console shows what is missing. A machine with an existing `/var` disk has its bundle
/// there and asks only once: the server gives no bundle to a node that has reported in, and after a power cut the node
/// boots without an operator.
pub(crate) async fn fetch(sources: &[Source], firmware: &Path, folder: &Path) -> Result<()> {
    #[expect(deprecated, reason = "the boot server of release 0.3 encrypts only for X25519")]
    let identity = Identity::generate();
    let key = identity.to_public().to_string();
    say(&format!("the key of this machine: {}", fingerprint(&key)));
    let mut backoff = Backoff::new();
    let mut said = String::new();
    for source in sources.iter().cycle() {
        // The NIC that identifies the machine may appear late.
        let asking = asking(&key, firmware);
        let reply = ask(source, &asking, &identity).await;
        let (line, wait) = match reply {
            Ok(Reply::Bundle(text)) => match keep(&text, folder) {
                Ok(node) => {
                    say(&format!("this machine is {node}, according to {}", source.url));
                    report(source, &key, &text).await;
                    return Ok(());
                }
                Err(error) => (format!("{} sent an invalid bundle: {error:#}", source.url), true),
            },
            Ok(Reply::Wait(reason)) => (format!("{}: {reason}", source.url), false),
            Ok(Reply::No(reason)) => (format!("{} gives no bundle: {reason}", source.url), true),
            Ok(Reply::Unknown(reason)) => {
                (format!("{} gives no bundle: {reason}\n{}", source.url, lines(&asking)), true)
            }
            Err(error) => (format!("{error:#}"), true),
        };
        let (line, goes_on) = kept(line);
        if line != said {
            say(&line);
            said = line;
        }
        if goes_on {
            return Ok(());
        }
        if wait {
            backoff.wait().await;
        } else {
            backoff.progress();
        }
    }
    Ok(())
}

/// The request, with the identity of the machine. The TPM is not read.
fn asking(key: &str, firmware: &Path) -> Asking {
    let Machine { macs, serial, uuid, tpm: _ } = machine::read(firmware);
    Asking { key: key.into(), macs: macs.into_iter().collect(), serial, uuid }
}

/// Whether the machine boots without a bundle, and the message about it.
fn kept(line: String) -> (String, bool) {
    match trilith_initrd::var_disk::without_bundle() {
        Ok(Plan { steps, .. }) if !steps.is_empty() => {
            (format!("{line}; going on with the /var that is kept on a disk"), true)
        }
        Ok(Plan { problems, .. }) => {
            let problems = problems.iter().map(|problem| format!("; {problem}"));
            (line + &problems.collect::<String>(), false)
        }
        Err(error) => (format!("{line}; {error:#}"), false),
    }
}

/// Lines that the operator can paste into the cluster file.
fn lines(asking: &Asking) -> String {
    let (serial, uuid) = (asking.serial.clone(), asking.uuid.clone());
    let usb: Vec<String> =
        links::nics().into_iter().filter(Nic::is_usb).map(|nic| nic.mac).collect();
    let nics =
        asking.macs.iter().map(|mac| NicAddress { mac: *mac, usb: usb.contains(&mac.to_string()) });
    Firmware { serial, uuid, ..Firmware::default() }.node_as_yaml(nics)
}

async fn ask(source: &Source, asking: &Asking, identity: &Identity) -> Result<Reply> {
    let (status, body) = source.post(path::BUNDLE, &json!(asking)).await?;
    if status == StatusCode::OK {
        return Ok(Reply::Bundle(decrypt(&body, identity).context("it cannot be decrypted")?));
    }
    let reason = serde_json::from_slice::<Refusal>(&body);
    let reason = reason.map_or_else(|_| status.to_string(), |refusal| plain(&refusal.reason));
    Ok(match status {
        StatusCode::ACCEPTED => Reply::Wait(reason),
        StatusCode::NOT_FOUND => Reply::Unknown(reason),
        _ => Reply::No(reason),
    })
}

/// Removes control characters: text from the network must not move the cursor of the console.
fn plain(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(500).collect()
}

fn decrypt(body: &[u8], identity: &Identity) -> Result<String> {
    let decryptor = Decryptor::new(body)?;
    let mut text = String::new();
    decryptor
        .decrypt(std::iter::once(identity as &dyn age::Identity))?
        .read_to_string(&mut text)?;
    Ok(text)
}

/// Stores the bundle where the agent looks for it, and returns the name of its node.
fn keep(text: &str, folder: &Path) -> Result<String> {
    let bundle = Bundle::parse(text)?;
    let node = bundle.config.node(bundle.node).context("it has no such node")?;
    let name = format!("node {} ({}) of {}", bundle.node, node.name, bundle.config.name);
    let path = folder.join(format!("{}.yaml", bundle.node));
    let writing = || format!("cannot write {}", path.display());
    fs::DirBuilder::new().recursive(true).mode(0o700).create(folder).with_context(writing)?;
    let file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&path);
    file.and_then(|mut file| file.write_all(text.as_bytes())).with_context(writing)?;
    Ok(name)
}

/// Confirms that the bundle has arrived. Without the confirmation the server sends it again to the same key, which only
/// this machine has.
async fn report(source: &Source, key: &str, text: &str) {
    let report = Report { key: key.to_owned(), proof: proof(text) };
    if let Err(error) = source.post(path::REPORT, &json!(report)).await {
        say(&format!("cannot confirm that the bundle has arrived: {error:#}"));
    }
}
