//! The figures of replication between two clusters. The data is random, so compression saves nothing.

use std::net::TcpListener;
use std::thread::{scope, sleep, spawn};
use std::time::{Duration, Instant};
use std::{fs, io};

use anyhow::{Result, anyhow, ensure};
use trilith_cluster::replicas::api::ReplicaState::{Source, Superseded};
use trilith_tests::api::COUNTER;
use trilith_tests::command::run;

use super::pair::{self, Pair, until};
use crate::site::Site;
use crate::vms::vm;

fn seconds<T>(work: impl FnOnce() -> Result<T>) -> Result<f64> {
    let begin = Instant::now();
    work().map(|_| begin.elapsed().as_secs_f64())
}

/// Two clusters with this number of nodes, and the VM `a` with a GiB of data.
fn filled(nodes: usize) -> Result<Pair> {
    let pair = pair::paired(nodes)?;
    pair[0].run(&format!("vm create a {COUNTER} --disk 1MiB --disk 1GiB"))?;
    pair[0].change("a", "for at in range(256): d[1].write(urandom(4 * M), at * 4 * M)")?;
    Ok(pair)
}

/// The line is the limit here, as between two sites. In the other test, the processors of this machine are.
#[test]
fn the_speed_on_a_line_is_measured() -> Result<()> {
    let [attic, cellar] = &filled(1)?;
    run(attic
        .lab
        .outside("tc")
        .args("qdisc add dev peer root tbf rate 100mbit burst 256k latency 50ms".split(' ')))?;
    let listener = cellar.lab.inside(|| Ok(TcpListener::bind("10.31.0.254:9000")?))?;
    let sink = spawn(move || io::copy(&mut listener.accept()?.0, &mut io::sink()));
    let export = format!(
        "rbd export --no-progress machines/{} - | cat >/dev/tcp/10.31.0.254/9000",
        attic.disks("a")?[1]
    );
    let pipe = seconds(|| {
        run(attic.node()?.command("bash")?.args(["-c", &export]))?;
        ensure!(matches!(sink.join(), Ok(Ok(bytes)) if bytes == 1 << 30));
        Ok(())
    })?;
    let full = seconds(|| attic.run("vm replicate a --to cellar --every 1h"))?;
    println!(
        "figure: 1 GiB at 100 Mbit/s: export to a pipe {pipe:.1} s, first round {full:.1} s, ratio {:.2}",
        pipe / full
    );
    Ok(())
}

#[test]
fn speed_bytes_and_times_are_measured() -> Result<()> {
    let pair = filled(3)?;
    [speed, bytes, reads, times]
        .iter()
        .try_for_each(|it| it(&pair))
        .inspect_err(|_| pair.iter().for_each(Site::report))
}

fn speed([attic, cellar]: &Pair) -> Result<()> {
    let export = format!("rbd export --no-progress machines/{} -", attic.disks("a")?[1]);
    let pipe = seconds(|| attic.node()?.shell(&format!("{export} | cat >/dev/null")))?;
    let import = seconds(|| {
        let mut sender = attic
            .node()?
            .command("sh")?
            .args(["-c", &export])
            .stdout(std::process::Stdio::piped())
            .spawn()?;
        run(cellar
            .node()?
            .command("rbd")?
            .args(["import", "--no-progress", "-", "machines/plain"])
            .stdin(sender.stdout.take().ok_or(anyhow!("no pipe"))?))?;
        Ok(sender.wait()?)
    })?;
    cellar.node()?.shell("rbd rm --no-progress machines/plain")?;
    let full = seconds(|| attic.run("vm replicate a --to cellar --every 1h"))?;
    let empty = seconds(|| attic.replica("sync a"))?;
    println!(
        "figure: 1 GiB: export to a pipe {pipe:.1} s, into an import in the peer {import:.1} s; first round {full:.1} s, one without changes {empty:.1} s; ratio to the import {:.2}",
        import / full
    );
    Ok(())
}

fn bytes([attic, _]: &Pair) -> Result<()> {
    for (count, length) in [(16, 4 << 20), (256, 65_536), (256, 4096), (16, 4096)] {
        attic.change(
            "a",
            &format!(
                "for at in range({count}): d[1].write(urandom({length}), at * 1024 * M // {count})"
            ),
        )?;
        let sent = f64::from(u32::try_from(attic.replica("sync a")?.sent)?);
        println!(
            "figure: {count} changes of {length} bytes: {:.3} times as many are sent",
            sent / f64::from(count * length)
        );
    }
    Ok(())
}

/// The bytes that the OSDs of both clusters have returned to clients. Unlike the statistics of pools, these counters do not lag.
fn returned(pair: &Pair) -> Result<u64> {
    let mut sum = 0;
    for site in pair {
        let node = site.node()?;
        for osd in node.shell("ceph osd ls")?.lines() {
            let text = node.shell(&format!("ceph tell osd.{osd} perf dump -f json"))?;
            let all: serde_json::Value = serde_json::from_str(&text)?;
            sum += all["osd"]["op_out_bytes"].as_u64().ok_or(anyhow!("no counter"))?;
        }
    }
    Ok(sum)
}

fn reads(pair @ [attic, _]: &Pair) -> Result<()> {
    attic.change("a", "for at in range(512): d[1].write(urandom(4096), at * 2 * M + at * 4096)")?;
    let before = returned(pair)?;
    attic.replica("sync a")?;
    let ratio = f64::from(u32::try_from((returned(pair)? - before) / 4096)?) / 512.0;
    println!("figure: 512 changes of 4096 bytes: {ratio:.1} times as many are read from Ceph");
    ensure!((1.0..=20.0).contains(&ratio), "{ratio}");
    ensure!(attic.replica("sync a --check")?.alert.is_none());
    Ok(())
}

fn times([attic, cellar]: &Pair) -> Result<()> {
    let id = vm(&attic.lab, "a")?.id.to_string();
    for site in [attic, cellar, attic, cellar] {
        site.change("a", "d[1].write(urandom(32 * M), 0)")?;
        println!(
            "figure: a move: {:.1} s without a QEMU",
            downtime(&id, || site.replica("move a --yes --now").map(drop))?
        );
    }
    for [from, to] in [[attic, cellar], [cellar, attic]] {
        from.line(false)?;
        to.shows("peer list", "no contact")?;
        println!(
            "figure: a promotion, until the VM runs: {:.1} s",
            seconds(|| to.replica("promote a --yes"))?
        );
        from.line(true)?;
        from.reaches("a", Superseded)?;
        until(|| from.replica("demote a --discard --yes"))?;
        println!("figure: the way back sends {} bytes", to.reaches("a", Source)?.sent);
        to.replica("confirm a --yes")?;
        until(|| to.in_stores("assert not stores"))?;
    }
    Ok(())
}

/// The seconds during some work in which this machine has no QEMU of a VM.
fn downtime(id: &str, work: impl FnOnce() -> Result<()> + Send) -> Result<f64> {
    let is_own = |it: fs::DirEntry| {
        fs::read_to_string(it.path().join("cmdline"))
            .is_ok_and(|it| it.contains(&format!("-uuid\0{id}")))
    };
    scope(|scope| {
        let (work, mut seen, mut longest) = (scope.spawn(work), Instant::now(), Duration::ZERO);
        while !work.is_finished() {
            // This is the resolution of the figure.
            sleep(Duration::from_millis(200));
            longest = longest.max(seen.elapsed());
            if fs::read_dir("/proc")?.flatten().any(is_own) {
                seen = Instant::now();
            }
        }
        work.join().map_err(|_| anyhow!("the work has panicked"))?.map(|()| longest.as_secs_f64())
    })
}
