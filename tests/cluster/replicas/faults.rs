//! Two clusters of three nodes replicate VMs to each other, with a fault at a random moment of each set of rounds.
//!
//! The second disk of each VM gets random writes and discards, and each new seal is compared with it. Two of the VMs also write
//! a journal to their first disk all the time, which must be whole in each seal.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use std::{env, thread};

use anyhow::{Context as _, Result, ensure};
use fastrand::Rng;
use trilith_cluster::replicas::api::ReplicaState::{Source, Standby, Superseded};
use trilith_cluster::replicas::api::ReplicaView;
use trilith_cluster::replicas::steps::PATIENCE;
use trilith_tests::api::{COUNTER, add_image, ask};
use trilith_tests::command::{output, run};
use trilith_tests::journal;
use trilith_tests::quorums::{all_formed, start};

use super::pair::{self, Pair, until};
use crate::say;
use crate::site::Site;
use crate::vms::{process, processes, vm};

/// The number of VMs. Each set has a round for each.
const VMS: usize = 10;

#[derive(Debug, Clone, Copy)]
enum Fault {
    /// Kills this unit on all nodes of one cluster.
    Kill(&'static str),
    /// The line is cut for up to 20 seconds.
    Cut,
    /// The pool of one cluster is full for some seconds.
    Full,
    /// A node loses its power.
    Power,
    Drill,
    /// The line is cut, and a replica is promoted.
    Promote,
    /// A VM moves, and the line is cut at a random moment of that.
    Move,
}

/// Their number is odd, so each one hits both clusters in turn.
const FAULTS: [Fault; 13] = [
    Fault::Cut,
    Fault::Kill("trilith-api"),
    Fault::Drill,
    Fault::Move,
    Fault::Kill("trilith-replica@*"),
    Fault::Promote,
    Fault::Full,
    Fault::Kill("trilith-controller"),
    Fault::Drill,
    Fault::Kill("trilith-api"),
    Fault::Move,
    Fault::Cut,
    Fault::Power,
];

#[test]
fn each_seal_equals_its_source() -> Result<()> {
    let pair = pair::paired(3)?;
    campaign(&pair).inspect_err(|_| pair.iter().for_each(Site::report))
}

fn campaign(pair: &Pair) -> Result<()> {
    let number = |name, default| env::var(name).map_or(Ok(default), |it| it.parse::<usize>());
    let mut random = Rng::with_seed(number("TRILITH_SEED", 1)? as u64);
    for (site, (own, other)) in pair.iter().zip([("a", "cellar"), ("c", "attic")]) {
        add_image(&site.lab, "journal", &journal::disk()?)?;
        site.run(&format!(
            "vm create {own}0 {} --disk 32MiB --disk 16MiB",
            COUNTER.replace("counter", "journal")
        ))?;
        site.run(&format!(
            "vm create {own}{{1..{}}} {COUNTER} --disk 1MiB --disk 16MiB",
            VMS / 2 - 1
        ))?;
        site.run(&format!(
            "vm replicate {own}{{0..{}}} --to {other} --every 7d --rate 1MiB",
            VMS / 2 - 1
        ))?;
    }
    let only = env::var("TRILITH_FAULT").unwrap_or_default();
    let faults = FAULTS.into_iter().filter(|it| format!("{it:?}").contains(&only));
    ensure!(faults.clone().count() > 0, "there is no fault {only}");
    for (set, fault) in (0..number("TRILITH_ROUNDS", 500)?.div_ceil(VMS)).zip(faults.cycle()) {
        let (since, sites) = (Instant::now(), [&pair[set % 2], &pair[1 - set % 2]]);
        let mut known = BTreeSet::new();
        for site in pair {
            known.extend(write(site, random.u64(..))?);
        }
        pair.iter().try_for_each(request)?;
        // The fault comes at a random moment of the rounds.
        thread::sleep(Duration::from_millis(random.u64(..9000)));
        strike(sites, fault, &known, &mut random)
            .with_context(|| format!("set {set}: {fault:?}"))?;
        compare(sites)
            .and_then(|()| compare([sites[1], sites[0]]))
            .with_context(|| format!("after set {set}: {fault:?}"))?;
        say(&format!("{} rounds: {fault:?}", (set + 1) * VMS), since);
    }
    a_site_that_returns_starts_only_its_own_vms(pair)
}

/// The VMs that a cluster runs.
fn own(site: &Site) -> Result<Vec<ReplicaView>> {
    let all: Vec<ReplicaView> = serde_json::from_str(&until(|| site.run("replica list --json"))?)?;
    Ok(all.into_iter().filter(|it| it.state != Standby).collect())
}

/// Runs Python for the second disk `it` of each VM, and returns the printed lines. `show` prints the SHA-256 of a disk.
fn each_disk(site: &Site, code: &str) -> Result<Vec<String>> {
    let disks: Vec<String> = own(site)?.iter().map(|it| format!("vm-{}-disk1", it.id)).collect();
    let code = format!(
        "import hashlib, random\ndef show(it): print(hashlib.sha256(it.read(0, it.size())).hexdigest())\nfor it in d: {code}"
    );
    Ok(run(&mut site.python(&disks, &code)?)?.lines().map(str::to_owned).collect())
}

/// Changes the disks, and returns their hashes before and after.
fn write(site: &Site, seed: u64) -> Result<Vec<String>> {
    each_disk(
        site,
        &format!(
            "show(it); r = random.Random({seed} + d.index(it)); it.discard(r.randrange(20000) * 512, 6 * M); \
         [it.write(urandom(M // 2), r.randrange(30000) * 512) for _ in range(4)]; show(it)"
        ),
    )
}

fn request(site: &Site) -> Result<()> {
    for it in own(site)? {
        let (status, answer) =
            ask(&site.lab, "n1", &format!("/v1/replicas/{}/sync", it.name), &["-XPOST"])?;
        ensure!(status == 200, "{answer}");
    }
    Ok(())
}

/// Waits for the rounds of a cluster, and compares the newest seals in the other one with its disks.
fn compare([source, standby]: [&Site; 2]) -> Result<()> {
    until(|| {
        own(source)?.iter().try_for_each(|it| {
            (it.state == Source && it.alert.is_none()).then_some(()).context(format!("{it:?}"))
        })
    })?;
    let newest = |part: &str, code: &str| {
        format!("import hashlib
io = ceph.open_ioctx('machines')
for name in [it for it in rbd.RBD().list(io) if it.startswith('replica-') and it.endswith('{part}')]:
    with rbd.Image(io, name, read_only=True) as it:
        it.set_snap_by_id(max(snap['id'] for snap in it.list_snaps())); data = it.read(0, it.size()); {code}")
    };
    // The store from before a promotion can disappear meanwhile.
    let sealed = until(|| {
        run(&mut standby
            .python(&[], &newest("disk1", "print(hashlib.sha256(data).hexdigest())"))?)
    })?;
    ensure!(
        each_disk(source, "show(it)")?.iter().all(|it| sealed.contains(it)),
        "a seal differs from its source"
    );
    let journals = until(|| {
        let done = output(
            &mut standby
                .python(&[], &newest("disk0", "len(data) > M and sys.stdout.buffer.write(data)"))?,
        )?;
        done.status.success().then_some(done.stdout).context("cannot read the journals")
    })?;
    ensure!(
        journals.len() >> 25
            >= own(source)?.iter().filter(|it| it.name.as_str().ends_with('0')).count()
    );
    journals.chunks(32 << 20).try_for_each(|it| journal::check(it, &[]).map(drop))
}

/// Applies a fault to the first cluster or to one of its VMs. `known` has the contents that a seal may have.
fn strike(
    sites @ [one, other]: [&Site; 2],
    fault: Fault,
    known: &BTreeSet<String>,
    random: &mut Rng,
) -> Result<()> {
    let (name, pause) = (
        random.choice(own(one)?).context("no VM")?.name.to_string(),
        Duration::from_millis(random.u64(..20_000)),
    );
    let is_known = |name: &str| {
        known
            .contains(&other.digests(&other.disks(name)?[1..])?[0])
            .then_some(())
            .context("it has data of no seal")
    };
    match fault {
        Fault::Kill(unit) => one.lab.nodes().try_for_each(|it| it.shell(&format!("systemctl reset-failed; systemctl kill --signal=KILL '{unit}' || true")).map(drop)),
        Fault::Cut => cut(one, pause),
        // The pause is the length of the fault.
        Fault::Full => one.node()?.shell(
            "ceph osd pool set-quota machines max_bytes 1; until ceph osd pool ls detail | grep full_quota; do :; done; \
             sleep 8; ceph osd pool set-quota machines max_bytes 0; while ceph osd pool ls detail | grep full_quota; do :; done",
        ).map(drop),
        Fault::Power => {
            one.lab.kill("n1")?;
            compare([other, one]).and_then(|()| compare(sites))?;
            one.lab.start("n1").and_then(|()| all_formed(&one.lab))
        }
        Fault::Drill => {
            until(|| other.replica(&format!("drill {name} --keep 90s")))?;
            is_known(&format!("{name}-drill"))
        }
        Fault::Promote => {
            one.line(false)?;
            other.replica(&format!("promote {name} --yes"))?;
            is_known(&name).and_then(|()| one.line(true))?;
            one.reaches(&name, Superseded)?;
            until(|| one.replica(&format!("demote {name} --discard --yes")))?;
            other.replica(&format!("confirm {name} --yes"))?;
            runs_once([other, one], &name)
        }
        Fault::Move => interrupted_move(sites, &name, pause),
    }
}

fn cut(site: &Site, time: Duration) -> Result<()> {
    site.line(false)?;
    // This is the length of the fault.
    thread::sleep(time);
    site.line(true)
}

/// The VM ends up in one of the clusters, with all its data.
fn interrupted_move([one, other]: [&Site; 2], name: &str, pause: Duration) -> Result<()> {
    let (id, content) = (vm(&one.lab, name)?, one.digests(&one.disks(name)?[1..])?);
    ensure!(
        ask(&one.lab, "n1", &format!("/v1/replicas/{name}/move"), &["--json", r#"{"now": true}"#])?
            .0
            == 200
    );
    until(|| {
        (!one.replica(&format!("show {name}"))?.detail.contains("while the VM runs"))
            .then_some(())
            .context("it still copies")
    })?;
    // The cut comes at a random moment of the downtime.
    thread::sleep(pause / 3);
    cut(one, Duration::from_secs(14))?;
    let home = until(|| match one.replica(&format!("show {name}"))? {
        it if it.state == Standby => Ok([other, one]),
        it => it.refusal.map(|_| [one, other]).context("it still moves"),
    })?;
    runs_once(home, name)?;
    println!("the VM has moved: {}", std::ptr::eq(home[0], other));
    ensure!(
        vm(&home[0].lab, name)?.id == id.id
            && home[0].digests(&home[0].disks(name)?[1..])? == content
    );
    Ok(())
}

fn runs_once([here, there]: [&Site; 2], name: &str) -> Result<()> {
    let it = until(|| vm(&here.lab, name).and_then(|it| process(&here.lab, &it).map(|_| it)))?;
    there.lab.nodes().try_for_each(|node| {
        processes(&node, &it)?.is_empty().then_some(()).context("it runs twice")
    })
}

/// `cellar` returns before the line, and must wait for a connection of its peer.
fn a_site_that_returns_starts_only_its_own_vms([attic, cellar]: &Pair) -> Result<()> {
    let all = own(cellar)?;
    let (lost, kept) = (all[0].name.as_str(), all[1].name.as_str());
    cellar.lab.names().iter().try_for_each(|it| cellar.lab.kill(it))?;
    attic.replica(&format!("promote {lost} --yes"))?;
    attic.line(false)?;
    start(&cellar.lab, &cellar.lab.names()).and_then(|()| all_formed(&cellar.lab))?;
    cellar.shows(&format!("vm show {lost}"), "trilith replica start")?;
    // This is the length of the fault.
    thread::sleep(2 * PATIENCE);
    attic.line(true)?;
    cellar.reaches(lost, Superseded)?;
    runs_once([cellar, attic], kept).and_then(|()| runs_once([attic, cellar], lost))?;
    let log = cellar
        .lab
        .nodes()
        .map(|it| it.shell("journalctl --boot --unit trilithd"))
        .collect::<Result<String>>()?;
    ensure!([kept, lost].map(|name| log.contains(&format!("start VM {name} "))) == [true, false]);
    Ok(())
}
