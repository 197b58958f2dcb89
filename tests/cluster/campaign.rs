//! Random faults, one or two at a time, on a cluster whose VMs and clients write. `ci/test campaign` runs this.
//!
//! | what must hold | checked by |
//! |---|---|
//! | two nodes never answer at the floating address | an ARP request every 5 ms |
//! | two boots of a VM never write to its disk, and no confirmed write is lost | the records on the disks |
//! | ZooKeeper, Postgres and Ceph lose no confirmed write, and take writes after each round | three clients |
//! | at rest, each VM has one process, on the node of its record | [`rest::places`] |
//! | a VM leaves a failed node only after a fence, which lasts as long as that boot | [`rest::reach`] |
//! | no node is fenced without a fault of its own, or during a hold | [`rest::reach`] |
//! | a node counts as off only after its BMC has cut the power | [`records::watch`] |
//! | the VMs of a node never claim more memory than it has | [`records::watch`] |
//! | a VM starts at most once for each node that has failed, and never for the others | [`rest::reach`] |

use std::collections::BTreeSet;
use std::env;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use trilith_tests::api::{prepare, trilith};
use trilith_tests::clients::writers::{KINDS, Writers};
use trilith_tests::floating;
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::quorums::PATIENCE;

use crate::vms::vms;
use faults::Round;
use guests::Guests;
use power::Power;
use rest::Places;

mod alerts; // the alert of each fault
mod faults; // chooses, begins and ends faults
mod guests; // the VMs that write
mod power; // the BMC of a node
mod records; // checks the records during the faults
mod rest; // checks the cluster after each round
mod theft; // the replacement of a stolen server

/// The longest campaign in minutes. The disk of the client that writes to Ceph is full soon after.
const LONGEST: u32 = 180;

/// Sets a flag when it is dropped, also after a panic, so that threads end.
struct Finish<'a>(&'a AtomicBool);

impl Drop for Finish<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn setting(name: &str) -> Result<u32> {
    let text =
        env::var(name).with_context(|| format!("{name} is not set: run this test with ci/test"))?;
    text.parse().with_context(|| format!("{name} is no whole number"))
}

#[test]
fn nothing_runs_twice_and_nothing_stays_down() -> Result<()> {
    let (seed, first) = (setting("TRILITH_SEED")?, setting("TRILITH_ROUND")?);
    let minutes = setting("TRILITH_MINUTES")?;
    ensure!(minutes <= LONGEST, "a campaign lasts {LONGEST} minutes at most: run several");
    let lab = &cluster()?;
    let (rooms, power) = (&records::rooms(lab)?, &Power::add(lab)?);
    let (guests, writers) = (&Guests::create(lab, rooms)?, Writers::start(lab)?);
    let (done, begin) = (&AtomicBool::new(false), Instant::now());
    let (faults, answers, looks, commands) = thread::scope(|scope| {
        let finish = Finish(done);
        let watcher = scope.spawn(|| lab.inside(|| floating::watch(done, &AtomicUsize::new(0))));
        let looks = scope.spawn(|| records::watch(lab, (rooms, power), done));
        let commands = scope.spawn(|| power.follow(lab, done));
        for number in 1..=guests::COUNT {
            scope.spawn(move || guests.follow(lab, &format!("w{number}"), done));
        }
        let end = begin + Duration::from_mins(minutes.into());
        let faults = rounds(lab, (guests, &writers, power), (seed, first), end);
        drop(finish);
        (faults, ended(watcher), ended(looks), ended(commands))
    });
    let (answers, looks) = (answers?, commands.and(looks)?);
    ensure!(looks > 0, "the records were never read");
    let overlap = answers.overlap().map(|time| time - begin);
    ensure!(overlap.is_none(), "two nodes had the floating address after {overlap:.1?}");
    ensure!(!answers.holders().is_empty(), "the floating address has never answered");
    let faults = faults?;
    println!("the floating address has moved {} times", answers.holders().len() - 1);
    println!("the records were valid in {looks} looks");
    guests.check(lab)?;
    for report in writers.end()? {
        ensure!(report.lost.is_empty(), "writes are lost: {report:?}");
        println!("{}: {} writes, none lost", report.kind, report.written);
    }
    println!("seed {seed}: {faults} faults, and everything holds");
    Ok(())
}

fn ended<T>(thread: ScopedJoinHandle<'_, Result<T>>) -> Result<T> {
    thread.join().map_err(|_| anyhow!("a thread has panicked"))?
}

/// A cluster for VMs that admits the clients in the lab's own network.
fn cluster() -> Result<Lab> {
    let lab = trilith_tests::failover::quick_lab(Spec { slots: true, ..Spec::sample()? })?;
    for name in lab.names() {
        lab.install(name, &"2026.1.1-0".parse()?)?;
        lab.boot_newest(name)?;
    }
    prepare(&lab).map(|()| lab)
}

/// Runs rounds until this time. Returns the number of faults.
fn rounds(
    lab: &Lab,
    (guests, writers, power): (&Guests, &Writers, &Power),
    (seed, first): (u32, u32),
    end: Instant,
) -> Result<usize> {
    let begin = Instant::now();
    let mut places =
        lab.node("n4")?.until("all is well", PATIENCE, || rest::places(lab, guests))?;
    let mut faults = 0;
    for number in (first..).take_while(|_| Instant::now() < end) {
        let round = Round::choose(seed, number);
        println!("[{:4} s] round {number}: {round}", begin.elapsed().as_secs());
        let applied = run(lab, (guests, power), &round, &mut places);
        let applied = applied.and_then(|count| clients_write(lab, writers).map(|()| count));
        let again = || format!("TRILITH_SEED={seed} TRILITH_ROUND={number} ci/test campaign");
        faults += applied.with_context(again)?;
    }
    Ok(faults)
}

/// Runs a round, and updates the places. Returns the number of faults that have begun.
fn run(
    lab: &Lab,
    (guests, power): (&Guests, &Power),
    round: &Round,
    places: &mut Places,
) -> Result<usize> {
    let operator = |line: &str| lab.node("n4")?.until(line, PATIENCE, || trilith(lab, line));
    if round.is_held {
        operator("cluster hold --for 1h")?;
    }
    let mut applied = 0;
    for fault in &round.faults {
        match fault.begin(lab, power) {
            Ok(()) => applied += 1,
            Err(error) => {
                let text = format!("{error:#}");
                println!(
                    "    {:?} is left out: {}",
                    fault.kind,
                    text.lines().last().unwrap_or_default()
                );
            }
        }
        // This time is part of the fault: the seed chooses how long it lasts, whatever the cluster does meanwhile.
        thread::sleep(fault.pause);
    }
    if let Some(lost) = round.lost_node() {
        vms_run_without(lab, guests, lost)?;
    }
    if round.needs_bmc() {
        power.is_used(lab)?;
    }
    faults::end(lab, round, power)?;
    let after = rest::reach(lab, guests, round, places)?;
    for ((name, old), new) in places.iter().zip(after.values()).filter(|((_, old), new)| old != new)
    {
        println!(
            "    {name}: boot {} on {}, then boot {} on {}",
            old.boot, old.node, new.boot, new.node
        );
    }
    *places = after;
    if round.is_held {
        operator("cluster hold --end")?;
    }
    Ok(applied)
}

/// Waits until each client has written again.
fn clients_write(lab: &Lab, writers: &Writers) -> Result<()> {
    writers.seconds()?;
    let mut waiting = BTreeSet::from(KINDS);
    lab.node("n4")?.until("all clients write", PATIENCE, || {
        for (kind, _) in writers.seconds()?.iter().filter(|(_, second)| second.written > 0) {
            waiting.remove(KINDS[*kind]);
        }
        ensure!(waiting.is_empty(), "{waiting:?} take no writes");
        Ok(())
    })
}

/// Waits until all VMs write on other nodes than this one.
fn vms_run_without(lab: &Lab, guests: &Guests, lost: &str) -> Result<()> {
    let other = lab.nodes().find(|node| node.name() != lost).context("there is no other node")?;
    other.until(&format!("all VMs run without {lost}"), PATIENCE, || {
        for vm in vms(lab)? {
            ensure!(rest::place(lab, guests, &vm)?.node != lost, "{} is still there", vm.name);
        }
        Ok(())
    })
}
