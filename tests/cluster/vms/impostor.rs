//! Tests a VM that poses as the nodes and floods them, in a cluster with one network like that of `trilith cluster init`.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use tempfile::NamedTempFile;
use trilith_node::vms::definition::macs;
use trilith_tests::api::prepare;
use trilith_tests::artifact;
use trilith_tests::command::{output, run};
use trilith_tests::failover::{is_ready, ready};
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::program::Program;
use trilith_tests::quorums::{PATIENCE, start, within};
use trilith_types::yaml::{self, Value};

use super::debian::Login;
use super::{node, trilith, vm};

/// Claims the addresses of all nodes and the floating one by ARP, and pings each node with ever new identifiers.
const GUEST: &str = "import itertools, os, socket, struct
link = next(name for name in os.listdir('/sys/class/net') if name != 'lo')
frames, pings = socket.socket(socket.AF_PACKET, socket.SOCK_RAW), socket.socket(socket.AF_INET, socket.SOCK_RAW, 1)
frames.bind((link, 0))
own = frames.getsockname()[4]
for number in itertools.cycle(range(1, 60000)):
    for host in [1, 2, 3, 4, 250] if number % 50 == 1 else []:
        address = bytes([10, 30, 0, host])
        claim = bytes.fromhex('08060001080006040001') + own + address + bytes(6) + address
        try: frames.send(bytes([255] * 6) + own + claim)
        except OSError: pass
    try: pings.sendto(struct.pack('!4H', 0x800, 0xf7ff - number, number, 0), (f'10.30.0.{1 + number // 5000 % 4}', 0))
    except OSError: pass";

#[test]
fn a_vm_that_poses_as_the_nodes_and_floods_them_costs_no_lease() -> Result<()> {
    let lab = &cluster()?;
    let folder = lab.scratch()?;
    let mut dhcp = lab.outside("dnsmasq");
    dhcp.args(["--no-daemon", "--conf-file=/dev/null", "--port=0", "--leasefile-ro"]);
    let _dhcp = Program::start(dhcp.arg("--dhcp-range=10.30.0.100,10.30.0.199"))?;
    let key = folder.path().join("key");
    run(Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(&key))?;
    let image = artifact::target().join("guests/debian-13.qcow2");
    trilith(lab, &format!("image add debian-13 {}", image.display()))?;
    let options = "--image debian-13 --cpus 1 --memory 512MiB";
    trilith(lab, &format!("vm create rogue {options} --ssh-key {}.pub", key.display()))?;
    let login = Login::wait(lab, "rogue", key)?;
    ready(lab)?;
    let before = lost_leases(lab)?;
    login.run(&format!("sudo systemd-run python3 -c \"{GUEST}\""))?;
    let first = node(lab, &vm(lab, "rogue")?)?.name();
    shows(lab, &format!("{first}: the VM rogue sends with an address of a node"))?;
    shows(lab, "the VM rogue opens more connections")?;
    let second = if first == "n4" { "n3" } else { "n4" };
    trilith(lab, &format!("vm move rogue --to {second}"))?;
    shows(lab, &format!("{second}: the VM rogue sends with an address of a node"))?;
    no_node_believes_it(lab)?;
    is_ready(lab)?;
    ensure!(lost_leases(lab)? == before, "a node has lost its lease");
    Ok(())
}

fn cluster() -> Result<Lab> {
    let (spec, path) = (Spec::sample()?, NamedTempFile::new()?);
    let mut file: Value = yaml::from_str(&fs::read_to_string(&spec.cluster)?)?;
    for network in ["cluster", "storage"] {
        file["networks"][network] = yaml::from_str("{same_as: upstream}")?;
    }
    let remove = |links: &mut Value| links.as_mapping_mut().and_then(|it| it.remove("core"));
    remove(&mut file["links"]);
    for node in file["nodes"].as_sequence_mut().context("there are no nodes")? {
        remove(&mut node["links"]);
    }
    fs::write(&path, yaml::to_string(&file)?)?;
    let lab = Lab::tied(&Spec { cluster: path.path().to_owned(), ..spec })?;
    start(&lab, &lab.names())?;
    prepare(&lab).map(|()| lab)
}

fn shows(lab: &Lab, text: &str) -> Result<()> {
    within(PATIENCE, || {
        let status = lab.inside(|| output(&mut lab.cluster().operate(&["status", "--json"])?))?;
        let status = String::from_utf8_lossy(&status.stdout);
        ensure!(status.contains(text), "the status lacks {text:?}: {status}");
        Ok(())
    })
}

/// Each node knows the VM as its neighbour with one address at most: its own.
fn no_node_believes_it(lab: &Lab) -> Result<()> {
    let rogue = vm(lab, "rogue")?;
    let card = macs(&rogue.id, &rogue.spec)[0].to_string();
    for node in lab.nodes() {
        let neighbours = node.shell("ip -4 neighbour")?;
        let is_own =
            |line: &str| rogue.addresses.iter().any(|it| line.starts_with(&format!("{it} ")));
        let is_forged = |line: &str| line.contains(&card) && !is_own(line);
        ensure!(!neighbours.lines().any(is_forged), "{}: {neighbours}", node.name());
    }
    Ok(())
}

fn lost_leases(lab: &Lab) -> Result<usize> {
    let logs = lab.nodes().map(|node| node.shell("journalctl --output cat --unit trilith-keeper"));
    logs.map(|log| Ok(log?.matches("no lease").count())).sum()
}
