//! Tests shares with the default times for a fence. QEMU's drivers on `n1` write numbered blocks all the time.

use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::process::{Child, ChildStdout, Stdio};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::json;
use trilith_cluster::shares::{Chap, SERVING, ShareView};
use trilith_tests::api::{ask, prepare};
use trilith_tests::failover::ready;
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::quorums::{PATIENCE, start};
use trilith_tests::scenarios::Scenarios;

use super::{SOON, node, process, refused, trilith, vm};
use crate::backups::Setup;

const NAMES: [&str; 2] = ["lun", "files"];
const INITIATOR: &str = "iqn.2026-01.net.example:n1";
const FILE: &str = "nfs://10.30.0.62/files/blocks";
/// The seconds after which `ESXi` gives up a datastore.
const LIMIT: f64 = 140.0;

/// The program `shares.py`.
struct Client(Child, Lines<BufReader<ChildStdout>>);

impl Client {
    fn start(lab: &Lab, image: &str, secret: &str) -> Result<Self> {
        let mut python = lab.node("n1")?.command("python3")?;
        python.args(["-c", include_str!("shares.py"), image]);
        let mut child = python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let lines = BufReader::new(child.stdout.take().context("it has no output")?).lines();
        let mut client = Self(child, lines);
        client.ask(secret)?;
        Ok(client)
    }

    fn ask(&mut self, line: &str) -> Result<String> {
        writeln!(self.0.stdin.as_mut().context("it has no input")?, "{line}")?;
        Ok(self.1.next().context("the client has failed with the error above")??)
    }
}

#[test]
fn shares_lose_no_write_while_their_gateways_move_restart_and_fail() -> Result<()> {
    let mut all = Scenarios::start();
    let lab = Setup::lab(Spec::sample()?)?;
    start(&lab, &lab.names())?;
    prepare(&lab)?;
    let setup = Setup::of(lab)?;
    let lab = &setup.lab;
    let mut clients = create(lab)?;
    check(&mut clients, "at rest")?;
    all.check("moves", gateways_move(lab, &mut clients));
    all.check("growth", shares_grow(lab, &mut clients));
    all.check("another release", gateways_follow_the_release(lab, &mut clients));
    all.check("a dead node", node_dies(lab, &mut clients));
    all.require("a restore", shares_return_from_backups(lab, &mut clients))?;
    for mut client in clients {
        // This closes its input.
        client.0.wait()?;
    }
    all.check("the page", page_shuts_a_client_out(lab));
    all.check("deletion", nothing_remains(lab));
    all.finish()
}

fn share(lab: &Lab, name: &str) -> Result<ShareView> {
    Ok(serde_json::from_str(&trilith(lab, &format!("share show {name} --json"))?)?)
}

fn create(lab: &Lab) -> Result<[Client; 2]> {
    let small = "share create --size 512MiB --cpus 1 --memory 512MiB";
    trilith(lab, &format!("{small} lun --iscsi --address 10.30.0.61/24 --clients {INITIATOR}"))?;
    trilith(lab, &format!("{small} files --nfs --address 10.30.0.62/24 --clients 10.30.0.0/24"))?;
    // A node cannot reach its own VMs in `upstream`, and the clients run on `n1`.
    for name in NAMES {
        if node(lab, &vm(lab, name)?)?.name() == "n1" {
            trilith(lab, &format!("vm move {name} --to n2"))?;
        }
        trilith(lab, &format!("vm set {name} --on n2 --on n3 --on n4"))?;
    }
    let Chap { user, secret } = serde_json::from_str(&trilith(lab, "share secret lun --json")?)?;
    ensure!(!trilith(lab, "vm list --json")?.contains(secret.reveal()), "a record has the secret");
    for node in lab.nodes() {
        let log = node.shell("journalctl --output cat --unit 'trilith*'")?;
        ensure!(!log.contains(secret.reveal()), "the log of {} has the secret", node.name());
    }
    lab.node("n1")?.shell(&format!("timeout 60 qemu-img create -f raw {FILE} 64M"))?;
    let lun = format!(
        "driver=iscsi,transport=tcp,portal=10.30.0.61,target={},lun=0,initiator-name={INITIATOR},user={user},password-secret=chap",
        share(lab, "lun")?.target
    );
    let file = "driver=nfs,server.type=inet,server.host=10.30.0.62,path=/files/blocks";
    Ok([Client::start(lab, &lun, secret.reveal())?, Client::start(lab, file, "none")?])
}

/// Reads all acknowledged blocks, and prints the longest pauses since the last call. Returns the number of new sessions.
fn check(clients: &mut [Client; 2], event: &str) -> Result<u32> {
    let (mut sessions, mut longest) = (0, 0.0_f64);
    for (client, kind) in clients.iter_mut().zip(["iSCSI", "NFS"]) {
        let (blocks, pause, logins): (u32, f64, u32) = serde_json::from_str(&client.ask("check")?)?;
        println!("{event}: {kind} has paused for {pause:.1} s, and has all {blocks} blocks");
        sessions += logins;
        longest = longest.max(pause);
    }
    ensure!(longest < LIMIT, "{event}: ESXi waits only for {LIMIT} s");
    Ok(sessions)
}

/// Both end on `n4`.
fn gateways_move(lab: &Lab, clients: &mut [Client; 2]) -> Result<()> {
    for name in NAMES {
        if node(lab, &vm(lab, name)?)?.name() == "n4" {
            trilith(lab, &format!("vm move {name} --to n3"))?;
        }
        trilith(lab, &format!("vm move {name} --to n4"))?;
    }
    ensure!(check(clients, "a move")? == 0, "a client has lost its session");
    Ok(())
}

fn shares_grow(lab: &Lab, clients: &mut [Client; 2]) -> Result<()> {
    for name in NAMES {
        trilith(lab, &format!("share resize {name} 1GiB"))?;
    }
    refused(lab, "share resize lun 768MiB", "cannot become smaller")?;
    lab.node("n1")?.until("the clients see the new sizes", SOON, || {
        let length = clients[0].ask("length")?;
        let bytes: u64 = clients[1].ask("capacity 10.30.0.62 /files")?.parse()?;
        ensure!(length == "1 GiB" && bytes > 768 << 20, "{length}, {bytes}");
        Ok(())
    })?;
    check(clients, "growth").map(drop)
}

/// The records get an earlier release, as they have it after a rollout.
fn gateways_follow_the_release(lab: &Lab, clients: &mut [Client; 2]) -> Result<()> {
    let mut before = Vec::new();
    for name in NAMES {
        let gateway = vm(lab, name)?;
        before.push(process(lab, &gateway)?);
        let mut body = json!({"spec": gateway.spec});
        body["spec"]["share"]["release"] = json!("0");
        let body = body.to_string();
        let request = ["--request", "PATCH", "--json", body.as_str()];
        let (status, answer) = ask(lab, "n1", &format!("/v1/vms/{name}"), &request)?;
        ensure!(status == 202, "{answer}");
    }
    let mut has_overlap = false;
    lab.node("n1")?.until("both gateways have restarted", PATIENCE, || {
        let all: Vec<ShareView> = serde_json::from_str(&trilith(lab, "share list --json")?)?;
        has_overlap |= all.iter().all(|it| it.state != SERVING);
        let is_new = |it: &ShareView| it.spec.release.as_deref() != Some("0");
        ensure!(all.iter().all(|it| it.state == SERVING && is_new(it)), "{all:?}");
        Ok(())
    })?;
    ensure!(!has_overlap, "both shares were down at the same time");
    for (name, old) in NAMES.into_iter().zip(before) {
        ensure!(process(lab, &vm(lab, name)?)? != old, "{name} has its former QEMU");
    }
    check(clients, "another release").map(drop)
}

fn node_dies(lab: &Lab, clients: &mut [Client; 2]) -> Result<()> {
    ready(lab)?;
    lab.kill("n4")?;
    both_become(lab, "unknown")?;
    both_become(lab, SERVING)?;
    let places = trilith(lab, "vm list")?;
    check(clients, "a dead node").context(places).map(drop)
}

fn both_become(lab: &Lab, state: &str) -> Result<()> {
    lab.node("n1")?.until(&format!("both shares are {state}"), PATIENCE, || {
        let all = [share(lab, "lun")?, share(lab, "files")?];
        ensure!(all.iter().all(|it| it.state == state), "{all:?}");
        Ok(())
    })
}

/// The clients keep their target and secret, and find all blocks.
fn shares_return_from_backups(lab: &Lab, clients: &mut [Client; 2]) -> Result<()> {
    for (name, client) in NAMES.into_iter().zip(clients.iter_mut()) {
        client.ask("hold")?;
        trilith(lab, &format!("backup create {name}"))?;
        trilith(lab, &format!("share delete {name} --purge --yes"))?;
        trilith(lab, &format!("backup restore {name} --start"))?;
    }
    both_become(lab, SERVING)?;
    for client in &mut *clients {
        client.ask("continue")?;
    }
    check(clients, "a restore").map(drop)
}

fn page_shuts_a_client_out(lab: &Lab) -> Result<()> {
    crate::web::run(lab, "shares")?;
    let (client, read) = (lab.node("n1")?, format!("timeout 10 qemu-img info {FILE}"));
    client.until("the former client is refused", SOON, || {
        let Ok(answer) = client.shell(&read) else { return Ok(()) };
        bail!("it reads {answer}")
    })?;
    trilith(lab, "share set files --clients 10.30.0.1,10.30.0.250")?;
    client.until("it is admitted again", SOON, || client.shell(&read)).map(drop)
}

fn nothing_remains(lab: &Lab) -> Result<()> {
    trilith(lab, "share delete lun --yes")?;
    trilith(lab, "vm undelete lun")?;
    for name in NAMES {
        trilith(lab, &format!("share delete {name} --purge --yes"))?;
    }
    let volumes = lab.node("n1")?.shell("timeout 60 rbd ls machines")?;
    ensure!(!volumes.contains("vm-"), "{volumes}");
    Ok(())
}
