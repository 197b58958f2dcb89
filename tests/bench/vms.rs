//! Measures the creation and the moves of VMs against libvirt alone, their disks against Ceph alone, and the API with a thousand VMs.

use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use trilith_node::services::owned::libvirt::SECRETS;
use trilith_tests::api::{COUNTER, ask, cluster, curl, trilith};
use trilith_tests::artifact;
use trilith_tests::command::run;
use trilith_tests::lab::{Container, Lab};
use trilith_tests::quorums::PATIENCE;

use crate::table::{Table, median, milliseconds, seconds};

pub(crate) fn figures(table: &mut Table, rounds: usize) -> Result<()> {
    let lab = cluster()?;
    creation(table, &lab, rounds)?;
    moves(table, &lab, rounds)?;
    let twenty = timed(|| trilith(&lab, &format!("vm create e{{01..20}} {COUNTER} --spread")))?;
    table.add("20 VMs at once, until all run", &format!("{twenty:.1} s"), "60 s");
    trilith(&lab, "vm delete --yes --purge e{01..20}")?;
    disk(table, &lab, rounds)?;
    thousand(table, &lab)
}

/// Measures the plan for a file with an entry for each of a thousand unchanged VMs, on one node.
pub(crate) fn files(table: &mut Table, rounds: usize) -> Result<()> {
    let lab = &trilith_tests::alone::cluster()?;
    fill(lab, "n1")?;
    let folder = lab.scratch()?;
    let file = folder.path().join("vms.yaml");
    fs::write(&file, trilith(lab, "vm dump all")?)?;
    let plan = || -> Result<String> {
        let text = trilith(lab, &format!("vm apply {} --plan", file.display()))?;
        ensure!(text.trim() == "no changes", "{text}");
        Ok(text)
    };
    let times = (0..rounds).map(|_| timed(plan)).collect::<Result<Vec<_>>>()?;
    table.add("`trilith vm apply --plan` for 1,000 unchanged VMs", &seconds(&times), "2 s");
    Ok(())
}

/// The seconds that a command takes.
fn timed(command: impl FnOnce() -> Result<String>) -> Result<f64> {
    let begin = Instant::now();
    command().map(|_| begin.elapsed().as_secs_f64())
}

fn creation(table: &mut Table, lab: &Lab, rounds: usize) -> Result<()> {
    let (node, mut ours, mut plain) = (lab.node("n4")?, Vec::new(), Vec::new());
    for _ in 0..rounds {
        ours.push(timed(|| trilith(lab, &format!("vm create one {COUNTER} --on n4")))?);
        // The same VM under another name, and without the mark of the agent.
        node.shell("virsh dumpxml --inactive one | sed '/<uuid>/d; /trilith:vm/d; s/>one</>plain</' >/run/plain.xml")?;
        trilith(lab, "vm stop --now one")?;
        plain.push(timed(|| node.shell("virsh create /run/plain.xml"))?);
        node.shell("virsh destroy plain")?;
        trilith(lab, "vm delete --yes --purge one")?;
    }
    table.add("`trilith vm create` until the VM runs", &seconds(&ours), "");
    table.add("  `virsh create` of the same VM", &seconds(&plain), "");
    table.add("  difference", &format!("{:.2} s", median(ours) - median(plain)), "2 s");
    Ok(())
}

fn moves(table: &mut Table, lab: &Lab, rounds: usize) -> Result<()> {
    trilith(lab, &format!("vm create one {COUNTER}"))?;
    trilith(lab, "vm move one --to n4")?;
    let (mut ours, mut plain) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        // n4 is no coordinator, so that a coordinator is the client of this migration.
        trilith(lab, "vm move one --to n3")?;
        ours.push(pause(&lab.node("n3")?)?);
        let migrate = "virsh migrate --live --p2p --tls --persistent --undefinesource one";
        lab.node("n3")?.shell(&format!("{migrate} 'qemu+tls://n4/system?pkipath={SECRETS}'"))?;
        plain.push(pause(&lab.node("n4")?)?);
        // Returns when the record has followed.
        trilith(lab, "vm move one --to n4")?;
    }
    table.add("pause of a VM in `trilith vm move`", &milliseconds(&ours), "");
    table.add("  in `virsh migrate`", &milliseconds(&plain), "");
    table.add("  ratio", &format!("{:.2}", median(ours) / median(plain)), "");
    trilith(lab, "vm delete --yes --purge one").map(drop)
}

/// The seconds for which the VM stood still in its move to this node, as libvirt has measured them.
fn pause(node: &Container<'_>) -> Result<f64> {
    let text =
        node.shell("virsh domjobinfo --completed one | awk '/^Total downtime/ { print $3 }'")?;
    Ok(text.trim().parse::<f64>().context("libvirt has no figures of the move")? / 1000.0)
}

/// Measures writes of 4 KiB, one after the other, in a Debian VM and with `rbd bench` on the same disk.
fn disk(table: &mut Table, lab: &Lab, rounds: usize) -> Result<()> {
    const WRITES: u32 = 1000;
    let (node, folder) = (lab.node("n4")?, lab.scratch()?);
    let (script, image) =
        (folder.path().join("script"), artifact::target().join("guests/debian-13.qcow2"));
    // The first round allocates the blocks.
    let write = format!(
        "dd if=/dev/urandom of=/dev/disk/by-id/$(ls /dev/disk/by-id | grep --max-count=1 _bench) bs=4k count={WRITES} oflag=direct"
    );
    fs::write(
        &script,
        format!(
            "#!/bin/sh\nfor _ in $(seq 0 {rounds}); do {write}; done 2>/run/times\ncat /run/times >/dev/ttyS0\npoweroff\n"
        ),
    )?;
    trilith(lab, &format!("image add debian {}", image.display()))?;
    let options = "--image debian --cpus 1 --memory 1GiB --network none --on n4 --stopped";
    trilith(lab, &format!("vm create io {options} --user-data {}", script.display()))?;
    let volume: Value =
        serde_json::from_str(&trilith(lab, "volume create bench --size 4MiB --json")?)?;
    trilith(lab, "volume attach bench io")?;
    trilith(lab, "vm start io")?;
    node.until("it has written and is off", Duration::from_mins(15), || {
        ensure!(ask(lab, "n1", "/v1/vms/io", &[])?.1["state"] == "off");
        Ok(())
    })?;
    let times = node
        .shell(r"sed -n 's/.*copied, \([0-9.]*\) s.*/\1/p' /var/log/libvirt/qemu/io.console.log")?;
    ensure!(
        times.lines().count() > rounds,
        "{}",
        node.shell("tail --lines=60 /var/log/libvirt/qemu/io.console.log")?
    );
    let ours = times.lines().skip(1).map(|time| Ok(f64::from(WRITES) / time.parse::<f64>()?));
    let id = volume[0]["id"].as_str().context("the volume has no ID")?;
    let bench = format!(
        "rbd bench --id libvirt --rbd-cache=false --io-type write --io-size 4K --io-threads 1 --io-total {}K \
         machines/volume-{id} | awk '/^elapsed/ {{ print $6 }}'",
        WRITES * 4
    );
    let plain = (0..rounds).map(|_| Ok(node.shell(&bench)?.trim().parse::<f64>()?));
    let (ours, plain) =
        (median(ours.collect::<Result<_>>()?), median(plain.collect::<Result<_>>()?));
    table.add("writes of 4 KiB in a VM, one at a time", &format!("{ours:.0} IOPS"), "");
    table.add("  with `rbd bench` on the same volume", &format!("{plain:.0} IOPS"), "");
    table.add("  ratio", &format!("{:.2}", ours / plain), "");
    trilith(lab, "vm delete --yes --purge io").map(drop)
}

/// Creates a thousand VMs that are off. Each reserves memory for QEMU, so the agent of one node is shown a terabyte.
fn fill(lab: &Lab, node: &str) -> Result<()> {
    let node = lab.node(node)?;
    node.shell(
        "echo 'MemTotal: 1073741824 kB' >/run/meminfo && mkdir -p /run/systemd/system/trilithd.service.d && \
         printf '[Service]\\nBindReadOnlyPaths=/run/meminfo:/proc/meminfo\\n' \
         >/run/systemd/system/trilithd.service.d/memory.conf && systemctl daemon-reload && systemctl restart trilithd",
    )?;
    for batch in 0..10 {
        let names: Vec<String> = (0..100).map(|number| format!("vm{batch}-{number}")).collect();
        let spec =
            json!({"memory": 512 << 20, "firmware": "bios", "nics": [{"network": "upstream"}]});
        let body = json!({"names": names, "spec": spec, "power": "off"}).to_string();
        node.until("there is room", PATIENCE, || {
            let (code, answer) = ask(lab, "n1", "/v1/vms", &["--json", &body])?;
            ensure!(code == 202, "{answer}");
            Ok(())
        })?;
    }
    node.until("all are ready", PATIENCE, || {
        ensure!(ask(lab, "n1", "/v1/vms?state=off&limit=1", &[])?.1["total"] == 1000);
        Ok(())
    })
}

/// The sorted seconds of 3,000 lists on one connection. The records change each second meanwhile, which empties the cache
/// of the API.
fn lists(lab: &Lab) -> Result<Vec<f64>> {
    let mut lists = curl(lab, "n1", "/v1/vms?limit=[1000-3999]")?;
    lists.args(["--fail", "--output", "/dev/null", "--write-out", "%{time_total}\n"]);
    let times = thread::scope(|scope| {
        let lists = scope.spawn(|| run(&mut lists));
        while !lists.is_finished() {
            trilith(lab, "cluster hold --for 1m")?;
            // The rate of the changes is part of the measurement.
            thread::sleep(Duration::from_secs(1));
        }
        lists.join().ok().context("the thread has panicked")?
    })?;
    let mut times: Vec<f64> = times.lines().map(str::parse).collect::<Result<_, _>>()?;
    times.sort_by(f64::total_cmp);
    Ok(times)
}

fn thousand(table: &mut Table, lab: &Lab) -> Result<()> {
    fill(lab, "n4")?;
    let times = lists(lab)?;
    for (figure, percentile, limit) in [
        ("list of 1,000 VMs while records change, median", 50, ""),
        ("  99th percentile", 99, "50 ms"),
        ("  slowest of 3,000", 100, ""),
    ] {
        let time = times.get(times.len() * percentile / 100).or(times.last());
        table.add(
            figure,
            &format!("{:.0} ms", time.context("curl has printed no times")? * 1000.0),
            limit,
        );
    }
    let node = lab.node("n1")?;
    for unit in ["trilith-api", "trilith-controller", "trilithd"] {
        let pid = node.main_pid(&format!("{unit}.service"))?;
        let memory = node.shell(&format!(
            "awk '/^VmRSS/ {{ printf \"%.1f MiB\", $2 / 1024 }}' /proc/{pid}/status"
        ))?;
        table.add(&format!("  resident memory of {unit}"), &memory, "");
    }
    Ok(())
}
