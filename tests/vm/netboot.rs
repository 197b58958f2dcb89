//! Tests nodes that boot from the network.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use gpt::GptConfig;
use trilith_tests::artifact;
use trilith_tests::command::sh;
use trilith_tests::machine::{BOOT, Bus, Disk, REACTION};
use trilith_tests::netboot::{Lan, Way, release};
use trilith_tests::node::Node;
use trilith_tests::operator::{Operator, version};

use crate::faults::checks_signatures;
use crate::install;
use crate::medium::on_large_sectors;

/// Checks the properties of a converged node without a disk.
fn check(node: &Node<'_>) -> Result<()> {
    node.console().wait("trilithd: network converged", BOOT)?;
    // Without KVM, starting services use all CPU time for minutes, so SSH may not respond at first.
    node.console().until("SSH works", BOOT, || node.ssh("true"))?;
    node.wait_converged()?;
    node.ping_all()?;
    let var = node.var()?;
    ensure!(var.ends_with(" tmpfs"), "/var is {var}");
    node.no_unit_has_failed()?;
    let modes = node.ssh("stat --format %a /run/trilith-boot /run/trilith-boot/network/*")?;
    ensure!(modes.split_whitespace().eq(["700", "600"]), "{modes}");
    let free = node.ssh("cat /proc/meminfo")?;
    let value = |name: &str| {
        let line = free.lines().find_map(|line| line.strip_prefix(name));
        line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok()).context("meminfo")
    };
    let used = (value("MemTotal:")? - value("MemAvailable:")?) >> 10;
    let shared = value("Shmem:")? >> 10;
    let all = value("MemTotal:")? >> 10;
    eprintln!("memory: {used} MiB used of {all} MiB, {shared} MiB of them in tmpfs");
    Ok(())
}

#[test]
fn by_uefi_http_after_the_operators_approval() -> Result<()> {
    let lan = Lan::without_disks()?;
    let machine = lan.machine(Way::Http)?;
    let mut server = lan.serve(&release()?, &["--ipxe", "/none"])?;
    let node = Node::switch_on(machine, &lan.cluster, 1)?;
    server.until_within("downloads uki.efi", BOOT)?;
    let key = node.console().wait("netboot: the key of this machine: ", BOOT)?;
    let print = key.rsplit(' ').next().context("no fingerprint")?;
    let entry = server.until_within("type y 1 or n 1", REACTION)?;
    ensure!(entry.contains(print) && entry.contains("node 1 (hv1)"), "{entry}: {key}");
    node.console().wait("waiting for the operator's approval", REACTION)?;
    server.say("y 1")?;
    node.console().wait("netboot: this machine is node 1 (hv1) of home", REACTION)?;
    server.until_within("node 1 has its bundle", REACTION)?;
    node.console().wait("network: used, by the MAC address 52:54:00:00:01:00", BOOT)?;
    check(&node)
}

#[test]
fn over_ipv6_by_uefi_http() -> Result<()> {
    over_ipv6(Way::Http, "downloads uki.efi")
}

#[test]
fn over_ipv6_by_pxe() -> Result<()> {
    over_ipv6(Way::Pxe, "snponly.efi")
}

/// Boots a node in a network without IPv4. `first` is what the server reports about the firmware.
fn over_ipv6(way: Way, first: &str) -> Result<()> {
    let lan = Lan::with_ipv6()?;
    let mut machine = lan.machine(way)?;
    // The firmware would try IPv4 first, for minutes. Its HTTP boot needs that time to get a link-local address.
    if way == Way::Pxe {
        machine.spec.firmware.push(("opt/org.tianocore/IPv4Support", "n"));
    }
    let server = lan.serve(&release()?, &["--approve", "auto"])?;
    let node = Node::switch_on(machine, &lan.cluster, 1)?;
    server.until_within(first, BOOT)?;
    server.until_within("node 1 has its bundle", BOOT)?;
    check(&node)
}

/// With the operator's Secure Boot keys, the firmware boots the UKI of a signed release, which `trilith netboot` serves
/// from the release folder. The keys come from a boot medium of that release, a disk with sectors of 4096 bytes.
#[test]
fn by_uefi_http_with_secure_boot() -> Result<()> {
    let lan = Lan::without_disks()?;
    let image = artifact::image()?;
    let operator = Operator::new()?;
    operator.enroll()?;
    operator.release_all(&[&image])?;
    let file = operator.at("medium");
    drop(on_large_sectors(&lan.cluster, &operator.disk_image(&version(&image)?)?, &file)?);
    let mut medium = Disk::medium(file, Bus::Usb);
    medium.sector = 4096;
    let mut machine = lan.machine(Way::Http)?;
    machine.spec.secure_boot = true;
    machine.spec.disks = vec![medium];
    machine.forget()?;
    let mut node = Node::switch_on(machine, &lan.cluster, 1)?;
    node.machine().wait_reset(BOOT)?;
    let mut machine = node.kill();
    machine.pull("MEDIUM")?;

    let server = lan.serve(&operator.releases(), &["--approve", "auto", "--ipxe", "/none"])?;
    let node = Node::switch_on(machine, &lan.cluster, 1)?;
    server.until_within("node 1 has its bundle", BOOT)?;
    check(&node)?;
    ensure!(checks_signatures(&node)?, "the firmware starts everything");
    Ok(())
}

#[test]
fn by_pxe_and_ipxe_from_a_server_that_is_killed_and_started_again() -> Result<()> {
    let lan = Lan::without_disks()?;
    let machine = lan.machine(Way::Pxe)?;
    let server = lan.serve(&release()?, &["--approve", "auto"])?;
    let node = Node::switch_on(machine, &lan.cluster, 1)?;
    server.until_within("snponly.efi", BOOT)?;
    server.until_within("downloads uki.efi", BOOT)?;
    node.console().wait("netboot: 10 %", BOOT)?;
    drop(server);
    node.console().wait("going on: ", BOOT)?;
    let server = lan.serve(&release()?, &["--approve", "auto", "--again"])?;
    server.until_within("resumes disk.zst at byte", REACTION)?;
    node.console().wait("netboot: 100 %", BOOT)?;
    check(&node)
}

#[test]
fn a_changed_byte_in_the_root_is_refused_and_the_machine_starts_again() -> Result<()> {
    let lan = Lan::without_disks()?;
    let machine = lan.machine(Way::Http)?;
    let changed = changed_release(lan.folder())?;
    let _server = lan.serve(&changed, &["--approve", "auto", "--ipxe", "/none"])?;
    let mut node = Node::switch_on(machine, &lan.cluster, 1)?;
    node.console()
        .wait("REFUSED the image from http://10.10.0.254:29812/: its root is not the one", BOOT)?;
    node.console().wait("no server has the root of this UKI", REACTION)?;
    node.machine().wait_reset(BOOT)
}

/// Network boot can also install a node. The node then boots from its disk, although the netboot server still runs.
#[test]
fn by_uefi_http_to_an_installation() -> Result<()> {
    let lan = Lan::of(install::cluster()?)?;
    let mut machine = lan.machine(Way::Http)?;
    machine.spec.disks = vec![Disk::empty(install::TARGET, Bus::Nvme, install::SIZE)];
    let _server = lan.serve(&release()?, &["--approve", "auto", "--ipxe", "/none"])?;
    let mut node = Node::switch_on(machine, &lan.cluster, 1)?;
    install::wait_installed(&mut node)?;
    node.wait_booted()?;
    install::runs_from(&node, "nvme0n1")?;
    install::the_firmware_starts_it_four_times(&node)
}

/// A node that is not installed can keep /var on a disk, which the first boot creates. At later boots the server gives
/// it no bundle, and the node still has its identity and data.
#[test]
fn a_node_keeps_its_var_on_a_disk_and_needs_its_bundle_once() -> Result<()> {
    let lan = Lan::with_var_on("KEPT")?;
    let mut machine = lan.machine(Way::Http)?;
    machine.spec.disks = vec![Disk::empty("KEPT", Bus::Virtio, 16)];
    let server = lan.serve(&release()?, &["--approve", "auto", "--ipxe", "/none"])?;
    let node = Node::switch_on(machine, &lan.cluster, 1)?;
    node.console().wait("make /var on vda", BOOT)?;
    node.console().wait("started from the network: what this node writes is kept on vda", BOOT)?;
    server.until_within("node 1 has its bundle", REACTION)?;
    node.wait_booted()?;
    keeps_var(&node)?;
    let before = install::identity(&node)?;
    let size = install::size_of_var(&node)?;
    eprintln!("identity of the node:\n{before}");
    node.ssh("echo mine > /var/lib/mine && sync --file-system /var/lib/mine")?;

    let hardware = node.kill();
    hardware.grow("KEPT", 8)?;
    let node = Node::switch_on(hardware, &lan.cluster, 1)?;
    node.console().wait("going on with the /var that is kept on a disk", BOOT)?;
    node.wait_booted()?;
    is_the_same(&node, &before)?;
    let grown = install::size_of_var(&node)?;
    ensure!(grown >= size + 7, "on a disk with 8 GiB more /var has {grown} GiB, and had {size}");
    eprintln!("/var has grown with its disk: {size} GiB, then {grown}");

    let mut node = node;
    node.reboot()?;
    let mark = node.console().mark();
    node.console().wait_after(mark, "going on with the /var that is kept on a disk", BOOT)?;
    node.wait_booted_after(mark)?;
    is_the_same(&node, &before)
}

/// Checks that /var is on the disk's only partition, that no data is in memory, that the bundle on the disk is not
/// readable without the node, and that no unit has failed.
fn keeps_var(node: &Node<'_>) -> Result<()> {
    let var = node.var()?;
    ensure!(var == "/dev/vda1 ext4", "/var is {var}");
    let left = node.ssh("ls /run/trilith-boot")?;
    ensure!(!left.lines().any(|name| name == "ram"), "{left}");
    node.console().until("the bundle is encrypted", REACTION, || {
        node.ssh("test ! -e /var/lib/trilith/bundle.yaml")
    })?;
    node.no_unit_has_failed()
}

fn is_the_same(node: &Node<'_>, before: &str) -> Result<()> {
    keeps_var(node)?;
    let now = install::identity(node)?;
    ensure!(now == before, "it is another one now: {now}");
    let mine = node.ssh("cat /var/lib/mine")?;
    ensure!(mine.trim() == "mine", "what it wrote is {mine}");
    Ok(())
}

/// The release under test, with one changed byte in its root.
fn changed_release(folder: &Path) -> Result<PathBuf> {
    let image = artifact::image()?;
    let stem = image.file_stem().context("an image without a name")?;
    // `with_extension` would cut off a part of the version, which may contain dots.
    let beside = |ending: &str| folder.join(format!("{}.{ending}", stem.to_string_lossy()));
    fs::copy(image.with_extension("efi"), beside("efi"))?;
    let raw = beside("raw");
    sh(&format!("cp --sparse=always {} {}", image.display(), raw.display()))?;
    let disk = GptConfig::new().writable(false).open(&raw).context("no disk")?;
    let root = disk.partitions().values().max_by_key(|it| it.last_lba - it.first_lba);
    let middle = root.context("no root")?.first_lba * 512 + (100 << 20);
    let file = File::options().read(true).write(true).open(&raw)?;
    let mut byte = [0];
    file.read_exact_at(&mut byte, middle)?;
    file.write_all_at(&[byte[0] ^ 1], middle)?;
    let packed = File::create(beside("raw.zst"))?;
    zstd::stream::copy_encode(File::open(&raw)?, packed, 1)?;
    Ok(folder.to_owned())
}
