//! Tests `trilith cluster replace-node` while VMs and clients write: for a stolen coordinator, and then for a hypervisor that
//! still runs. In between, it tests `trilith cluster replace-ceph-keys`.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use trilith_tests::api::{cluster, trilith};
use trilith_tests::command::run;
use trilith_tests::lab::{Container, Lab, text};
use trilith_tests::quorums::{PATIENCE, all_formed, ceph, sql};

use super::guests::{COUNT, Guests};
use super::{Finish, ended, records};
use crate::say;
use crate::vms::vms;
use loot::Loot;

mod loot; // the secrets of a server, and what they open

#[test]
fn nothing_of_a_replaced_server_opens_anything_and_no_write_is_lost() -> Result<()> {
    let lab = &cluster()?;
    let guests =
        &Guests::create(lab, &records::rooms(lab)?.into_keys().map(|it| (it, 80 << 20)).collect())?;
    // At full speed, the VMs and their OSDs would take all processors of the lab.
    trilith(lab, &format!("vm set w{{1..{COUNT}}} --iops-limit 10"))?;
    sql(lab, "n1", "create table kept (it int)")?;
    let done = &AtomicBool::new(false);
    let (rows, tokens) = thread::scope(|scope| {
        let finish = Finish(done);
        for number in 1..=COUNT {
            scope.spawn(move || guests.follow(lab, &format!("w{number}"), done));
        }
        let row = |it| sql(lab, "n1", &format!("insert into kept values ({it})"));
        let token = |it| trilith(lab, &format!("token create t{it}x --role viewer"));
        let rows = scope.spawn(move || Ok(write("Postgres", done, row)));
        let tokens = scope.spawn(move || Ok(write("the API", done, token)));
        a_coordinator_is_stolen(lab, guests).inspect_err(|_| show(lab))?;
        drop(finish);
        anyhow::Ok((ended(rows)?, ended(tokens)?))
    })?;
    a_new_server_joins(lab)
        .and_then(|()| the_keys_of_ceph_are_replaced_alone(lab))
        .and_then(|()| a_running_hypervisor_is_shut_out(lab))
        .inspect_err(|_| show(lab))?;
    let (table, list) = (sql(lab, "n1", "select it from kept")?, trilith(lab, "token list")?);
    ensure!(
        !rows.is_empty() && rows.iter().all(|it| table.lines().any(|row| row == it.to_string()))
    );
    ensure!(!tokens.is_empty() && tokens.iter().all(|it| list.contains(&format!("t{it}x"))));
    guests.check(lab)
}

/// Writes numbers until `done` is set. Returns those that were confirmed.
fn write(what: &str, done: &AtomicBool, one: impl Fn(u32) -> Result<String>) -> Vec<u32> {
    let (mut confirmed, mut last, mut worst) = (Vec::new(), Instant::now(), Duration::ZERO);
    for number in (0..).take_while(|_| !done.load(Ordering::Relaxed)) {
        if one(number).is_ok() {
            confirmed.push(number);
            (worst, last) = (worst.max(last.elapsed()), Instant::now());
        }
        // Each write starts programs, which would otherwise take a whole CPU.
        thread::sleep(Duration::from_secs(2));
    }
    println!("{what}: {} writes, longest pause {:.0?}", confirmed.len(), worst.max(last.elapsed()));
    confirmed
}

fn a_coordinator_is_stolen(lab: &Lab, guests: &Guests) -> Result<()> {
    // The variables of its firmware are a volume too.
    trilith(
        lab,
        "vm create uefi --image counter --cpus 1 --memory 128MiB --firmware uefi --network none",
    )?;
    let loot = Loot::take(lab, "n3")?;
    is_refused(lab, &mut replace(lab, &["n3"])?, "n3 still runs")?;
    lab.kill("n3")?;
    is_refused(lab, &mut replace(lab, &["n4", "--force"])?, "no answer from n3")?;
    println!("{}", lab.inside(|| run(&mut replace(lab, &["n3", "--plan"])?))?);
    have_left(lab, "n3")?;
    let (boots, since) = (writing(lab, guests)?, Instant::now());
    ensure!(lab.inside(|| Ok(replace(lab, &["n3"])?.status()?))?.success());
    say("the secrets of a coordinator are replaced", since);
    loot.opens_nothing(lab)?;
    ensure!(writing(lab, guests)? == boots, "a VM has restarted");
    trilith(lab, "vm stop --now uefi")?;
    trilith(lab, "vm delete uefi --yes").map(drop)
}

/// Waits until each VM confirms a further write. Returns the number of boots of each.
fn writing(lab: &Lab, guests: &Guests) -> Result<Vec<String>> {
    let (node, names) = (lab.node("n1")?, (1..=COUNT).map(|number| format!("w{number}")));
    let boots = names.map(|name| {
        let before = guests.last(&name);
        node.until("its VM writes", PATIENCE, || {
            ensure!(guests.last(&name).count != before.count, "{name} does not write");
            Ok(guests.last(&name).boot.to_string())
        })
    });
    boots.collect()
}

fn have_left(lab: &Lab, node: &str) -> Result<()> {
    lab.node("n1")?.until("the VMs run on other nodes", PATIENCE, || {
        ensure!(vms(lab)?.iter().all(|vm| vm.node.as_ref().is_some_and(|it| it.as_str() != node)));
        Ok(())
    })
}

/// The other OSDs have their new keys after a restart of their service, and after a power cut.
fn a_new_server_joins(lab: &Lab) -> Result<()> {
    let node = lab.node("n1")?;
    lab.wipe("n3")?;
    lab.start("n3")?;
    all_formed(lab)?;
    let before = node.until("the old OSD is purged", PATIENCE, || starts_of_osds(&node))?;
    node.shell("systemctl restart 'ceph-osd@*'")?;
    lab.kill("n4")?;
    lab.start("n4")?;
    node.until("two OSDs have started again", PATIENCE, || {
        let now = starts_of_osds(&node)?;
        ensure!(now.iter().zip(&before).filter(|(now, before)| now != before).count() == 2);
        Ok(())
    })?;
    all_formed(lab)
}

/// The epoch in which each OSD has started. Fails unless there are four, which are all up.
fn starts_of_osds(node: &Container<'_>) -> Result<Vec<u64>> {
    let map = ceph::ask(node, "osd dump")?;
    let osds = map["osds"].as_array().context("there are no OSDs")?;
    ensure!(
        osds.len() == 4 && osds.iter().all(|it| it["up"] == 1),
        "{} OSDs, or one is down",
        osds.len()
    );
    Ok(osds.iter().filter_map(|it| it["up_from"].as_u64()).collect())
}

/// `trilith cluster replace-ceph-keys` is interrupted once.
fn the_keys_of_ceph_are_replaced_alone(lab: &Lab) -> Result<()> {
    let command = |more: &[&str]| with_secrets(lab, "replace-ceph-keys", more);
    let keys = || lab.node("n1")?.shell("ceph auth export | grep 'key = '");
    let before = keys()?;
    ensure!(lab.inside(|| run(&mut command(&["--plan"])?))?.contains("step 2"));
    ensure!(keys()? == before, "the plan has changed a key");
    interrupt(lab, command(&[])?, "step 1")?;
    is_refused(lab, &mut lab.cluster().apply(&[])?, "replace-ceph-keys")?;
    ensure!(lab.inside(|| Ok(command(&[])?.status()?))?.success());
    let kept = keys()?.lines().filter(|key| before.contains(key)).count();
    ensure!(kept == 0, "{kept} keys are the same");
    all_formed(lab)
}

/// Kills a command in the middle of this step.
fn interrupt(lab: &Lab, mut command: Command, step: &str) -> Result<()> {
    let mut child = lab.inside(|| Ok(command.stderr(Stdio::piped()).spawn()?))?;
    let mut lines = BufReader::new(child.stderr.take().context("it has no output")?).lines();
    let mut lines = lines.by_ref().map_while(Result::ok).inspect(|line| println!("{line}"));
    ensure!(lines.any(|line| line.contains(step)) && lines.next().is_some());
    child.kill()?;
    Ok(child.wait().map(drop)?)
}

/// The command is interrupted once, and stops once for a VM that cannot move.
fn a_running_hypervisor_is_shut_out(lab: &Lab) -> Result<()> {
    let node = lab.node("n1")?;
    node.shell(BY_HAND)?;
    // A coordinator has all secrets that the nodes share.
    let loot = Loot::take(lab, "n2")?;
    interrupt(lab, replace(lab, &["n4", "--force"])?, "step 3")?;
    is_refused(lab, &mut lab.cluster().apply(&[])?, "replace-node 4")?;
    ensure!(lab.cluster().bundle(4).is_err(), "the old server could get new secrets");
    is_refused(lab, &mut replace(lab, &["n4"])?, "cannot move: by-hand\n")?;
    node.shell("virsh destroy by-hand")?;
    ensure!(lab.inside(|| Ok(replace(lab, &["n4"])?.status()?))?.success());
    node.shell("virsh start --paused by-hand && virsh destroy by-hand")?;
    loot.opens_nothing(lab)?;
    have_left(lab, "n4")
}

/// Starts a VM with a disk as docs/reference/vms.md describes it.
const BY_HAND: &str = r#"set -e; rbd create machines/by-hand --size 4M
    uuid=$(virsh secret-list | awk '/client.libvirt/ { print $1 }')
    echo "<domain type='qemu'><name>by-hand</name><memory unit='MiB'>16</memory><os><type>hvm</type></os><devices>
        <disk type='network'><auth username='libvirt'><secret type='ceph' uuid='$uuid'/></auth>
        <source protocol='rbd' name='machines/by-hand'/><target dev='vda' bus='virtio'/></disk></devices></domain>" |
        virsh define /dev/stdin
    virsh start --paused by-hand"#;

fn replace(lab: &Lab, words: &[&str]) -> Result<Command> {
    with_secrets(lab, "replace-node", &[words, &["--yes"]].concat())
}

/// A subcommand of `trilith cluster` that can read the secrets file.
fn with_secrets(lab: &Lab, name: &str, words: &[&str]) -> Result<Command> {
    let mut command = lab.cluster().operate(&[&["cluster", name], words].concat())?;
    command.arg("--identity").arg(lab.cluster().identity());
    Ok(command)
}

fn is_refused(lab: &Lab, command: &mut Command, why: &str) -> Result<()> {
    let Err(error) = lab.inside(|| run(command)) else { bail!("not refused: {why}") };
    ensure!(format!("{error:#}").contains(why), "{error:#}");
    Ok(())
}

fn show(lab: &Lab) {
    for node in lab.nodes().filter(Container::is_on) {
        let state = node.status().map_or_else(|error| format!("{error:#}"), |it| text(&it));
        println!("{}: {state}\n{}", node.name(), node.last_words());
    }
}
