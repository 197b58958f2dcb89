//! Tests `trilith-rbd`, which changes the volumes of VMs and images in Ceph.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use trilith_cluster::vms::storage::PROGRAM;
use trilith_node::ceph::pools::answer::Reply;
use trilith_protocol::volumes::Command;
use trilith_protocol::volumes::groups::GroupCommand;
use trilith_tests::lab::Container;

use crate::say;

/// The data of the test image, in a file on the node.
const DATA: &str = "/run/image";
/// Its length in bytes: more than an object of a volume, and no multiple of one.
const LENGTH: u64 = 5_000_000;
/// The sizes of the image and of a disk with it.
const SIZES: (u64, u64) = (8 << 20, 16 << 20);

const IMAGE: &str = "image-test";
const VOLUME: &str = "vm-test-disk0";

/// A disk is cloned from an image and has its content, even after the image was removed.
pub(crate) fn a_disk_outlives_its_image(node: &Container<'_>) -> Result<()> {
    let begin = Instant::now();
    node.shell(&format!("head -c {LENGTH} /dev/urandom > {DATA}"))?;
    let read = node.shell(&format!("{PROGRAM} libvirt import {IMAGE} {} < {DATA}", SIZES.0))?;
    ensure!(read.lines().next_back() == Some(&*LENGTH.to_string()), "it has read {read}");

    let [image, volume] = [IMAGE, VOLUME].map(str::to_owned);
    let clone = || Command::Clone {
        from: image.clone(),
        volume: volume.clone(),
        size: SIZES.1,
        pool: None,
    };
    let answers = ask(
        node,
        &[
            Command::Snapshot { volume: image.clone() },
            clone(),
            clone(),
            Command::Size { volume: volume.clone() },
            Command::Watchers { volume: volume.clone() },
            Command::Create { volume: volume.clone(), size: 1, pool: None },
            Command::Remove { volume: image.clone() },
            Command::List { prefix: "image-".into() },
            Command::List { prefix: "vm-test-".into() },
        ],
    )?;
    let answer = Reply::Answer;
    let done = || answer(Value::Null);
    let refused = answers.get(5).context("answers are missing")?.clone();
    ensure!(matches!(&refused, Reply::Refusal(why) if why.contains(VOLUME)), "{refused:?}");
    let expected = [
        done(),
        done(),
        done(),
        answer(json!(SIZES.1)),
        answer(json!(0)),
        refused,
        done(),
        answer(json!([])),
        answer(json!([VOLUME])),
    ];
    ensure!(answers == expected, "{answers:?}");
    node.shell(&format!("{PROGRAM} libvirt export {VOLUME} > {DATA}.disk"))?;
    node.shell(&format!("cmp --bytes={LENGTH} {DATA} {DATA}.disk && rm {DATA} {DATA}.disk"))?;

    a_repeated_rollback_leaves_no_newer_object(node)?;
    remove_with_snapshots(node, &volume)?;
    let trash = node.shell("timeout 60 rbd --id libvirt trash ls --all machines")?;
    ensure!(trash.trim().is_empty(), "Ceph keeps an image that no disk needs: {trash}");
    say("a disk was cloned from an image and removed after it", begin);
    Ok(())
}

/// Begins with the state after an interruption: the disk has an object that its object map lacks.
fn a_repeated_rollback_leaves_no_newer_object(node: &Container<'_>) -> Result<()> {
    let run = |command| -> Result<()> {
        let answers = ask(node, &[Command::Group { name: "vm-test".into(), command }])?;
        ensure!(answers == [Reply::Answer(Value::Null)], "{answers:?}");
        Ok(())
    };
    let (snapshot, members) = ("sunday".to_owned(), vec![VOLUME.to_owned()]);
    let rbd = "timeout 60 rbd --id libvirt --pool machines";
    let rados = "timeout 60 rados --id libvirt --pool machines";
    let info: Value =
        serde_json::from_str(&node.shell(&format!("{rbd} info --format json {VOLUME}"))?)?;
    let id = info["id"].as_str().context("the disk has no ID")?;
    let (map, object) =
        (format!("rbd_object_map.{id} {DATA}"), format!("rbd_data.{id}.0000000000000003"));
    run(GroupCommand::Take { snapshot: snapshot.clone(), members: members.clone() })?;
    node.shell(&format!(
        "{rados} get {map} && {rbd} bench --io-type write --io-size 4M --io-total 16M --io-threads 1 {VOLUME} \
         && {rados} put {map} && rm {DATA} && {rados} stat {object} \
         && {rbd} image-meta set {VOLUME} trilith.rollback begun"
    ))?;
    run(GroupCommand::Rollback { snapshot, members })?;
    let found = node.shell(&format!("{rados} stat {object} 2>&1 || true"))?;
    ensure!(found.contains("No such file"), "{found}");
    run(GroupCommand::Remove)
}

/// Takes snapshots of the disk, which refer to the image as well, and removes all of them with the disk.
fn remove_with_snapshots(node: &Container<'_>, volume: &str) -> Result<()> {
    let (done, found) =
        (Reply::Answer(Value::Null), |names: Vec<&str>| Reply::Answer(json!(names)));
    let group = |command| Command::Group { name: "vm-test".into(), command };
    let members = || vec![volume.to_owned()];
    let snapshot = || "monday".to_owned();
    let take = || group(GroupCommand::Take { snapshot: snapshot(), members: members() });
    let commands = [
        (take(), done.clone()),
        (take(), done.clone()),
        (group(GroupCommand::List), found(vec!["monday"])),
        (group(GroupCommand::Rollback { snapshot: snapshot(), members: members() }), done.clone()),
        (group(GroupCommand::Drop { snapshot: snapshot() }), done.clone()),
        (group(GroupCommand::List), found(Vec::new())),
        (take(), done.clone()),
        (group(GroupCommand::Remove), done.clone()),
        (Command::Remove { volume: volume.to_owned() }, done),
    ];
    let (commands, expected): (Vec<_>, Vec<_>) = commands.into_iter().unzip();
    let answers = ask(node, &commands)?;
    ensure!(answers == expected, "{answers:?}");
    Ok(())
}

/// Carries out commands in one process.
fn ask(node: &Container<'_>, commands: &[Command]) -> Result<Vec<Reply>> {
    let lines = commands.iter().map(|command| Ok(format!("'{}'", serde_json::to_string(command)?)));
    let lines = lines.collect::<Result<Vec<_>>>()?.join(" ");
    let answers = node.shell(&format!("printf '%s\\n' {lines} | {PROGRAM} libvirt"))?;
    answers.trim_end().lines().map(|line| Ok(serde_json::from_str(line)?)).collect()
}
