//! The behaviour that `trilith-rbd` and `trilith-rados` share with their models.

use std::net::IpAddr;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use serde_json::{Value, json};
use trilith_cluster::fencing::{Fence, ceph};
use trilith_cluster::vms::storage::PROGRAM;
use trilith_node::ceph::pools::answer::Reply;
use trilith_protocol::volumes::Command;
use trilith_protocol::volumes::groups::GroupCommand;
use trilith_protocol::volumes::jobs::{Message, Request};

use super::all;
use crate::ceph::RADOS;

const IMAGE: &str = "image-contract";
const GROUP: &str = "vm-contract";
const DISK: &str = "vm-contract-disk0";
const COPY: &str = "vm-contract-disk1";
const MIB: u64 = 1 << 20;

/// The programs on a coordinator.
pub trait Programs {
    /// Runs a program with this input, and returns its output. It must succeed.
    fn run(
        &self,
        path: &'static str,
        arguments: &[String],
        input: &str,
    ) -> impl Future<Output = Result<String>>;
}

/// A command, and its answer or the end of its refusal.
type Case = (Command, Result<Value, &'static str>);

fn replies<T: serde::de::DeserializeOwned>(output: &str) -> Result<Vec<T>> {
    Ok(serde_json::Deserializer::from_str(output).into_iter().collect::<Result<_, _>>()?)
}

/// Sends commands to the monitors.
pub(crate) async fn ask(node: &impl Programs, commands: &[Value]) -> Result<Vec<Reply>> {
    let mut arguments = vec!["admin".to_owned()];
    arguments.extend(commands.iter().map(Value::to_string));
    replies(&node.run(RADOS, &arguments, "").await?)
}

/// Carries out commands for volumes in one process.
pub(crate) async fn volumes(node: &impl Programs, commands: &[Command]) -> Result<Vec<Reply>> {
    let lines: Vec<String> = commands.iter().map(|it| json!(it).to_string() + "\n").collect();
    replies(&node.run(PROGRAM, &["libvirt".to_owned()], &lines.concat()).await?)
}

async fn expect(node: &impl Programs, cases: Vec<Case>) -> Result<()> {
    let (commands, expected): (Vec<_>, Vec<_>) = cases.into_iter().unzip();
    let found = volumes(node, &commands).await?;
    ensure!(found.len() == commands.len(), "answers are missing: {found:?}");
    let compare = |(number, pair): (usize, (Result<Value, &'static str>, Reply))| match pair {
        (Ok(expected), Reply::Answer(found)) if expected == found => Ok(()),
        (Err(end), Reply::Refusal(reason)) if reason.ends_with(end) => Ok(()),
        (expected, found) => {
            Err(anyhow!("case {number}, {:?}, gives {found:?}, not {expected:?}", commands[number]))
        }
    };
    all(expected.into_iter().zip(found).enumerate().map(compare))
}

/// Like [`expect`], for commands that one process would carry out at the same time.
async fn one_by_one(node: &impl Programs, cases: Vec<Case>) -> Result<()> {
    for case in cases {
        expect(node, vec![case]).await?;
    }
    Ok(())
}

fn done(command: Command) -> Case {
    (command, Ok(Value::Null))
}

fn size(volume: &str, bytes: Option<u64>) -> Case {
    (Command::Size { volume: volume.into() }, Ok(json!(bytes)))
}

fn group(command: GroupCommand) -> Command {
    Command::Group { name: GROUP.into(), command }
}

fn creation() -> Vec<Case> {
    let clone = |size| Command::Clone { from: IMAGE.into(), volume: DISK.into(), size, pool: None };
    let create = |size| Command::Create { volume: DISK.into(), size, pool: None };
    let fill = |size| Command::Fill { volume: IMAGE.into(), size, data: "AQI=".into() };
    let replace =
        || Command::Replace { volume: IMAGE.into(), old: "AQI=".into(), data: "Aw==".into() };
    vec![
        size(DISK, None),
        (Command::Watchers { volume: DISK.into() }, Ok(json!(0))),
        (Command::Extend { volume: DISK.into(), size: MIB }, Err("it does not exist")),
        done(fill(2 * MIB)),
        done(fill(4 * MIB)),
        size(IMAGE, Some(2 * MIB)),
        done(replace()),
        (replace(), Err("it has changed meanwhile")),
        (Command::Read { volume: IMAGE.into() }, Ok(json!("Aw=="))),
        done(Command::Write { volume: IMAGE.into(), size: 8 * MIB, data: "AQI=".into() }),
        (clone(8 * MIB), Err("it does not exist")),
        // A command for the origin would not wait for a clone, but this one does.
        size(DISK, None),
        done(Command::Snapshot { volume: IMAGE.into() }),
        done(Command::Snapshot { volume: IMAGE.into() }),
        (clone(MIB), Err("the image has 8388608 bytes, the disk only 1048576")),
        done(clone(8 * MIB)),
        done(create(12 * MIB)),
        (create(MIB), Err("it exists with 12582912 bytes, not 1048576")),
        done(Command::Copy { from: DISK.into(), volume: COPY.into(), size: 16 * MIB, pool: None }),
        size(COPY, Some(16 * MIB)),
        done(Command::Remove { volume: IMAGE.into() }),
        size(IMAGE, None),
        (Command::List { prefix: GROUP.into() }, Ok(json!([DISK, COPY]))),
    ]
}

fn duplicate(snapshot: &str) -> Command {
    let (from, volume) = (format!("{DISK}@{snapshot}"), format!("{GROUP}-duplicate"));
    Command::Duplicate { from, volume, size: 12 * MIB, pool: None }
}

fn snapshots() -> Vec<Case> {
    let members = || vec![DISK.to_owned(), COPY.to_owned()];
    let take = || group(GroupCommand::Take { snapshot: "monday".into(), members: members() });
    let back =
        |name: &str| group(GroupCommand::Rollback { snapshot: name.into(), members: members() });
    let list = |names: Value| (group(GroupCommand::List), Ok(names));
    let rename = |from: &str, to: &str| Command::Rename { from: from.into(), volume: to.into() };
    let regroup = |from: &str, to: &str| {
        done(Command::Group { name: from.into(), command: GroupCommand::Rename { to: to.into() } })
    };
    let delete = || done(group(GroupCommand::Drop { snapshot: "monday".into() }));
    vec![
        list(json!([])),
        done(take()),
        done(Command::Extend { volume: DISK.into(), size: 20 * MIB }),
        done(take()),
        list(json!(["monday"])),
        size(&format!("{DISK}@monday"), Some(12 * MIB)),
        (duplicate("sunday"), Err("it does not exist")),
        done(duplicate("monday")),
        done(duplicate("monday")),
        done(rename(COPY, "other-disk")),
        done(rename(COPY, "other-disk")),
        done(rename(DISK, "other-disk")),
        size("other-disk", Some(16 * MIB)),
        (rename(COPY, "third"), Err("it does not exist")),
        done(rename("other-disk", COPY)),
        regroup(GROUP, "other"),
        regroup(GROUP, "other"),
        list(json!([])),
        regroup("other", GROUP),
        (back("sunday"), Err("it does not exist")),
        done(back("monday")),
        size(DISK, Some(12 * MIB)),
        (Command::Remove { volume: COPY.into() }, Err("it has snapshots")),
        delete(),
        delete(),
        list(json!([])),
        done(take()),
        done(group(GroupCommand::Remove)),
        done(group(GroupCommand::Remove)),
        done(Command::RemoveAll { prefix: format!("{GROUP}-") }),
        (Command::List { prefix: GROUP.into() }, Ok(json!([]))),
    ]
}

/// A rollback with and without an attached volume, which is deleted before its snapshot.
fn attached_volume() -> Vec<Case> {
    let (volume, label) = ("volume-contract", "monday:7:disk0,volume-contract");
    let (snapshot, both) = (|| label.to_owned(), || vec![DISK.to_owned(), volume.to_owned()]);
    let create = |name: &str, size| done(Command::Create { volume: name.into(), size, pool: None });
    let disk_alone =
        || done(group(GroupCommand::Restore { snapshot: snapshot(), members: vec![DISK.into()] }));
    let list = |prefix: &str| (Command::List { prefix: prefix.into() }, Ok(json!([])));
    vec![
        create(DISK, MIB),
        create(volume, MIB),
        done(group(GroupCommand::Take { snapshot: snapshot(), members: both() })),
        create(DISK, 2 * MIB),
        create(volume, 2 * MIB),
        disk_alone(),
        size(DISK, Some(MIB)),
        size(volume, Some(2 * MIB)),
        done(group(GroupCommand::Rollback { snapshot: snapshot(), members: both() })),
        size(volume, Some(MIB)),
        done(Command::Remove { volume: volume.into() }),
        list(volume),
        disk_alone(),
        done(group(GroupCommand::Drop { snapshot: snapshot() })),
        list("deleted-volume-contract"),
        done(group(GroupCommand::Remove)),
        done(Command::RemoveAll { prefix: format!("{GROUP}-") }),
    ]
}

/// A job ends with its first failure, and another job does not depend on it.
async fn jobs(node: &impl Programs) -> Result<()> {
    let (missing, look) = (Command::Extend { volume: IMAGE.into(), size: MIB }, size(DISK, None).0);
    let lines = [("a", vec![missing, look.clone()]), ("b", vec![look.clone(), look])]
        .map(|(key, commands)| json!(Request { key: key.into(), commands }).to_string() + "\n");
    let output = node.run(PROGRAM, &["libvirt".into(), "jobs".into()], &lines.concat()).await?;
    let messages: Vec<Message> = replies(&output)?;
    ensure!(matches!(messages.first(), Some(Message::Connected)), "{messages:?}");
    let end = |key: &str| {
        messages.iter().find_map(|it| match it {
            Message::Done(own, answers) if own == key => Some(answers.clone()),
            _ => None,
        })
    };
    ensure!(end("a") == Some(Err(format!("cannot extend {IMAGE}: it does not exist"))), "{output}");
    ensure!(end("b") == Some(Ok(vec![json!(12 * MIB); 2])), "{output}");
    Ok(())
}

/// Creates, clones, extends, rolls back and removes volumes. Commands can be repeated.
pub async fn volumes_behave(node: &impl Programs) -> Result<()> {
    all([
        expect(node, creation()).await.context("creation"),
        jobs(node).await.context("jobs"),
        expect(node, snapshots()).await.context("snapshots"),
        one_by_one(node, attached_volume()).await.context("an attached volume"),
    ])
}

/// The commands of a fence shut out the clients with this address, which is that of the node, and admit them again.
pub async fn blocklist_shuts_a_node_out(node: &impl Programs, address: IpAddr) -> Result<()> {
    all([
        set_blocked(node, address, true).await.context("block"),
        set_blocked(node, address, false).await.context("admit"),
    ])
}

async fn set_blocked(node: &impl Programs, address: IpAddr, is_blocked: bool) -> Result<()> {
    let fence = Fence { addresses: [address].into(), ..Fence::default() };
    let commands = if is_blocked { ceph::block(&fence) } else { ceph::admit(&fence) };
    let found = ask(node, &[commands.clone(), commands, vec![ceph::map()]].concat()).await?;
    let [Reply::Answer(_), Reply::Answer(_), Reply::Answer(map)] = found.as_slice() else {
        bail!("a command is refused: {found:?}");
    };
    let blocked = ceph::blocked(map).context("the map has no blocklist")?;
    ensure!(blocked.contains(&address) == is_blocked, "the blocklist is {}", map["blocklist"]);
    let answer = if is_blocked { Err("(os error 108)") } else { Ok(Value::Null) };
    // A volume that no other part creates, so that their failures do not matter here.
    expect(node, vec![(Command::Size { volume: format!("{GROUP}-absent") }, answer)]).await
}
