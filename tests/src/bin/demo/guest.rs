//! The small Linux VM of the demo, and the DHCP server that a real network would have.

use std::collections::BTreeSet;
use std::fs::File;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result};
use trilith_cluster::vms::api::VmView;
use trilith_config::cluster_file::{NetworkName, NodeAddress};
use trilith_lab::command::run;
use trilith_lab::lab::Lab;
use trilith_lab::quorums::PATIENCE;

use crate::containers;

/// The name of the VM.
pub(super) const VM: &str = "web1";
/// The name of its image.
const IMAGE: &str = "busybox";
/// The longest time for its boot, on a busy host without KVM.
const BOOT: Duration = Duration::from_mins(10);

/// Starts a DHCP server on the network `upstream`, which ends with the lab. Returns `false` if no subnet suits it.
pub(super) fn serve_dhcp(lab: &Lab) -> Result<bool> {
    let nodes = lab.cluster().config().nodes.values();
    let networks = nodes.filter_map(|node| node.network(NetworkName::Upstream));
    let ranges: BTreeSet<String> =
        networks.flat_map(|it| &it.addresses).filter_map(range).collect();
    if ranges.is_empty() {
        return Ok(false);
    }
    let mut server = lab.resident("dnsmasq");
    server
        .args(["--no-daemon", "--conf-file=/dev/null", "--port=0", "--leasefile-ro"])
        .args(ranges);
    server.stdout(Stdio::null()).stderr(File::create(containers::folder().join("dhcp.log"))?);
    server.spawn().map(|_| true).context("cannot start dnsmasq")
}

/// The option of dnsmasq for the third quarter of a node's subnet. dnsmasq skips addresses that answer a ping.
fn range(own: &NodeAddress) -> Option<String> {
    let IpAddr::V4(network) = own.address.network() else { return None };
    let bits = 30_u8.checked_sub(own.address.prefix_len()).filter(|bits| *bits > 0)?;
    let (start, quarter) = (u32::from(network), 1_u32 << bits);
    let (first, last) = (start + 2 * quarter, start + 3 * quarter - 1);
    Some(format!("--dhcp-range={},{}", Ipv4Addr::from(first), Ipv4Addr::from(last)))
}

/// Adds the image and creates the VM, like an operator.
pub(super) fn create(lab: &Lab, disk: &Path, has_network: bool) -> Result<()> {
    let key = lab.cluster().key().with_extension("pub");
    let key = key.to_str().context("the path of the key is not UTF-8")?;
    let disk = disk.to_str().context("the path of the disk is not UTF-8")?;
    let first = lab.nodes().next().context("there is no node")?;
    // It answers once it has read the records in ZooKeeper.
    first.until("the API answers", PATIENCE, || trilith(lab, &["image", "list"]))?;
    trilith(lab, &["image", "add", IMAGE, disk])?;
    let mut words = vec!["vm", "create", VM, "--image", IMAGE, "--ssh-key", key];
    words.extend(["--cpus", "1", "--memory", "256MiB", "--firmware", "bios"]);
    // Its only file system is in memory, so a freeze would fail.
    words.extend(["--freeze", "off"]);
    if !has_network {
        words.extend(["--network", "none"]);
    }
    let plan = [&words[..], &["--plan"]].concat();
    first.until("a node has room for a VM", PATIENCE, || trilith(lab, &plan))?;
    trilith(lab, &words).map(drop)
}

/// Waits until the cluster shows the address of the VM and a login works. Returns the address.
pub(super) fn wait(lab: &Lab) -> Result<IpAddr> {
    let first = lab.nodes().next().context("there is no node")?;
    let found = first.until("the VM has an address", BOOT, || address(lab))?;
    first.until("the VM accepts a login", BOOT, || run(ssh(lab, found).arg("true")))?;
    Ok(found)
}

/// Replaces this process by a login to the VM, or by one command in it.
pub(super) fn login(lab: &Lab, words: &[String]) -> Result<()> {
    Err(ssh(lab, address(lab)?).args(words).exec()).context("cannot start ssh")
}

fn address(lab: &Lab) -> Result<IpAddr> {
    let vm: VmView = serde_json::from_str(&trilith(lab, &["vm", "show", VM, "--json"])?)?;
    let found = vm.addresses.into_iter().find(IpAddr::is_ipv4);
    found.with_context(|| format!("{VM} has no address: see `ci/demo trilith vm show {VM}`"))
}

fn ssh(lab: &Lab, address: IpAddr) -> Command {
    let mut ssh = lab.outside("ssh");
    ssh.args(["-F", "none", "-oBatchMode=yes", "-oIdentitiesOnly=yes", "-oConnectTimeout=60"]);
    // The VM has a new host key after each boot, and only the lab is on its network.
    ssh.args(["-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=/dev/null", "-oLogLevel=ERROR"]);
    ssh.arg("-i").arg(lab.cluster().key()).arg("--").arg(format!("root@{address}"));
    ssh
}

fn trilith(lab: &Lab, words: &[&str]) -> Result<String> {
    lab.inside(|| run(&mut lab.cluster().operate(words)?))
}
