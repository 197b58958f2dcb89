//! Times and throughput. Each function prints its figure.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::exits::announced;
use crate::moves::Flow;
use crate::namespace::Namespace;
use crate::world::{World, until};

fn report(what: &str, mut times: Vec<Duration>) {
    eprintln!("{what}, in their order: {times:.0?}");
    times.sort();
    eprintln!(
        "figure: {what}: median {:?}, worst {:?} of {}",
        times[times.len() / 2],
        times[times.len() - 1],
        times.len()
    );
}

/// From the record of a port to the first answer from another node.
pub(crate) fn new_port(world: &mut World) -> Result<()> {
    // The first routes of the new BGP sessions would delay the first port.
    Flow::new(&world.vms["a"].os, &world.vms["c"])?;
    let mut times = Vec::new();
    for number in 0..10 {
        let vm = format!("new{number}");
        world.prepare(&vm, "back", 5)?;
        let socket = world.vms["a"].os.enter(|| Ok(std::net::UdpSocket::bind("0.0.0.0:0")?))?;
        socket.set_read_timeout(Some(Duration::from_millis(1)))?;
        let begin = Instant::now();
        world.publish()?;
        let to = (world.vms[&vm].addresses[0], 80);
        let answers = |_| socket.send_to(&[0], to).and_then(|_| socket.recv(&mut [0])).is_ok();
        ensure!((0..10_000).any(answers), "{vm} does not answer");
        times.push(begin.elapsed());
    }
    report("a new port is usable", times);
    Ok(())
}

/// The longest time without an answer from a VM with a security group that moves.
pub(crate) fn gap_of_a_move(world: &mut World) -> Result<()> {
    world.vm("fast", "back", 5)?;
    world.vm("stays", "back", 1)?;
    world.group("fast", json!({"inbound": ["udp:80"]}), &["fast"])?;
    for (sender, place) in [("a", "a third node"), ("b", "the old or the new node")] {
        let flow = Flow::new(&world.vms[sender].os, &world.vms["fast"])?;
        let gaps = [1, 5]
            .repeat(10)
            .into_iter()
            .map(|to| Ok(flow.during(|| world.migrate("fast", to))?.1));
        report(&format!("gap of a move, from {place}"), gaps.collect::<Result<_>>()?);
    }
    Ok(())
}

/// The time without an answer from a routed VM after the cable of a coordinator is cut, with the default timers of BFD.
pub(crate) fn lost_way(world: &mut World) -> Result<()> {
    world.network("dmz", json!({"subnets": [{"net": "203.0.113.128/25"}], "exit": "routed"}))?;
    world.vm("far", "dmz", 4)?;
    let timers = "-c 'detect-multiplier 3' -c 'receive-interval 300' -c 'transmit-interval 300'";
    for (host, profile) in
        [(&world.router, "slow"), (&world.nodes[&1], "cluster"), (&world.nodes[&2], "cluster")]
    {
        host.sh(&format!("vtysh -c configure -c bfd -c 'profile {profile}' {timers}"))?;
    }
    let (flow, mut gaps) = (Flow::new(&world.router, &world.vms["far"])?, Vec::new());
    // The flow passes one of the two, which can change with each cut. Only cuts that have hit it count.
    for id in [1, 1, 2, 2].repeat(3) {
        let cut = |id: u16| {
            announced(world, 2)?;
            // BFD begins only after BGP, and with slow timers.
            until("BFD watches all four sessions", || {
                let peers = world.router.sh("vtysh -c 'show bfd peers json'")?;
                let peers: Vec<Value> = serde_json::from_str(&peers)?;
                let is_fast =
                    |it: &&Value| it["status"] == "up" && it["remote-transmit-interval"] == 300;
                ensure!(peers.iter().filter(is_fast).count() == 4, "{peers:?}");
                Ok(())
            })?;
            let (lost, gap) = flow.during(|| {
                world.router.ip(&format!("link set up0-{id} nomaster"))?;
                // The programs that look at the routes would take the processor from the nodes.
                thread::sleep(Duration::from_millis(1500));
                announced(world, 1)
            })?;
            eprintln!("cut of node {id}: {lost} datagrams lost, silent for {gap:?}");
            world
                .router
                .ip(&format!("link set up0-{id} master up0"))
                .map(|()| (lost > 0).then_some(gap))
        };
        gaps.extend(cut(id)?);
    }
    ensure!(!gaps.is_empty(), "no cut has hit the flow");
    report("a way into the cluster is lost", gaps);
    Ok(())
}

/// Returns both ends of a new connection.
fn connect(from: &Namespace, to: &Namespace, address: &str) -> Result<[TcpStream; 2]> {
    let server = to.enter(|| Ok(TcpListener::bind("0.0.0.0:5201")?))?;
    let client =
        until("the server answers", || from.enter(|| Ok(TcpStream::connect((address, 5201))?)))?;
    Ok([client, server.accept()?.0])
}

/// Sends 32 MiB in one direction, in blocks of 128 KiB as iperf3 does, and returns the time in seconds.
fn pour([from, to]: &[TcpStream; 2]) -> Result<f64> {
    let (begin, mut from, mut to) = (Instant::now(), from, to);
    let (sent, mut received) = (vec![1; 128 << 10], vec![0; 128 << 10]);
    thread::scope(|scope| {
        scope.spawn(move || (0..256).try_for_each(|_| from.write_all(&sent)));
        (0..256).try_for_each(|_| to.read_exact(&mut received))
    })?;
    Ok(begin.elapsed().as_secs_f64())
}

/// A stream between VMs on two nodes, and one through a VXLAN link and a bridge on two hosts without any rules.
pub(crate) fn throughput(world: &mut World) -> Result<()> {
    let [one, two, left, right] =
        [Namespace::new()?, Namespace::new()?, Namespace::new()?, Namespace::new()?];
    for (host, vm, own, other) in [(&one, &left, 101, 102), (&two, &right, 102, 101)] {
        world.router.ip(&format!(
            "link add name plain{own} up master cl0 type veth peer name cl0 netns {}",
            host.path()
        ))?;
        host.ip(&format!(
            "link set cl0 up\naddress add 10.0.1.{own}/24 dev cl0\nlink add name plain up type bridge
            link add name tunnel mtu 1450 up master plain type vxlan id 1 dstport 4789 local 10.0.1.{own} remote 10.0.1.{other}
            link add name port up master plain type veth peer name cable netns {}",
            vm.path()
        ))?;
        vm.ip(&format!("link add name eth0 up type bridge\nlink set eth0 mtu 1450\nlink set cable up master eth0\naddress add 10.9.0.{own}/24 dev eth0"))?;
    }
    let plain = connect(&left, &right, "10.9.0.102")?;
    let managed = connect(&world.vms["a"].os, &world.vms["b"].os, "10.1.0.3")?;
    compare("throughput", &plain, &managed)?;
    world.daemons.retain(|id, _| *id < 4);
    for id in [4, 5] {
        world.nodes[&id].sh("nft delete table bridge trilith-networks")?;
    }
    compare("throughput without any rules at the ports", &plain, &managed)?;
    [4, 5].into_iter().try_for_each(|id| world.restart(id))
}

/// Takes short samples in turn, so that other work on the host slows both streams alike.
fn compare(what: &str, plain: &[TcpStream; 2], managed: &[TcpStream; 2]) -> Result<()> {
    let times = (0..201).map(|_| Ok((pour(plain)?, pour(managed)?))).collect::<Result<Vec<_>>>()?;
    let mut ratios: Vec<f64> = times.iter().map(|(plain, managed)| plain / managed).collect();
    ratios.sort_by(f64::total_cmp);
    let speed = 201.0 * f64::from(256 << 20) / times.iter().map(|it| it.1).sum::<f64>() / 1e9;
    let [low, median, high] = [50, 100, 150].map(|at| ratios[at]);
    eprintln!(
        "figure: {what}: {speed:.1} Gbit/s, {median:.2} of plain VXLAN, quartiles {low:.2} and {high:.2}"
    );
    Ok(())
}

/// From the start of `trilith-network` until the last of 500 networks is up.
pub(crate) fn many_networks(world: &mut World) -> Result<()> {
    world.daemons.clear();
    for number in world.records.networks.len()..500 {
        world.network(&format!("many{number}"), json!({"subnets": [{"net": format!("10.{}.{}.0/24", 100 + number / 256, number % 256)}]}))?;
    }
    world.publish()?;
    world.nodes[&4].sh("rm /run/trilith-network/report.json")?;
    let begin = Instant::now();
    world.restart(4)?;
    let first = (0..10).find_map(|_| until("the first pass is over", || world.report(4)).ok());
    report("500 networks on a node", vec![begin.elapsed()]);
    let tunnels = world.nodes[&4].sh("ip -o link show up type vxlan | wc -l")?;
    ensure!(
        first.is_some_and(|it| it.problems.is_empty()) && tunnels.trim() == "500",
        "{tunnels} tunnels"
    );
    Ok(())
}
