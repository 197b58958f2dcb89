//! Tests a node with other devices than QEMU's usual ones.

use anyhow::Result;
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::machine::{Bus, Content, Disk, Hardware, Place};
use trilith_tests::network::Network;
use trilith_tests::node::Node;

use crate::install::runs_from;

/// QEMU's USB card may report 0x40 as the first byte of its address, whatever it is given.
const MAC: &str = "40:54:00:00:01:00";

/// The firmware has no driver for the adapter. It boots a copy of the disk, which the kernel does not see.
#[test]
fn a_node_runs_with_a_sas_adapter_and_a_usb_card() -> Result<()> {
    let network = Network::isolate()?;
    let cluster = Cluster::sample(&artifact::cluster("homelab.yaml"))?;
    cluster.edit(|file| file["nodes"][0]["match"]["mac"][0] = MAC.into())?;
    cluster.edit(|file| file["nodes"][0]["links"]["lan"]["nic"]["mac"] = MAC.into())?;
    let mut spec = Node::spec(&network, &cluster, 1)?;
    let image = artifact::image()?;
    spec.disks = vec![Disk::of(image.clone()), Disk::new("SAS", Bus::Sas, Content::Layer(image))];
    spec.kernel_argument = Some("module_blacklist=virtio_blk");
    spec.bundle = Some(cluster.bundle(1)?);
    spec.nics[0].place = Place::Usb;
    let node = Node::switch_on(Hardware::assemble(spec)?, &cluster, 1)?;
    node.wait_booted()?;
    runs_from(&node, "sda")?;
    node.ssh("grep -x mptsas /usr/lib/trilith/initrd-modules").map(drop)
}
