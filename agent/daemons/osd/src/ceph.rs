//! Commands to the Ceph monitors, with a key that may only create and remove OSDs.

use std::fs::{self, File};
use std::io::Read as _;

use anyhow::{Context as _, Result, bail};
use serde_json::{Value, json};
use trilith_config::secrets::ceph_key::KeyType;
use trilith_disks::exec;
use trilith_lifecycle::versions::Major;
use trilith_node::ceph::osds::activation::Known;
use trilith_node::ceph::osds::removal::Need;
use trilith_node::ceph::pools::answer::Reply;
use trilith_node::ceph::pools::is_missed;
use trilith_node::ceph::space::{self, Shortage, Space};
use trilith_node::services::owned::ceph::AGENT_SECRETS;

use crate::encryption::Keys;

/// The program for commands without secrets. The alternative `ceph` starts a Python interpreter and takes ten times as
/// long.
const PROGRAM: &str = "/usr/lib/trilith/trilith-rados";

const USER: &str = "bootstrap-osd";
/// The user that may read the state of the data.
const READER: &str = "trilith";

/// Returns every OSD in the OSD map.
pub(crate) fn map() -> Result<Vec<Known>> {
    let map = ask(&json!({ "prefix": "osd dump", "format": "json" }))?;
    Known::all(map).context("cannot parse the answer to `osd dump`")
}

/// Removes an OSD that has never run from the OSD map.
pub(crate) fn forget(number: u32) -> Result<()> {
    let command = json!({ "prefix": "osd purge-new", "id": number, "yes_i_really_mean_it": true });
    ask(&command).map(drop)
}

/// Registers an OSD, and returns its number. The key is passed on standard input, because every process can read
/// arguments.
pub(crate) fn register(
    uuid: &str,
    key: &str,
    class: Option<&str>,
    keys: Option<&Keys>,
) -> Result<u32> {
    let mut about = json!({ "cephx_secret": key });
    if let Some(Keys { disk, lockbox }) = keys {
        about["dmcrypt_key"] = disk.as_str().into();
        about["cephx_lockbox_secret"] = lockbox.as_str().into();
    }
    if let Some(class) = class {
        about["crush_device_class"] = class.into();
    }
    let name = format!("client.{USER}");
    let number =
        exec::tell("ceph", &["--name", &name, "osd", "new", uuid, "-i", "-"], &about.to_string())?;
    number
        .trim()
        .parse()
        .with_context(|| format!("`osd new` returned no number: {}", number.trim()))
}

/// Selects the version of Ceph that the cluster runs, if the node has none yet. `forms`: the version to take if no monitor answers.
pub(crate) fn join(forms: Option<Major>) -> Result<()> {
    let option = forms.map(|version| format!("--or-form={version}"));
    let arguments: Vec<&str> = ["join"].into_iter().chain(option.as_deref()).collect();
    exec::run("/usr/lib/trilith/trilith-versions", &arguments)
}

/// Creates a key for a client on this node. It has the type of this program's own key, which the node's libraries know.
pub(crate) fn new_client_key() -> Result<String> {
    let own = fs::read_to_string(format!("{AGENT_SECRETS}/ceph.client.{USER}.keyring"))?;
    let kind = KeyType::in_keyring(&own).context("the node has no valid key of Ceph")?;
    let mut random = [0; 32];
    File::open("/dev/urandom")?.read_exact(&mut random)?;
    Ok(kind.key(&random, 0).reveal().to_owned())
}

/// Creates a key of the newest type that the node's OSDs know.
pub(crate) fn new_key() -> Result<String> {
    Ok(exec::output("ceph-authtool", &["--gen-print-key"])?.trim().to_owned())
}

/// Whether an OSD has last run on another node.
pub(crate) fn is_elsewhere(osd: &Known) -> Result<bool> {
    let found = ask(&json!({ "prefix": "osd find", "id": osd.number, "format": "json" }))?;
    let own = exec::output("ceph-conf", &["--name", "osd.0", "--lookup", "crush location"])?;
    let host = found["crush_location"]["host"].as_str();
    Ok(host.is_some() && host != own.split_whitespace().find_map(|it| it.strip_prefix("host=")))
}

/// How much Ceph depends on these OSDs.
pub(crate) fn need(osds: &[Known], status: &Value) -> Result<Need> {
    let accepts = |command| anyhow::Ok(matches!(send(READER, &command)?, Reply::Answer(_)));
    let mut is_safe = true;
    for osd in osds {
        is_safe &= accepts(is_missed(osd.number.into()))?;
    }
    let may_stop = accepts(on_all("osd ok-to-stop", osds))?;
    Ok(Need::of(is_safe, may_stop, status))
}

/// Why the data of these OSDs would not fit on the others.
pub(crate) fn shortage(osds: &[Known]) -> Result<Option<Shortage>> {
    let questions = space::questions();
    let replies = questions.iter().map(|it| send(READER, it)).collect::<Result<Vec<_>>>()?;
    Ok(Space::read(replies)?.shortage(&osds.iter().map(|osd| osd.number.into()).collect()))
}

/// The answer to `status`; null if it is refused.
pub(crate) fn status() -> Result<Value> {
    Ok(match send(READER, &json!({ "prefix": "status", "format": "json" }))? {
        Reply::Answer(status) => status,
        Reply::Refusal(_) => Value::Null,
    })
}

/// A command for several OSDs.
pub(crate) fn on_all(prefix: &str, osds: &[Known]) -> Value {
    json!({ "prefix": prefix, "ids": osds.iter().map(|osd| osd.number.to_string()).collect::<Vec<_>>() })
}

fn send(user: &str, command: &Value) -> Result<Reply> {
    let output = exec::output(PROGRAM, &[user, &command.to_string()])?;
    serde_json::from_str(&output).context("cannot parse the monitors' answer")
}

/// Sends a command. A refusal is an error.
pub(crate) fn ask(command: &Value) -> Result<Value> {
    match send(USER, command)? {
        Reply::Answer(answer) => Ok(answer),
        Reply::Refusal(reason) => bail!("the monitors refuse {command}: {reason}"),
    }
}
