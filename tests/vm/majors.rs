//! Upgrades a server from Debian 13 to 14 and back. It has Secure Boot, and its TPM protects the node bundle and /var.

use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use trilith_tests::artifact;
use trilith_tests::machine::{Bus, Disk, Hardware};
use trilith_tests::network::Network;
use trilith_tests::node::Node;
use trilith_tests::operator::{Operator, version};
use trilith_tests::server::Server;
use trilith_tests::trip::Trip;
use trilith_tests::upgrade::{Absence, Request};

use crate::encrypted_var::{encrypt, fill, hypervisor, is_whole};
use crate::faults::checks_signatures;
use crate::homelab::KEPT;
use crate::install::{SIZE, TARGET, wait_installed};

#[test]
fn an_encrypted_server_gets_debian_14_and_returns() -> Result<()> {
    let (network, cluster) = (Network::isolate()?, hypervisor()?);
    encrypt(&cluster)?;
    let next = std::env::var_os("TRILITH_DEBIAN14").context("`ci/test majors` runs this test")?;
    let (image, next) = (artifact::image()?, PathBuf::from(next));
    let (operator, old, new) = (Operator::new()?, version(&image)?, version(&next)?);
    operator.enroll()?;
    operator.release_all(&[&image, &next])?;
    let mut spec = Node::spec(&network, &cluster, 1)?;
    (spec.secure_boot, spec.tpm) = (true, true);
    let medium = Disk::medium(cluster.medium(&operator.disk_image(&old)?)?, Bus::Usb);
    spec.disks = vec![medium, Disk::empty(TARGET, Bus::Virtio, SIZE)];
    let mut node = Node::switch_on(Hardware::assemble(spec)?, &cluster, 1)?;
    wait_installed(&mut node)?;
    let mut hardware = node.kill();
    hardware.pull("MEDIUM")?;
    let node = Node::switch_on(hardware, &cluster, 1)?;
    node.wait_booted()?;
    fill(&node)?;
    works(&node, "trixie")?;

    let server = Server::start(&operator.releases(), "10.10.0.254".parse()?)?;
    let absence = Absence::watch(node.address()?)?;
    let mut trip = Trip { node, operator: &operator, server: &server, absence };
    eprintln!("{}", trip.stage(&trip.request(&new)?)?);
    let restarts = trip.node.ssh("systemctl show --property=NRestarts --value trilith-update")?;
    ensure!(restarts.trim() == "0", "the updater was killed, probably for its memory");
    trip.activate(&trip.request(&new)?)?;
    works(&trip.node, "forky")?;
    // The node has the boot loader of Debian 14 by now.
    trip.reboot()?;
    works(&trip.node, "forky")?;
    trip.activate(&Request { back: true, ..trip.request(&old)? })?;
    works(&trip.node, "trixie")
}

fn works(node: &Node<'_>, debian: &str) -> Result<()> {
    node.ssh(&format!("grep {debian} /usr/lib/os-release"))?;
    ensure!(checks_signatures(node)?, "Secure Boot is off");
    node.wait_status("the bundle comes from the disk", |it| {
        it.bundle.source.as_deref() == Some(KEPT)
    })?;
    is_whole(node)?;
    eprintln!("the node works with {debian}");
    Ok(())
}
