//! Tests the first evening with downloads: a user without root and with only the static tool installs a blank server with
//! one disk, starts a VM, and upgrades the server. Seven commands lead from `trilith cluster init` to the VM.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::time::Duration;

use anyhow::{Result, ensure};
use trilith_cluster::vms::api::{ViewState, VmView};
use trilith_tests::api::COUNTER;
use trilith_tests::cluster::Cluster;
use trilith_tests::command::run;
use trilith_tests::download::{Computer, IDENTITY, MEDIUM, release, serve};
use trilith_tests::laid::put_keys;
use trilith_tests::machine::{Bus, Disk, Machine, Nic, Place, REACTION, Spec};
use trilith_tests::network::Network;
use trilith_tests::node::Node;
use trilith_tests::operator::version;
use trilith_tests::routine::ends;
use trilith_tests::scenarios::Scenarios;
use trilith_tests::server::Server;
use trilith_tests::{counter, upgrade};
use trilith_types::version::Version;

use crate::discover::LESS_COMPILING;
use crate::faults::{checks_signatures, next_image};
use crate::install::TARGET;
use crate::trio::{FORMED, PEER, lan};

/// The longest time for one step of the emulated server after its installation.
const STEP: Duration = Duration::from_mins(15);

#[test]
fn downloads_install_and_upgrade_a_server_with_one_disk() -> Result<()> {
    let (mut all, network) = (Scenarios::start(), Network::isolate()?);
    let server = serve(&network, &release("TRILITH_DOWNLOAD")?)?;
    let computer = Computer::new(&server)?;
    all.require("commands 1 and 2 write a medium", computer.write_medium(&server))?;
    // The test needs the space, and the upgrade must not need the first download.
    fs::remove_dir_all(computer.folder().join("target"))?;
    let machine = switch_on(&network, &computer)?;
    all.require("commands 3 and 4 install the server", install(&computer, &machine))?;
    let cluster = open(&computer)?;
    let node = Node::of(machine, &cluster, 1)?;
    all.require("the file allows for emulation", allow_for_emulation(&computer, &cluster, &node))?;
    all.require("commands 5 to 7 start a VM", start_a_vm(&computer, &node))?;

    // The VM ignores its power button, so the restart of the node would wait for it.
    run(&mut computer.trilith("vm delete web1 --yes"))?;
    server.serve(&release("TRILITH_NEXT_DOWNLOAD")?);
    let next = version(&next_image()?)?;
    all.require("a second download upgrades it", upgrade_to(&computer, &server, &node, &next))?;
    all.check("OVMF accepts the signatures", boot_securely(&computer, &cluster, node, &next));
    all.finish()
}

fn switch_on(network: &Network, computer: &Computer) -> Result<Machine> {
    lan(network)?.tap("tap1")?;
    let medium = Disk::medium(computer.folder().join(MEDIUM), Bus::Usb);
    Machine::start(Spec {
        disks: vec![medium, Disk::empty(TARGET, Bus::Nvme, 100)],
        nics: vec![Nic { mac: "52:54:00:00:01:00".into(), tap: "tap1".into(), place: Place::Slot }],
        // The default reserve of a coordinator with an OSD leaves room for a VM.
        memory: 12288,
        cores: 2,
        drop_ins: vec![LESS_COMPILING],
        // An emulated processor does not speculate.
        kernel_argument: Some("mitigations=off"),
        ..Spec::new("download")
    })
}

/// Finds and installs the server, with the cluster file as the commands have written it.
fn install(computer: &Computer, machine: &Machine) -> Result<()> {
    let console = machine.console();
    console.wait("waiting to be found by `trilith discover`", FORMED)?;
    // `trilith discover` reads the kernel's tables of routes and neighbours.
    fs::create_dir(computer.folder().join("proc"))?;
    let network = format!("--gateway {PEER} --dns {PEER} --ntp {PEER}");
    let answers = "--backups none --alerts none --yes";
    let discover = format!("discover --output cluster.yaml {network} {answers} {IDENTITY}");
    let table =
        console.until("the server is found", REACTION, || run(&mut computer.trilith(&discover)))?;
    eprintln!("{table}");
    let apply = computer.trilith(&format!("apply --install --yes {IDENTITY}"));
    ends(apply, true, "hv1: restarts").map(drop)
}

/// Opens the cluster's folder for the test, which looks at the node by SSH.
fn open(computer: &Computer) -> Result<Cluster> {
    let cluster = Cluster::open(computer.folder())?;
    let key = run(&mut computer.trilith(&format!("cluster secrets show ssh-admin {IDENTITY}")))?;
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(cluster.key())?;
    file.write_all(key.as_bytes())?;
    Ok(cluster)
}

/// Changes the two keys that only an emulated server needs: it has no KVM, and its health check is slow.
fn allow_for_emulation(computer: &Computer, cluster: &Cluster, node: &Node<'_>) -> Result<()> {
    cluster.allow_emulation()?;
    cluster.edit(|file| file["update"]["trial"] = "40m".into())?;
    let apply = format!("apply --yes {IDENTITY}");
    node.console().until("it has the change", STEP, || run(&mut computer.trilith(&apply))).map(drop)
}

fn start_a_vm(computer: &Computer, node: &Node<'_>) -> Result<()> {
    let trilith = |line: &str| run(&mut computer.trilith(line));
    let console = node.console();
    trilith(&format!("cluster operator --admin --name alice {IDENTITY}"))?;
    fs::write(computer.folder().join("counter.raw"), counter::disk())?;
    console.until("Ceph takes an image", STEP, || trilith("image add counter counter.raw"))?;
    let create = format!("vm create web1 {COUNTER} --detach");
    console.until("the node has room", STEP, || trilith(&create))?;
    console.until("the VM runs", STEP, || {
        let vm: VmView = serde_json::from_str(&trilith("vm show web1 --json")?)?;
        ensure!(matches!(vm.state, ViewState::Running), "it is {:?}", vm.state);
        Ok(())
    })
}

/// Upgrades the node, and waits until it has the boot loader that the site has signed.
fn upgrade_to(computer: &Computer, server: &Server, node: &Node<'_>, next: &Version) -> Result<()> {
    let unsigned = upgrade::loaders(node)?;
    let line = format!("upgrade --download --from {} --level 1 {IDENTITY}", server.url());
    ends(computer.trilith(&line), true, &format!("rollout: all nodes run {next}"))?;
    node.console().until("it keeps the release", STEP, || {
        let (ended, loaders) = (upgrade::look(node)?, upgrade::loaders(node)?);
        ensure!(ended.rests_on(next) && ended.failed.is_empty(), "{ended}");
        ensure!(loaders.iter().all(|it| !unsigned.contains(it)), "a boot loader is not signed");
        Ok(())
    })
}

/// Starts the server again, with firmware that enrolls the site's keys from the disk and then enforces them.
fn boot_securely(
    computer: &Computer,
    cluster: &Cluster,
    node: Node<'_>,
    next: &Version,
) -> Result<()> {
    run(&mut computer.trilith(&format!("keys enroll --keys signing {IDENTITY}")))?;
    node.ssh("sync")?;
    let mut hardware = node.kill();
    hardware.pull("MEDIUM")?;
    put_keys(&hardware.file(TARGET)?, &computer.folder().join("signing/enroll"))?;
    hardware.spec.secure_boot = true;
    hardware.forget()?;
    let node = Node::switch_on(hardware, cluster, 1)?;
    node.wait_booted()?;
    ensure!(checks_signatures(&node)?, "Secure Boot is off");
    ensure!(upgrade::running(&node)? == next.as_str(), "it runs another release");
    Ok(())
}
