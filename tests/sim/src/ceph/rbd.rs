//! The program `trilith-rbd`, with single commands or with jobs.
//!
//! A command waits for the OSDs and for the locks of its volumes, and then takes effect in one step. Only a rollback can
//! be interrupted halfway.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, BufReader, DuplexStream};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use trilith_host::task::JoinSet;
use trilith_node::ceph::pools::answer::Reply;
use trilith_protocol::volumes::Command;
use trilith_protocol::volumes::groups::GroupCommand;
use trilith_protocol::volumes::jobs::{Answers, Message, Request};
use trilith_types::names::NodeId;

use super::clients::{BLOCKED, Client};
use super::{Ceph, Queue, UNAVAILABLE, arguments, connect, print, request, unknown, until, with};
use crate::world::process::{Invocation, Process};
use crate::world::world;

/// The speed of a rollback, in bytes per second.
const SPEED: u64 = 200 << 20;

/// Receives the progress of a rollback, in percent.
type Progress<'a> = &'a (dyn Fn(u8) + Send + Sync);

pub(super) async fn run(call: Invocation) -> u8 {
    let words = arguments(&call);
    let Invocation { caller, stdin, stdout, mut stderr, .. } = call;
    let (user, has_jobs) = match words.as_slice() {
        [user] => (user, false),
        [user, word] if word == "jobs" => (user, true),
        _ => {
            unknown(&format!("trilith-rbd {}", words.join(" ")));
            return 1;
        }
    };
    if !connect(&caller, user, &mut stderr).await {
        return UNAVAILABLE;
    }
    if has_jobs {
        jobs(caller, stdin, stdout).await;
    } else {
        commands(&caller, stdin, stdout).await;
    }
    0
}

async fn commands(caller: &Arc<Process>, stdin: DuplexStream, mut stdout: DuplexStream) {
    let mut lines = BufReader::new(stdin).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        let done = match serde_json::from_str(&line) {
            Ok(command) => carry_out(caller, command, &drop::<u8>).await,
            Err(_) => Err(unknown(&line)),
        };
        let reply = json!(done.map_or_else(Reply::Refusal, Reply::Answer));
        print(&mut stdout, reply).await;
    }
}

async fn jobs(caller: Arc<Process>, stdin: DuplexStream, mut stdout: DuplexStream) {
    let (sender, mut messages) = unbounded_channel();
    drop(sender.send(Message::Connected));
    let read = async move {
        let (mut lines, mut running) = (BufReader::new(stdin).lines(), JoinSet::new());
        while let Ok(Some(line)) = lines.next_line().await {
            let Ok(request) = serde_json::from_str(&line) else {
                unknown(&line);
                break;
            };
            running.spawn(job(Arc::clone(&caller), request, sender.clone()));
        }
        drop(sender);
        running.join_all().await;
    };
    let write = async {
        while let Some(message) = messages.recv().await {
            let line = json!(message);
            print(&mut stdout, line).await;
        }
    };
    tokio::join!(read, write);
}

async fn job(caller: Arc<Process>, request: Request, messages: UnboundedSender<Message>) {
    let Request { key, commands } = request;
    let show = |percent: Option<u8>| drop(messages.send(Message::Progress(key.clone(), percent)));
    let progress = |percent: u8| show(Some(percent));
    let mut answers: Answers = Ok(Vec::new());
    for command in commands {
        let Ok(list) = &mut answers else { break };
        if !list.is_empty() {
            show(None);
        }
        match carry_out(&caller, command, &progress).await {
            Ok(answer) => list.push(answer),
            Err(reason) => answers = Err(reason),
        }
    }
    drop(messages.send(Message::Done(key.clone(), answers)));
}

/// Waits until the OSDs answer for the volumes of a command, or refuse it.
async fn reach(node: NodeId, command: &Command) -> Result<(), String> {
    until(|ceph| {
        let is_stalled = |ceph: &Ceph| {
            let stalled = &ceph.pool.stalled;
            !stalled.is_empty() && ceph.pool.reads(command).iter().any(|it| stalled.contains(it))
        };
        ceph.daemons.serves(node) && !is_stalled(ceph)
    })
    .await;
    with(|ceph| admit(ceph, node, None))
}

fn admit(ceph: &Ceph, node: NodeId, nonce: Option<u64>) -> Result<(), String> {
    if ceph.blocklist.lists(node, nonce) { Err(BLOCKED.to_owned()) } else { Ok(()) }
}

async fn carry_out(
    caller: &Arc<Process>,
    command: Command,
    progress: Progress<'_>,
) -> Result<serde_json::Value, String> {
    let node = caller.server.id;
    reach(node, &command).await?;
    let client = open(caller, &command);
    let nonce = client.as_ref().map(Client::nonce);
    if let Some(client) = &client {
        until(|ceph| admit(ceph, node, nonce).is_err() || client.lock_all(ceph)).await;
        roll_back(node, client, &command, progress).await?;
    }
    let usual = world().millis(if client.is_some() { 50..=1000 } else { 2..=50 });
    let effect = move |ceph: &mut Ceph| {
        admit(ceph, node, nonce)?;
        ceph.pool.carry_out(&command, &|image| ceph.sessions.watchers(image, nonce))
    };
    let done = request(Queue::Osds, usual, effect).await;
    until(|ceph| ceph.daemons.hears(node)).await;
    if let Some(client) = client {
        client.close();
    }
    done
}

/// Opens the volumes whose locks a command needs. A removal fails without the lock if a volume has a watcher.
fn open(caller: &Arc<Process>, command: &Command) -> Option<Client> {
    let removes = matches!(command, Command::Remove { .. } | Command::RemoveAll { .. });
    let images = with(|ceph| {
        let mut images = ceph.pool.locks(command);
        images.retain(|it| !removes || ceph.sessions.watchers(it, None) == 0);
        images
    });
    let process = Arc::clone(caller);
    let is_active = Box::new(move || process.is_running());
    (!images.is_empty()).then(|| Client::attach(caller.server.id, images, is_active, false))
}

/// Does all of a rollback but its last step. The volumes have a mixed content meanwhile.
async fn roll_back(
    node: NodeId,
    client: &Client,
    command: &Command,
    progress: Progress<'_>,
) -> Result<(), String> {
    let Command::Group { name, command: GroupCommand::Rollback { snapshot, members } } = command
    else {
        return Ok(());
    };
    let size = with(|ceph| {
        let sizes = ceph.pool.snapshot(name, snapshot)?;
        let fits = sizes.len() == members.len() && members.iter().all(|it| sizes.contains_key(it));
        fits.then(|| sizes.values().sum::<u64>())
    });
    let Some(size) = size else { return Ok(()) };
    let steps = (size / SPEED).clamp(2, 100);
    let usual = Duration::from_secs((size / SPEED / steps).max(1));
    for step in 0..steps {
        reach(node, command).await?;
        let (members, nonce) = (members.clone(), client.nonce());
        request(Queue::Osds, Duration::ZERO, move |ceph| overwrite(ceph, (node, nonce), &members))
            .await?;
        progress(u8::try_from(step * 100 / steps).unwrap_or(99));
        // The virtual time that this step of the rollback takes.
        tokio::time::sleep(usual).await;
    }
    Ok(())
}

fn overwrite(
    ceph: &mut Ceph,
    (node, nonce): (NodeId, u64),
    members: &[String],
) -> Result<(), String> {
    admit(ceph, node, Some(nonce))?;
    for name in members {
        if let Some(user) = ceph.sessions.user(name) {
            world().violate(format_args!(
                "one writer: node {node} rolls {name} back while a VM on node {user} uses it"
            ));
        }
        ceph.pool.change(name);
        if let Some(image) = ceph.pool.images.get_mut(name) {
            (image.is_rolling_back, image.base) = (true, None);
        }
    }
    Ok(())
}
