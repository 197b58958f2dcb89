//! Tests how a new server joins a cluster: the medium of `trilith usb --discover`, `trilith
//! discover` and `trilith apply`. The server and the operator's computer are two network namespaces
//! with a cable between them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use gpt::disk::LogicalBlockSize;
use gpt::{GptConfig, partition_types};
use serde_json::Value;
use trilith_protocol::discover::{FILE, PORT};
use trilith_tests::artifact::{program, repository};
use trilith_tests::cluster::Cluster;
use trilith_tests::command::{attempt, run, sh};
use trilith_tests::network::{Neighbour, Network};

use crate::agent::{Agent, MEDIUM, Node};

/// The longest wait for the link-local addresses of both ends.
const PATIENCE: Duration = Duration::from_secs(30);

#[test]
fn a_new_server_is_found_and_gets_its_node_bundle() -> Result<()> {
    let _network = Network::isolate()?;
    let node = Node::new()?;
    let computer = Neighbour::new()?;
    computer.take("wire0")?;
    computer.sh("ip link set wire0 up")?;
    close_firewall(node.folder())?;
    let medium = node.folder().join(MEDIUM);
    fs::create_dir(&medium)?;
    fs::write(medium.join(FILE), key(node.cluster(), node.folder())?)?;
    let agent = Agent::start(node.folder())?;
    agent.until("waiting to be found by `trilith discover`")?;

    let servers = found(&computer, node.cluster())?;
    let card = &servers[0]["server"]["cards"][0];
    assert_eq!(card["name"], "nic0");
    assert_eq!(card["mac"], "52:54:00:00:01:00");
    assert!(!sh("ip -brief address show dev nic0")?.contains("10.10.0.1"), "no bundle yet");

    // The cluster file has this server as node 1.
    let table = run(&mut trilith(&computer, node.cluster(), "discover")?)?;
    ensure!(table.contains("\nhv1 "), "{table}");
    let plan = run(trilith(&computer, node.cluster(), "apply")?.arg("--plan"))?;
    ensure!(plan.contains("new servers:") && plan.contains("\nhv1 "), "{plan}");
    ensure!(
        plan.contains("left for VMs:\n") && plan.contains(" on hv1; unknown elsewhere"),
        "{plan}"
    );
    let unasked = run(trilith(&computer, node.cluster(), "apply")?.arg("--yes"));
    ensure!(unasked.is_err_and(|error| format!("{error:#}").contains("add --install")));
    run(trilith(&computer, node.cluster(), "apply")?.args(["--yes", "--install", "--detach"]))?;
    agent.until("network: converged")?;
    ensure!(sh("ip -brief address show dev nic0")?.contains("10.10.0.1/24"));
    let open = sh("nft list set inet trilith discover")?;
    ensure!(!open.contains(&PORT.to_string()), "the port is still open: {open}");
    agent.stop()
}

#[test]
fn a_new_cluster_gets_this_network_with_addresses_that_nobody_has() -> Result<()> {
    let _network = Network::isolate()?;
    let node = Node::new()?;
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::init(folder.path(), &["attic", "--servers=1"])?;
    let computer = Neighbour::new()?;
    computer.take("wire0")?;
    // The highest round block has this computer, the next one a router that is off, and the third
    // one a host whose firewall drops the probe.
    computer.sh("ip link set wire0 up")?;
    computer.sh("ip address add 10.10.0.243/24 dev wire0")?;
    computer.sh("ip route add default via 10.10.0.235")?;
    sh("ip address add 10.10.0.227/24 dev nic0")?;
    close_firewall(node.folder())?;
    let medium = node.folder().join(MEDIUM);
    fs::create_dir(&medium)?;
    fs::write(medium.join(FILE), key(&cluster, node.folder())?)?;
    let agent = Agent::start(node.folder())?;
    agent.until("waiting to be found by `trilith discover`")?;
    found(&computer, &cluster)?;

    let discover = |words: &[&str]| {
        let mut command = trilith(&computer, &cluster, "discover")?;
        attempt(command.arg("--output").arg(cluster.file()).args(words))
    };
    let before = cluster.text()?;
    let (is_done, printed) = discover(&["--floating", "10.10.0.226"])?;
    ensure!(!is_done && printed.contains("10.10.0.227 is in use"), "{printed}");
    // This computer has no address in that subnet, so it cannot search there.
    let (is_done, printed) = discover(&["--subnet", "10.11.0.0/24"])?;
    ensure!(!is_done && printed.contains("again with --floating"), "{printed}");
    ensure!(cluster.text()? == before, "a refused proposal is written");

    let (is_done, printed) = discover(&["--backups", "none"])?;
    ensure!(is_done && printed.contains("must not contain 10.10.0.210 to"), "{printed}");
    let text = cluster.text()?;
    for line in ["subnet: 10.10.0.0/24", "gateway: 10.10.0.235", "offset: 210", "\nbackups:"] {
        ensure!(text.contains(line), "{line} is missing in {text}");
    }
    ensure!(!text.contains("\nalerts:"), "a question without an answer declines alerts");

    fs::write(cluster.file(), text.replace("10.10.0.", "192.0.2."))?;
    for words in [&[][..], &["--alerts", "none"][..]] {
        let (is_done, printed) = discover(words)?;
        ensure!(is_done && printed.contains("replace the example network"), "{printed}");
        let suggestions = ["installs them", "\n  trilith apply"];
        ensure!(!suggestions.iter().any(|it| printed.contains(it)), "{printed}");
    }
    agent.stop()
}

#[test]
fn a_server_without_the_key_touches_no_network_card() -> Result<()> {
    let _network = Network::isolate()?;
    let node = Node::new()?;
    let agent = Agent::start(node.folder())?;
    agent.until("It changes no disks and no networks")?;
    agent.until("52:54:00:00:01:00")?;
    ensure!(sh("ip -brief link show dev nic0")?.contains(" DOWN "));
    agent.stop()
}

/// Loads the rules of the image. `destroy` is removed: nftables only knows it from 1.0.7 on, and no
/// table exists yet.
fn close_firewall(folder: &Path) -> Result<()> {
    let rules = fs::read_to_string(repository().join("overlays/rootfs/etc/nftables.conf"))?;
    let path = folder.join("nftables.conf");
    fs::write(&path, rules.replace("destroy table inet trilith\n", ""))?;
    sh(&format!("nft --file {}", path.display())).map(drop)
}

/// The key on a medium of `trilith usb --discover`.
fn key(cluster: &Cluster, folder: &Path) -> Result<String> {
    let (image, medium) = (folder.join("image.raw"), folder.join("medium.raw"));
    File::create(&image)?.set_len(8 << 20)?;
    let config = GptConfig::new().writable(true).logical_block_size(LogicalBlockSize::Lb512);
    let mut disk = config.create(&image)?;
    disk.update_partitions(BTreeMap::new())?;
    disk.add_partition("esp", 1 << 20, partition_types::EFI, 0, Some(2048))?;
    disk.write()?;
    run(cluster.usb(&image, &medium)?.arg("--discover"))?;
    // The medium has the file in a tar archive: a header of 512 bytes, then the text.
    let bytes = fs::read(medium)?;
    let mut sectors = bytes.chunks(512);
    let header = format!("{FILE}\0");
    sectors.find(|sector| sector.starts_with(header.as_bytes())).context("no key on the medium")?;
    let text: Vec<u8> = sectors.flatten().copied().take_while(|byte| *byte != 0).collect();
    Ok(String::from_utf8(text)?)
}

/// A command of `trilith` on the operator's computer.
fn trilith(computer: &Neighbour, cluster: &Cluster, name: &str) -> Result<Command> {
    let mut command = computer.command();
    command.arg(program("trilith")?).arg(name).arg("--cluster").arg(cluster.file());
    command.arg("--identity").arg(cluster.identity());
    Ok(command)
}

/// Searches until a server answers: at first, both ends have no link-local address yet.
fn found(computer: &Neighbour, cluster: &Cluster) -> Result<Value> {
    let begin = Instant::now();
    loop {
        let json = run(trilith(computer, cluster, "discover")?.arg("--json"))?;
        let servers: Value = serde_json::from_str(&json)?;
        if servers.get(0).is_some() {
            return Ok(servers);
        }
        ensure!(begin.elapsed() < PATIENCE, "no server answers");
    }
}
