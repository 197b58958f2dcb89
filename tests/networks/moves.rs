//! VMs that move, and changes while packets flow.

use std::collections::BTreeSet;
use std::net::UdpSocket;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail, ensure};
use serde_json::json;
use trilith_node::vm_networks::names;
use trilith_types::networks::catalog::REPORT;

use crate::namespace::Namespace;
use crate::traffic::{SILENCE, Stream, ask, refused};
use crate::world::{Guest, LOG, NODES, World, until};

/// The program with which FRR reloads its configuration.
const RELOAD: &str =
    "/usr/lib/frr/frr-reload.py --rundir /run/frr --stdout --log-level error /run/frr/frr.conf";

/// Datagrams that go to a VM and back every 10 ms.
pub(crate) struct Flow(UdpSocket);

/// The number of lost datagrams, and the longest time without an answer.
pub(crate) type Loss = (usize, Duration);

impl Flow {
    pub(crate) fn new(from: &Namespace, to: &Guest) -> Result<Self> {
        let socket = from.enter(|| Ok(UdpSocket::bind("0.0.0.0:0")?))?;
        socket.connect((to.addresses[0], 80))?;
        socket.set_read_timeout(Some(SILENCE))?;
        until("datagrams return", || Ok(socket.send(&[0]).and_then(|_| socket.recv(&mut [0]))?))?;
        Ok(Self(socket))
    }

    /// Sends datagrams during some work, and for a second after it. Fails if they do not return by then.
    pub(crate) fn during(&self, work: impl FnOnce() -> Result<()>) -> Result<Loss> {
        let is_over = AtomicBool::new(false);
        let send = || {
            let pace = |_: &usize| {
                // This is the pace of the flow.
                thread::sleep(Duration::from_millis(10));
                !is_over.load(Ordering::Relaxed)
            };
            (0..).take_while(pace).inspect(|_| drop(self.0.send(&[1]))).count()
        };
        let receive = || {
            let tries = std::iter::repeat_with(|| {
                let mut answer = [0];
                // A late answer to `new` is none of the flow.
                (self.0.recv(&mut answer).is_ok() && answer == [1]).then(Instant::now)
            });
            // Neither a long silence nor an ICMP error ends the measurement.
            let goes_on = |it: &Option<Instant>| it.is_some() || !is_over.load(Ordering::Relaxed);
            tries.take_while(goes_on).flatten().collect::<Vec<_>>()
        };
        thread::scope(|scope| {
            let begin = Instant::now();
            let (sender, listener) = (scope.spawn(send), scope.spawn(receive));
            // After a panic, the scope would wait for both threads for ever.
            let done = catch_unwind(AssertUnwindSafe(work));
            // FRR changes entries a moment after the work.
            thread::sleep(SILENCE / 2);
            is_over.store(true, Ordering::Relaxed);
            let end = Instant::now();
            let (count, times) = sender
                .join()
                .and_then(|it| Ok((it, listener.join()?)))
                .map_err(|_| anyhow!("a thread has panicked"))?;
            done.unwrap_or_else(|panic| resume_unwind(panic))?;
            let has_returned = times.last().is_some_and(|last| *last + SILENCE / 4 > end);
            ensure!(has_returned, "the flow is still silent a second after the work");
            let all = [&[begin], &times[..], &[end]].concat();
            let gap = all.windows(2).map(|two| two[1] - two[0]).max().unwrap_or(Duration::MAX);
            Ok((count.saturating_sub(times.len()), gap))
        })
    }
}

/// Restarts `trilith-network` on a node, and waits for the end of its first pass.
fn restart(world: &mut World, id: u16) -> Result<()> {
    world.daemons.remove(&id);
    world.nodes[&id].sh(&format!("rm {REPORT}"))?;
    world.restart(id)?;
    until("the first pass is over", || world.report(id).map(drop))
}

pub(crate) fn no_packet_is_lost_by_restarts_or_new_networks(world: &mut World) -> Result<()> {
    // The test has not set the host name of the namespace.
    let changes = world.nodes[&1].sh(&format!("{RELOAD} --test"))?;
    let (removed, _) = changes.split_once("Lines To Add").unwrap_or((&changes, ""));
    ensure!(
        removed.matches("no ").count() == removed.matches("no hostname").count(),
        "a reload would do this: {changes}"
    );
    world.vm("g", "back", 5)?;
    world.group("echo", json!({"inbound": ["udp:80"]}), &["g"])?;
    let (lost, _) = Flow::new(&world.vms["a"].os, &world.vms["g"])?.during(|| {
        for id in [4, 5] {
            restart(world, id)?;
            world.nodes[&id].sh(&format!("{RELOAD} --reload"))?;
        }
        for id in [1, 2] {
            world.nodes[&id].sh(&format!("{RELOAD} --reload"))?;
        }
        world.network("new", json!({"subnets": [{"net": "10.3.0.0/24"}]}))?;
        world.vm("h", "new", 5)?;
        Stream::open(&world.vms["a"].os, "10.3.0.2", 80, "h 10.1.0.2").map(drop)
    })?;
    ensure!(lost == 0, "{lost} datagrams were lost");
    Ok(())
}

pub(crate) fn foreign_objects_stay_and_own_ones_return(world: &mut World) -> Result<()> {
    let table = 1_000_000 + u32::from(world.records.tenants["default"].number);
    world.nodes[&4].ip(&format!(
        "link add foreign type bridge\nroute add blackhole 10.99.0.0/16 table {table}\nrule add fwmark 77 table 77
        neighbour add 192.0.2.99 lladdr 52:00:00:00:00:99 dev up0 nud permanent"
    ))?;
    world.nodes[&4].sh("nft add table bridge foreign")?;
    // FRR learns and forgets the link-local addresses of VMs by their traffic.
    let look = "ip -o link | cut -d: -f2; ip route show table all | grep -v 'fe80\\|ff00'; ip rule; ip neighbour show nud permanent | grep -v '^fe80.*zebra' | sort; nft list tables | sort";
    let (before, steps) = (world.nodes[&4].sh(look)?, world.nodes[&4].read(LOG)?);
    restart(world, 4)?;
    ensure!(world.nodes[&4].read(LOG)? == steps, "a second look has found something to do");
    let (tap, mac) = (names::port(world.vms["a"].mac), world.vms["a"].mac);
    world.nodes[&4].sh(&format!(
        "bridge fdb delete {mac} dev {tap} master; ip route flush table {table} proto 117; nft delete table inet trilith-networks"
    ))?;
    until("everything is as before", || {
        let after = world.nodes[&4].sh(look)?;
        ensure!(after == before, "before: {before}\nafter: {after}");
        Ok(())
    })?;
    Stream::open(&world.vms["a"].os, "10.2.0.2", 80, "c 10.1.0.2").map(drop)
}

/// Checks that each node with the tenant has the entries of a VM, and sends its frames to its node.
pub(crate) fn is_known(world: &World, vm: &str) -> Result<()> {
    let vm = &world.vms[vm];
    for id in BTreeSet::from([4, 5, vm.node]) {
        let all = world.nodes[&id]
            .sh(&format!("{{ bridge fdb; ip neighbour show nud all; }} | grep {}", vm.mac))?;
        let way = if id == vm.node {
            format!("dev {} master", names::port(vm.mac))
        } else {
            format!("dst 10.0.1.{} ", vm.node)
        };
        let has = |address: &std::net::IpAddr| {
            all.lines().any(|it| {
                it.starts_with(&format!("{address} "))
                    && (it.contains("PERMANENT") || it.contains("NOARP"))
            })
        };
        ensure!(all.contains(&way) && vm.addresses.iter().all(has), "node {id} has: {all}");
    }
    Ok(())
}

pub(crate) fn nodes_follow_a_move_before_bgp_does(world: &mut World) -> Result<()> {
    let reflectors = |world: &World, signal: &str| {
        let command = format!("kill -{signal} $(cat /run/frr/bgpd.pid)");
        [1, 2].iter().try_for_each(|id| world.nodes[id].sh(&command).map(drop))
    };
    world.vm("third", "front", 1)?;
    world.vm("early", "back", 4)?;
    let addresses = world.vms["early"].addresses.clone();
    let is_reached = |world: &World| {
        let mut pairs = ["a", "b", "c", "third"]
            .into_iter()
            .flat_map(|vm| addresses.iter().map(move |it| (vm, it)));
        pairs.try_for_each(|(vm, to)| ask(&world.vms[vm].os, &to.to_string(), 80, &[0]).map(drop))
    };
    // On an emulated processor, a notice can expire.
    for to in [5, 4].repeat(3) {
        until("all VMs reach it", || is_reached(world))?;
        let expired =
            |world: &World| world.nodes[&to].read(LOG).map(|it| it.matches("only by BGP").count());
        let before = expired(world)?;
        reflectors(world, "STOP")?;
        let reached = world.migrate("early", to).and_then(|()| is_reached(world));
        reflectors(world, "CONT")?;
        until("FRR has the new place", || {
            let command = format!(
                "vtysh -c 'show evpn mac vni all' | grep '{}.*10.0.1.{to}'",
                world.vms["early"].mac
            );
            world.nodes[&1].sh(&command)
        })?;
        if expired(world)? == before {
            return reached.and_then(|()| until("the entries stay", || is_known(world, "early")));
        }
    }
    bail!("no move has delivered all of its notices")
}

/// `TRILITH_MOVES` is the number of moves, by default 20.
pub(crate) fn streams_and_entries_survive_moves_of_a_silent_vm(world: &mut World) -> Result<()> {
    world.vm("mover", "back", 4)?;
    let [v4, v6] = [0, 1].map(|at| world.vms["mover"].addresses[at].to_string());
    let (a, b, mover) = (&world.vms["a"].os, &world.vms["b"].os, &world.vms["mover"].os);
    let mut streams = [
        Stream::open(a, &v4, 80, "mover 10.1.0.2")?,
        Stream::open(b, &v6, 80, "mover fd00:1::3")?,
        Stream::open(mover, "10.1.0.3", 80, &format!("b {v4}"))?,
        Stream::open(mover, "fd00:2::2", 80, &format!("c {v6}"))?,
    ];
    // From now on, only the tracked state lets a segment pass.
    world.group("closed", json!({}), &["mover"])?;
    refused(&world.vms["a"].os, &[(&v4, 80)])?;
    let count = std::env::var("TRILITH_MOVES").map_or(Ok(20), |moves| moves.parse())?;
    for (number, to) in [5, 4, 5, 1, 4].into_iter().cycle().take(count).enumerate() {
        world.migrate("mover", to)?;
        until("all nodes know the new place", || is_known(world, "mover"))?;
        streams
            .iter_mut()
            .try_for_each(|it| it.echo(10))
            .map_err(|error| error.context(format!("move {number}")))?;
    }
    for id in NODES {
        until("no node has a problem", || {
            ensure!(world.report(id)?.problems.is_empty());
            Ok(())
        })?;
    }
    Ok(())
}
