//! Tests networks from the command line to a real OS, with libvirt and QEMU. The host's kernel may lack VRFs, VLANs and
//! connection tracking for bridges, so the VM is in a bridged network without a tag; `tests/networks` has the rest.

use std::fs;
use std::process::Command;
use std::thread;
use std::time::Instant;

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::json;
use tempfile::NamedTempFile;
use trilith_cluster::networks::api::PortView;
use trilith_tests::api::{ask, prepare};
use trilith_tests::artifact;
use trilith_tests::command::run;
use trilith_tests::failover::ready;
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::program::Program;
use trilith_tests::quorums::start;

use super::debian::Login;
use super::{SOON, node, refused, trilith, vm};
use crate::say;

const SECTION: &str = "vm_networks:
  trunks: {lan: {link: lan}, fast: {link: wan, vlans: [100], virtual_functions: 1}}
  routed: [203.0.113.0/24]
";

#[test]
fn vms_get_ports_and_keep_their_connections_while_they_move() -> Result<()> {
    let sample = fs::read_to_string(artifact::cluster("lab.yaml"))?;
    let file = NamedTempFile::new()?;
    fs::write(
        file.path(),
        sample.replace("\nlinks:\n", "\nlinks:\n  lan: {bridge: {ports: []}}\n") + SECTION,
    )?;
    let lab = &Lab::tied(&Spec { cluster: file.path().to_owned(), ..Spec::sample()? })?;
    start(lab, &lab.names())?;
    prepare(lab)?;
    connect(lab)?;
    // The unit has no capability to ignore the permissions of FRR's socket.
    lab.node("n1")?.shell(
        "systemd-run --wait --quiet --property=CapabilityBoundingSet= \
         --property=SupplementaryGroups=$(systemctl show -P SupplementaryGroups trilith-network) test -w /run/frr/zebra.vty",
    )?;
    records_are_made_explained_and_removed(lab)?;
    one_of_a_hundred_requests_gets_the_last_address(lab)?;
    functions_are_counted_and_their_absence_is_explained(lab)?;
    let folder = lab.scratch()?;
    let key = folder.path().join("key");
    run(Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(&key))?;
    trilith(
        lab,
        &format!(
            "image add debian-13 {}",
            artifact::target().join("guests/debian-13.qcow2").display()
        ),
    )?;
    trilith(lab, "network create office --trunk lan --subnet 172.16.0.0/24 --gateway 172.16.0.1")?;
    let options = "--image debian-13 --cpus 1 --memory 512MiB --network office=172.16.0.77";
    trilith(lab, &format!("vm create web1 {options} --ssh-key {}.pub", key.display()))?;
    let login = Login::wait(lab, "web1", key)?;
    login
        .expect("ip -4 route show default | cut -d ' ' -f 3,7,9", "172.16.0.1 dhcp 172.16.0.77")?;
    a_stream_survives_moves(lab, &login)?;
    for (change, count) in [("--add-card office", 2), ("--remove-card", 1)] {
        trilith(lab, &format!("vm set web1 {change}"))?;
        login.expect("ls -d /sys/class/net/e* | wc -l", &count.to_string())?;
        ensure!(ports(lab)?.iter().filter(|port| port.vm.as_str() == "web1").count() == count);
    }
    a_port_is_closed_without_the_lease(lab)?;
    ensure!(!trilith(lab, "network list")?.contains("cannot"));
    Ok(())
}

/// Connects the bridges of all nodes to a switch, which has the address of the gateway.
fn connect(lab: &Lab) -> Result<()> {
    let ip = |line: &str| run(lab.outside("ip").args(line.split(' ')));
    ip("link add name office up type bridge")?;
    ip("address add 172.16.0.1/24 dev office")?;
    for node in lab.nodes() {
        let (name, leader) = (node.name(), node.leader().context("the node is off")?);
        ip(&format!(
            "link add name office-{name} up master office type veth peer name cable netns {leader}"
        ))?;
        node.shell("ip link set cable master lan up")?;
    }
    Ok(())
}

fn ports(lab: &Lab) -> Result<Vec<PortView>> {
    Ok(serde_json::from_str(&trilith(lab, "network port list --json")?)?)
}

fn records_are_made_explained_and_removed(lab: &Lab) -> Result<()> {
    refused(lab, "network create front --subnet 10.30.1.0/24", "core network")?;
    for line in [
        "network tenant create shop",
        "network create front --tenant shop --subnet 10.20.0.0/24 --subnet fd20::/64",
        "network group set web --tenant shop --in tcp:443",
        "vm create one --image counter --memory 64MiB --network front --security-group web --stopped",
        "network public create site --vm one --port tcp:443",
        "network port set one --address 10.20.0.9",
    ] {
        eprintln!("trilith {line}\n{}", trilith(lab, line)?);
    }
    ensure!(
        vm(lab, "one")?.addresses == ["10.20.0.9".parse::<std::net::IpAddr>()?, "fd20::2".parse()?]
    );
    ensure!(
        trilith(lab, "network explain 198.51.100.1 one tcp:443")?
            .ends_with("dropped: one does not run\n")
    );
    refused(lab, "network delete front", "a card of the VM one")?;
    trilith(lab, "vm delete one --purge --yes")?;
    ensure!(
        ports(lab)?.is_empty()
            && trilith(lab, "network public list")?.contains("a card that is gone")
    );
    refused(lab, "network group set web --in tcp:80", "will lose --in tcp:443")?;
    for line in ["public delete site", "group delete web", "delete front"] {
        refused(lab, &format!("network {line}"), "add --yes")?;
        trilith(lab, &format!("network {line} --yes"))?;
    }
    trilith(lab, "network tenant delete shop").map(drop)
}

/// The links of containers have no SR-IOV; `tests/vm/sriov.rs` has real functions.
fn functions_are_counted_and_their_absence_is_explained(lab: &Lab) -> Result<()> {
    trilith(lab, "network create media --trunk fast --vlan 100")?;
    ensure!(trilith(lab, "network list")?.contains("has no SR-IOV"));
    let create = |name: &str, mode: &str| {
        format!(
            "vm create {name} --image counter --memory 16MiB --firmware bios --on n1 --detach --network media:{mode}"
        )
    };
    trilith(lab, &create("fast1", "macvtap"))?;
    lab.node("n1")?.until("the start has failed", SOON, || {
        let shown = trilith(lab, "vm show fast1")?;
        let parts = ["media:macvtap", "the trunk fast has no free virtual function here"];
        ensure!(parts.iter().all(|part| shown.contains(part)), "{shown}");
        Ok(())
    })?;
    refused(lab, &create("fast2", "hostdev"), "n1 has too few free `virtual_functions`")?;
    trilith(lab, "vm delete fast1 --purge --yes").map(drop)
}

fn one_of_a_hundred_requests_gets_the_last_address(lab: &Lab) -> Result<()> {
    trilith(lab, "network create tiny --subnet 10.21.0.0/30")?;
    let names: Vec<String> = (1..=100).map(|number| format!("x{number:03}")).collect();
    let request =
        json!({"names": names, "spec": {"memory": 1 << 20, "firmware": "bios"}, "power": "off"});
    let created = ask(lab, "n1", "/v1/vms", &["--json", &request.to_string()])?;
    ensure!(created.0 == 202, "{created:?}");
    let mut spec = vm(lab, "x001")?.spec;
    spec.nics = serde_json::from_value(json!([{"network": "tiny"}]))?;
    let change = json!({"spec": spec}).to_string();
    let request = |number: usize| {
        // A node ends the oldest handshakes if one client begins too many.
        let more = ["--request", "PATCH", "--json", &change, "--retry", "8", "--retry-all-errors"];
        Ok(ask(lab, ["n1", "n2", "n3"][number % 3], &format!("/v1/vms/x{number:03}"), &more)?.0)
    };
    let codes = thread::scope(|scope| {
        let all: Vec<_> = (1..=100).map(|number| scope.spawn(move || request(number))).collect();
        all.into_iter()
            .map(|it| it.join().map_err(|_| anyhow!("a thread has panicked"))?)
            .collect::<Result<Vec<u16>>>()
    })?;
    let count = |code| codes.iter().filter(|it| **it == code).count();
    ensure!((count(202), count(409), ports(lab)?.len()) == (1, 99, 1), "{codes:?}");
    Ok(())
}

/// `TRILITH_MOVES` is the number of moves, by default 20.
fn a_stream_survives_moves(lab: &Lab, login: &Login<'_>) -> Result<()> {
    let (mut stream, since) = (Program::start(&mut login.command("cat"))?, Instant::now());
    let (count, nodes) =
        (std::env::var("TRILITH_MOVES").map_or(Ok(20), |it| it.parse())?, lab.names());
    let here = vm(lab, "web1")?.node.context("it has no node")?;
    let others = nodes.iter().cycle().skip_while(|node| **node != here.as_str()).skip(1);
    for (number, node) in others.take(count).enumerate() {
        trilith(lab, &format!("vm move web1 --to {node}"))?;
        stream.say(&format!("move {number}"))?;
        stream.until(&format!("move {number}"))?;
    }
    say(&format!("a stream has survived {count} moves"), since);
    let arrivals = |node: &&str| {
        Ok(lab
            .node(node)?
            .shell("journalctl --unit trilith-network")?
            .matches("has arrived")
            .count())
    };
    let arrivals = nodes.iter().map(arrivals).sum::<Result<usize>>()?;
    ensure!(arrivals >= count, "only {arrivals} ports were activated by their first frame");
    Ok(())
}

fn a_port_is_closed_without_the_lease(lab: &Lab) -> Result<()> {
    ready(lab)?;
    trilith(lab, "cluster hold --for 10m")?;
    let node = node(lab, &vm(lab, "web1")?)?;
    let answers = || run(lab.outside("ping").args(["-c", "2", "-W", "1", "172.16.0.77"]));
    node.shell("systemctl service-watchdogs no")?;
    node.shell("systemctl kill --signal STOP trilith-keeper")?;
    node.until("the VM is silent", SOON, || answers().err().context("it answers"))?;
    node.shell("systemctl kill --signal CONT trilith-keeper")?;
    node.until("the VM answers", SOON, answers).map(drop)
}
