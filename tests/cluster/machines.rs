//! Tests VMs on every node: they run, migrate between nodes over TLS, survive a restart of libvirt's daemon, and their
//! end is detected.
//!
//! The daemon's administrator is `virsh` on the same node.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use trilith_tests::counter::disk;
use trilith_tests::lab::{Container, Lab, Spec};
use trilith_tests::quorums::{PATIENCE, ceph, coordinators, start, subject};
use trilith_tests::scenarios::Scenarios;
use trilith_types::status::{NodeStatus, State};
use trilith_types::yaml::{self, Value};

use crate::disks::{
    Disk, an_osd_that_crashes_stays_down_until_it_is_started,
    disks_are_taken_by_name_and_outlive_power_cuts,
};
use crate::say;
use crate::volumes::a_disk_outlives_its_image;

/// The longest wait for short operations.
const SOON: Duration = Duration::from_secs(30);

/// The unit of libvirt's daemon.
const DAEMON: &str = "libvirtd.service";

/// The path of the disk on each node. All nodes have the same file, as on shared storage.
const DISK: &str = "/var/lib/libvirt/images/alive.img";

/// The image in the pool that the agents create for VM disks.
const IMAGE: &str = "machines/alive";

#[test]
fn vms_run_on_every_node_and_migrate() -> Result<()> {
    let lab = Lab::tied(&Spec::sample()?)?;
    let used = Disk::used(&lab.node("n4")?)?;
    start(&lab, &lab.names())?;
    for node in lab.nodes() {
        answers(&node)?;
        let machine = Machine::of(&node);
        machine.start(&node)?;
        machine.counts_on(&node, 0)?;
        sees(&node, 1)?;
    }
    println!("{}", lab.node("n4")?.shell("trilithd status || true")?);
    let (mut all, lab) = (Scenarios::start(), &lab);
    all.check("reserved memory and CPUs", machines_leave_what_is_reserved(lab));
    all.check("old crash dumps are removed", old_crash_dumps_are_removed(lab));
    all.check("the secret for Ceph", the_storage_secret_is_kept_right(lab));
    all.check("a VM migrates over TLS", a_machine_moves_and_comes_back(lab));
    all.check("QEMU's keys open no libvirt", what_qemu_can_read_opens_no_libvirt(lab));
    all.check("a killed VM is seen at once", a_machine_that_dies_is_seen_at_once(lab));
    all.check("VMs outlive libvirt's daemon", machines_outlive_the_daemon(lab));
    all.check("libvirt's daemon hangs", a_daemon_that_hangs_does_not_hang_the_agent(lab));
    all.check("a VM with its disk in Ceph", a_machine_lives_in_ceph(lab));
    let node = lab.node("n4")?;
    all.check("a disk outlives its image", a_disk_outlives_its_image(&node));
    let taken = disks_are_taken_by_name_and_outlive_power_cuts(lab, &node, &used);
    all.require("disks become OSDs", taken)?;
    all.check("an OSD crashes", an_osd_that_crashes_stays_down_until_it_is_started(lab, &node));
    all.finish()
}

/// Waits until the agent has read libvirt's state, and the secret for Ceph is correct.
fn answers(node: &Container<'_>) -> Result<()> {
    let status = node.wait_status("libvirt answers", PATIENCE, |status| {
        subject(status, "libvirt").is_ok_and(|libvirt| libvirt.state == State::Converged)
    })?;
    let values = status.values("libvirt").context("no values")?;
    let libvirt = values.libvirt.as_ref().context("libvirt does not answer")?;
    ensure!(libvirt.version.starts_with("11.") && libvirt.qemu.starts_with("10."), "{libvirt:?}");
    // The containers of this lab have no /dev/kvm, even if the host has one.
    ensure!(values.kvm.as_ref().is_some_and(|kvm| !kvm.works), "{values:?}");
    Ok(())
}

fn running(status: &NodeStatus) -> Option<u32> {
    Some(status.values("libvirt")?.libvirt.as_ref()?.running_vms)
}

/// Waits until the agent reports this number of running VMs.
fn sees(node: &Container<'_>, count: u32) -> Result<()> {
    let what = format!("it sees {count} running VMs");
    node.wait_status(&what, SOON, |status| running(status) == Some(count))?;
    Ok(())
}

/// A VM that runs the counting boot sector.
pub(crate) struct Machine {
    pub(crate) name: String,
}

impl Machine {
    fn of(node: &Container<'_>) -> Self {
        Self { name: format!("counter-{}", node.name()) }
    }

    /// The path of the VM's serial output, on the node where it runs.
    fn log(&self) -> String {
        format!("/var/log/libvirt/{}.log", self.name)
    }

    /// The XML of a disk in a read-only file. libvirt migrates a VM with such a disk, although the nodes do not share
    /// the file.
    fn with_file() -> String {
        format!(
            "<disk type='file' device='disk'><driver name='qemu' type='raw'/><source file='{DISK}'/>
             <target dev='vda' bus='virtio'/><readonly/></disk>"
        )
    }

    /// The XML of a disk in Ceph. The node's ceph.conf contains the monitors, and a libvirt secret contains the key.
    fn with_image(uuid: &str) -> String {
        format!(
            "<disk type='network' device='disk'><driver name='qemu' type='raw' cache='none'/>
             <auth username='libvirt'><secret type='ceph' uuid='{uuid}'/></auth>
             <source protocol='rbd' name='{IMAGE}'/><target dev='vda' bus='virtio'/></disk>"
        )
    }

    pub(crate) fn description(&self, disk: &str) -> String {
        format!(
            "<domain type='qemu'><name>{}</name><memory unit='MiB'>16</memory><vcpu>1</vcpu>
             <os><type arch='x86_64' machine='pc'>hvm</type><boot dev='hd'/></os>
             <devices><emulator>/usr/bin/qemu-system-x86_64</emulator>
             {disk}<serial type='file'><source path='{}'/></serial>
             <controller type='usb' model='none'/><video><model type='none'/></video>
             <memballoon model='none'/></devices></domain>",
            self.name,
            self.log()
        )
    }

    /// Starts the VM with its disk in a file.
    fn start(&self, node: &Container<'_>) -> Result<()> {
        put(node, DISK, &disk())?;
        self.start_with(node, &Self::with_file())
    }

    /// Starts the VM as a transient domain, like the VMs of a cluster: the daemon forgets it when it ends.
    pub(crate) fn start_with(&self, node: &Container<'_>, disk: &str) -> Result<()> {
        let path = format!("/run/{}.xml", self.name);
        put(node, &path, self.description(disk).as_bytes())?;
        virsh(node, &format!("create {path}")).map(drop)
    }

    /// The last number that the VM printed on this node; 0 if there is no output.
    fn count(&self, node: &Container<'_>) -> Result<u32> {
        let said = node.shell(&format!("cat {} 2>/dev/null || true", self.log()))?;
        let whole = said.lines().rev().filter_map(|line| line.strip_prefix("alive "));
        Ok(whole.filter(|number| number.len() == 5).find_map(|n| n.parse().ok()).unwrap_or(0))
    }

    /// Waits until the VM prints a number larger than this one.
    pub(crate) fn counts_on(&self, node: &Container<'_>, after: u32) -> Result<u32> {
        node.until(&format!("{} counts on after {after}", self.name), SOON, || {
            let count = self.count(node)?;
            ensure!(count > after, "it has counted to {count}");
            Ok(count)
        })
    }

    pub(crate) fn runs_on(&self, node: &Container<'_>) -> Result<bool> {
        Ok(virsh(node, "list --name")?.lines().any(|name| name == self.name))
    }

    fn process(&self, node: &Container<'_>) -> Result<String> {
        Ok(node.shell(&format!("cat /run/libvirt/qemu/{}.pid", self.name))?.trim().to_owned())
    }
}

/// Writes a file on the node.
pub(crate) fn put(node: &Container<'_>, path: &str, content: &[u8]) -> Result<()> {
    std::fs::write(node.root()?.join(path.trim_start_matches('/')), content)
        .with_context(|| format!("{}: cannot write {path}", node.name()))
}

pub(crate) fn virsh(node: &Container<'_>, words: &str) -> Result<String> {
    node.shell(&format!("timeout 60 virsh -c qemu:///system {words}"))
}

/// Checks the limits of systemd's slice for all VMs. The kernel's enforcement is not tested, because the containers
/// lack these control group controllers.
fn machines_leave_what_is_reserved(lab: &Lab) -> Result<()> {
    let node = lab.node("n4")?;
    let reserve = node.config()?.reserve;
    let number = |line: &str| -> Result<u64> { Ok(node.shell(line)?.trim().parse()?) };
    let memory = number("awk '/^MemTotal/ { printf \"%.0f\", $2 * 1024 }' /proc/meminfo")?;
    let least = number("cut -d, -f1 /sys/devices/system/cpu/online | cut -d- -f1")?;
    node.until("the slice of all VMs has its limits", SOON, || {
        let limit: u64 = node.property("machine.slice", "MemoryMax")?.parse()?;
        let reserved = reserve.memory_on(memory, 0);
        ensure!(limit == memory - reserved, "{limit} bytes of {memory}, {reserved} reserved");
        let cpus = node.property("machine.slice", "AllowedCPUs")?;
        let lowest: u64 = cpus.split(['-', ' ']).next().unwrap_or_default().parse()?;
        ensure!(lowest > least, "CPUs {cpus}");
        Ok(())
    })
}

/// Checks that old crash dumps are removed until the rest fits into its share of /var. The OSD of these dumps does not
/// exist.
fn old_crash_dumps_are_removed(lab: &Lab) -> Result<()> {
    let node = lab.node("n4")?;
    node.shell(
        "cd /var/lib/ceph/crash && for n in 1 2 3 4; do mkdir dump$n && fallocate -l 100M dump$n/log \
         && touch -d 2026-01-0$n dump$n; done",
    )?;
    // The agent checks once a minute.
    node.until("two crash dumps are removed", PATIENCE, || {
        let left = node.shell("cd /var/lib/ceph/crash && echo dump*")?;
        ensure!(left.trim() == "dump3 dump4", "{left}");
        Ok(())
    })?;
    node.shell("rm -r /var/lib/ceph/crash/dump*").map(drop)
}

/// The key for VM disks in the node's bundle, and the UUID of its libvirt secret.
fn storage(lab: &Lab, node: &Container<'_>) -> Result<(String, String)> {
    let bundle = lab.cluster().bundle(node.config()?.id.into())?;
    let bundle: Value = yaml::from_str(&bundle)?;
    let ceph = &bundle["secrets"]["ceph"];
    let key = ceph["keys"]["client.libvirt"].as_str().context("no key")?;
    let uuid = ceph["libvirt_uuid"].as_str().context("no UUID")?;
    Ok((key.to_owned(), uuid.to_owned()))
}

fn is_right(node: &Container<'_>, key: &str, uuid: &str) -> Result<()> {
    node.until("the storage secret is right", SOON, || {
        let value = virsh(node, &format!("secret-get-value {uuid} 2>&1"))?;
        ensure!(value.trim() == key, "it is another one");
        Ok(())
    })
}

fn the_storage_secret_is_kept_right(lab: &Lab) -> Result<()> {
    for node in lab.nodes() {
        let (key, uuid) = storage(lab, &node)?;
        is_right(&node, &key, &uuid)?;
        let kept =
            node.shell("ls -A /etc/libvirt/secrets /var/lib/libvirt/secrets 2>/dev/null || true")?;
        ensure!(!kept.contains(&uuid), "{}: it lies on a disk: {kept}", node.name());
    }
    let node = lab.node("n4")?;
    let (key, uuid) = storage(lab, &node)?;
    let wrong = BASE64_STANDARD.encode("swordfish");
    put(&node, "/run/wrong", wrong.as_bytes())?;
    virsh(&node, &format!("secret-set-value {uuid} --file /run/wrong"))?;
    is_right(&node, &key, &uuid)?;
    virsh(&node, &format!("secret-undefine {uuid}"))?;
    is_right(&node, &key, &uuid)
}

/// A VM boots from an image in Ceph, to which libvirt's secret gives access, and migrates to another node.
fn a_machine_lives_in_ceph(lab: &Lab) -> Result<()> {
    ceph::storage_serves(lab, &coordinators(lab)?, 3)?;
    let (here, there) = (lab.node("n1")?, lab.node("n4")?);
    put(&here, "/run/disk", &disk())?;
    here.shell(&format!("timeout 120 rbd import --no-progress /run/disk {IMAGE}"))?;
    let (_, uuid) = storage(lab, &here)?;
    let machine = Machine { name: "in-ceph".into() };
    machine.start_with(&here, &Machine::with_image(&uuid))?;
    let count = machine.counts_on(&here, 0)?;
    move_to(&machine, (&here, &there), "--tls")?;
    machine.counts_on(&there, count).map(drop)
}

/// Migrates a VM like an administrator of the node on which it runs.
fn move_to(
    machine: &Machine,
    (from, to): (&Container<'_>, &Container<'_>),
    tls: &str,
) -> Result<String> {
    let uri = format!("qemu+tls://{}/system?pkipath=/run/trilith/libvirt", to.name());
    virsh(from, &format!("migrate --live --p2p {tls} {} '{uri}' 2>&1", machine.name))
}

/// A VM migrates over TLS to another node and back while it counts. A migration without TLS is refused.
fn a_machine_moves_and_comes_back(lab: &Lab) -> Result<()> {
    let (here, there) = (lab.node("n1")?, lab.node("n2")?);
    let machine = Machine::of(&here);
    let Err(refused) = move_to(&machine, (&here, &there), "") else {
        bail!("it moves in plain text")
    };
    ensure!(
        format!("{refused:#}").contains("TLS"),
        "refused, and not for want of TLS: {refused:#}"
    );
    ensure!(machine.runs_on(&here)?, "a refused move has ended it");

    let capture = "/run/moved.pcap";
    there.shell(&format!(
        "systemd-run --quiet --unit=capture tcpdump -i any -U -w {capture} tcp portrange 49152-49215"
    ))?;
    there.until("the capture has begun", SOON, || there.shell(&format!("test -s {capture}")))?;
    let count = machine.counts_on(&here, 0)?;
    let begin = Instant::now();
    move_to(&machine, (&here, &there), "--tls")?;
    say("a VM has migrated", begin);
    ensure!(!machine.runs_on(&here)? && machine.runs_on(&there)?, "it is where it was");
    sees(&here, 0)?;
    sees(&there, 2)?;
    let first = machine.counts_on(&there, count)?;
    ensure!(first < count + 200, "it went from {count} to {first}");
    there.shell("systemctl stop capture.service")?;
    // The VM's memory contains this text as part of its code, so it would appear in an unencrypted migration.
    let plain = there.shell(&format!("grep --text --count 'alive 0' {capture} || true"))?;
    let size = there.shell(&format!("stat --format=%s {capture}"))?;
    ensure!(plain.trim() == "0", "its memory went over the network in plain text");
    ensure!(size.trim().parse::<u64>()? > 100_000, "only {size} bytes were captured");

    move_to(&machine, (&there, &here), "--tls")?;
    machine.counts_on(&here, first)?;
    sees(&there, 1)
}

/// A program that breaks out of a VM can read the keys of QEMU's user. They must not give administrator access to
/// libvirt on any node.
fn what_qemu_can_read_opens_no_libvirt(lab: &Lab) -> Result<()> {
    let node = lab.node("n1")?;
    node.shell(
        "mkdir -m 700 /run/read && cd /run/read && cp /run/trilith/qemu/ca-cert.pem cacert.pem \
         && cp /run/trilith/qemu/client-cert.pem clientcert.pem \
         && cp /run/trilith/qemu/client-key.pem clientkey.pem",
    )?;
    let list = |host: &str, folder: &str| {
        let uri = format!("qemu+tls://{host}/system?pkipath={folder}");
        node.shell(&format!("timeout 60 virsh -c '{uri}' list 2>&1"))
    };
    for host in ["n1", "n2"] {
        list(host, "/run/trilith/libvirt")?;
        let Err(refused) = list(host, "/run/read") else { bail!("{host} lets QEMU's key in") };
        // libvirtd closes the connection after checking the owner of the certificate.
        ensure!(format!("{refused:#}").contains("TLS confirmation"), "{refused:#}");
    }
    Ok(())
}

/// Measures several times and uses the fastest result, because other results depend on the load of the host while the
/// cluster forms.
fn a_machine_that_dies_is_seen_at_once(lab: &Lab) -> Result<()> {
    let node = lab.node("n3")?;
    let machine = Machine::of(&node);
    let mut took = Vec::new();
    for _ in 0..3 {
        let process = machine.process(&node)?;
        let begin = Instant::now();
        node.shell(&format!("kill -9 {process}"))?;
        sees(&node, 0)?;
        took.push(begin.elapsed());
        machine.start(&node)?;
        sees(&node, 1)?;
    }
    println!("time until the status shows a killed VM: {took:?}");
    ensure!(took.iter().any(|took| *took < Duration::from_secs(1)), "seen after {took:?}");
    Ok(())
}

fn machines_outlive_the_daemon(lab: &Lab) -> Result<()> {
    let node = lab.node("n4")?;
    let machine = Machine::of(&node);
    let (process, count) = (machine.process(&node)?, machine.count(&node)?);
    let old = node.main_pid(DAEMON)?;
    let begin = Instant::now();
    node.shell(&format!("kill -9 {old}"))?;
    node.until("another daemon runs", SOON, || {
        ensure!(node.main_pid(DAEMON)? != old);
        Ok(())
    })?;
    let (key, uuid) = storage(lab, &node)?;
    is_right(&node, &key, &uuid)?;
    answers(&node)?;
    say("libvirtd is back with its secret after a kill", begin);
    sees(&node, 1)?;
    ensure!(machine.process(&node)? == process, "it is another process");
    machine.counts_on(&node, count)?;
    // The agent must receive the events of the new daemon.
    virsh(&node, &format!("destroy {}", machine.name))?;
    sees(&node, 0)?;
    machine.start(&node)?;
    sees(&node, 1)
}

/// The agent reports that the daemon does not answer, and continues with its other work.
fn a_daemon_that_hangs_does_not_hang_the_agent(lab: &Lab) -> Result<()> {
    let node = lab.node("n2")?;
    let process = node.main_pid(DAEMON)?;
    node.shell(&format!("kill -STOP {process}"))?;
    let begin = Instant::now();
    node.wait_status("it reports that libvirtd does not answer", PATIENCE, |status| {
        subject(status, "libvirt")
            .is_ok_and(|libvirt| libvirt.state.to_string().contains("libvirtd: no answer for"))
    })?;
    say("a hanging daemon is reported", begin);
    // An agent that waits for the daemon answers after ten seconds.
    let asked = Instant::now();
    node.status()?;
    ensure!(asked.elapsed() < Duration::from_secs(5), "the agent took {:?}", asked.elapsed());
    node.shell(&format!("kill -CONT {process}"))?;
    answers(&node)
}
