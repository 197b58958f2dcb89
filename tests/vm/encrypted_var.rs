//! Tests `encrypt_var` on a node that exists, and on one that is installed with it.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::command::{output, run};
use trilith_tests::machine::{BOOT, Bus, Content, Disk, Hardware};
use trilith_tests::network::Network;
use trilith_tests::node::Node;

use crate::homelab::put;
use crate::install::{SIZE, TARGET, cluster, wait_installed};

/// A text that is on the disk only in /var.
const TEXT: &str = "only in /var";

#[test]
fn the_var_of_a_running_node_is_encrypted_despite_a_power_cut() -> Result<()> {
    let (network, cluster) = (Network::isolate()?, hypervisor()?);
    // All of /var is encrypted, which is slow on an emulated processor. So the disk is small.
    let disk = cluster.file().with_file_name("small.raw");
    run(Command::new("cp").arg("--sparse=always").arg(artifact::image()?).arg(&disk))?;
    File::options().write(true).open(&disk)?.set_len(disk.metadata()?.len() + (1100 << 20))?;
    let mut spec = Node::spec(&network, &cluster, 1)?;
    spec.disks = vec![Disk::new(TARGET, Bus::Virtio, Content::Raw(disk.clone()))];
    (spec.tpm, spec.bundle) = (true, Some(cluster.bundle(1)?));
    let mut node = Node::switch_on(Hardware::assemble(spec)?, &cluster, 1)?;
    node.wait_booted()?;
    node.wait_started()?;
    fill(&node)?;
    ensure!(has_text(&disk)?);
    encrypt(&cluster)?;
    put(&node, "/run/trilith/bundle.yaml", &cluster.bundle(1)?)?;
    reaches(&node, "none yet")?;
    node.console().until("the new bundle is stored", BOOT, || {
        node.ssh("test /var/lib/trilith/bundle.cred -nt /run/trilith/bundle.yaml")
    })?;
    node.restart()?;
    reaches(&node, "under way")?;
    let node = Node::switch_on(node.kill(), &cluster, 1)?;
    node.wait_booted()?;
    is_whole(&node)?;
    ensure!(!has_text(&disk)?, "the disk has plain text");
    Ok(())
}

#[test]
fn a_new_node_is_encrypted_and_a_medium_recovers_it_from_a_lost_tpm() -> Result<()> {
    let (network, cluster) = (Network::isolate()?, hypervisor()?);
    encrypt(&cluster)?;
    let mut spec = Node::spec(&network, &cluster, 1)?;
    let stick = || {
        anyhow::Ok(Disk {
            place: Some(0),
            ..Disk::medium(cluster.medium(&artifact::image()?)?, Bus::Usb)
        })
    };
    let target = Disk { place: Some(1), ..Disk::empty(TARGET, Bus::Virtio, SIZE) };
    (spec.tpm, spec.disks) = (true, vec![target, stick()?]);
    let mut node = Node::switch_on(Hardware::assemble(spec)?, &cluster, 1)?;
    wait_installed(&mut node)?;
    node.wait_booted_after(node.console().mark())?;
    fill(&node)?;
    is_whole(&node)?;

    let mut hardware = node.kill();
    fs::remove_dir_all(hardware.folder().join("tpm"))?;
    fs::remove_file(hardware.file("MEDIUM")?)?;
    hardware.pull("MEDIUM")?;
    let node = Node::switch_on(hardware, &cluster, 1)?;
    node.console().wait("the TPM does not open", BOOT)?;
    let mut hardware = node.kill();
    hardware.spec.disks.push(stick()?);
    let mut node = Node::switch_on(hardware, &cluster, 1)?;
    node.machine().wait_reset(BOOT)?;
    node.wait_booted_after(node.console().mark())?;
    is_whole(&node)
}

/// A cluster whose first node runs few services.
pub(crate) fn hypervisor() -> Result<Cluster> {
    let cluster = cluster()?;
    cluster.edit(|file| file["coordinators"] = vec![2].into()).map(|()| cluster)
}

pub(crate) fn encrypt(cluster: &Cluster) -> Result<()> {
    cluster.edit(|file| file["node_defaults"]["encrypt_var"] = true.into())
}

/// Writes a file whose lines all differ.
pub(crate) fn fill(node: &Node<'_>) -> Result<()> {
    node.ssh(&format!(
        "cd /var/lib && seq -f '{TEXT} %g' 99999 > data && md5sum data > sum && sync"
    ))
    .map(drop)
}

fn has_text(disk: &Path) -> Result<bool> {
    let grep = output(Command::new("grep").args(["-qzaF", &format!("{TEXT} 77")]).arg(disk))?;
    ensure!(grep.stderr.is_empty(), "{grep:?}");
    Ok(grep.status.success())
}

fn reaches(node: &Node<'_>, state: &str) -> Result<()> {
    node.console().until(state, BOOT, || {
        let found = node.status()?.subjects["var"].details.more.get("encryption").cloned();
        let log = || node.ssh("journalctl --boot --lines 9 --unit trilith-var-encryption");
        ensure!(found.as_ref().is_some_and(|it| it.starts_with(state)), "{found:?}: {}", log()?);
        Ok(())
    })
}

pub(crate) fn is_whole(node: &Node<'_>) -> Result<()> {
    reaches(node, "complete")?;
    ensure!(node.var()? == "/dev/mapper/trilith-var ext4", "{}", node.var()?);
    node.ssh("sync && echo 1 > /proc/sys/vm/drop_caches && cd /var/lib && md5sum --check sum")?;
    node.no_unit_has_failed()
}
