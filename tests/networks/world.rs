//! The nodes, the upstream router, the records and the VMs.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use trilith_cluster::networks::changes::ObjectChanges as _;
use trilith_cluster::networks::join;
use trilith_cluster::networks::ports::PortChanges as _;
use trilith_cluster::vms::{Start, Vm};
use trilith_config::bundle::Bundle;
use trilith_node::desired;
use trilith_node::render::Size;
use trilith_node::services::owned::{firewall, frr, networks};
use trilith_node::vm_networks::names;
use trilith_node::vms::definition;
use trilith_types::names::{MacAddr, NetName, NodeId};
use trilith_types::networks::catalog::{self, Report};
use trilith_types::networks::{Records, Site};
use trilith_types::vms::{Nic, Spec};

use crate::namespace::{Namespace, Running};
use crate::traffic::{self, Frames};

/// The longest wait for a state.
const PATIENCE: Duration = Duration::from_mins(1);
/// The nodes that run: two coordinators and two hypervisors.
pub(crate) const NODES: [u16; 4] = [1, 2, 4, 5];
/// The addresses of a host behind the router.
pub(crate) const OUTSIDE: [&str; 2] = ["198.51.100.1", "2001:db8:ffff::1"];
/// The log of `trilith-network` on a node.
pub(crate) const LOG: &str = "/run/network.log";
/// The SSH key of every VM.
pub(crate) const KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

const ROUTER: &str = "frr defaults datacenter
bfd
 profile slow
  detect-multiplier 50
  receive-interval 2000
  transmit-interval 2000
router bgp 65000
 no bgp default ipv4-unicast
 neighbor four peer-group
 neighbor four remote-as 65001
 neighbor four bfd profile slow
 neighbor six peer-group
 neighbor six remote-as 65001
 neighbor six bfd profile slow
 neighbor 192.0.2.1 peer-group four
 neighbor 192.0.2.2 peer-group four
 neighbor 2001:db8::1 peer-group six
 neighbor 2001:db8::2 peer-group six
 address-family ipv4 unicast
  neighbor four activate
 address-family ipv6 unicast
  neighbor six activate
";

/// Everything. The switches are in the namespace of the router.
pub(crate) struct World {
    pub(crate) site: Site,
    pub(crate) records: Records,
    pub(crate) router: Namespace,
    pub(crate) nodes: BTreeMap<u16, Namespace>,
    /// `trilith-network` on each node.
    pub(crate) daemons: BTreeMap<u16, Running>,
    pub(crate) vms: BTreeMap<String, Guest>,
    programs: Vec<Running>,
}

/// A VM. Its card is a bridge, into which the cable from another node can be plugged. It sends nothing by itself.
pub(crate) struct Guest {
    pub(crate) record: Vm,
    pub(crate) os: Namespace,
    pub(crate) mac: MacAddr,
    pub(crate) addresses: Vec<IpAddr>,
    pub(crate) node: u16,
}

/// Repeats a check until it passes.
pub(crate) fn until<T>(what: &str, mut check: impl FnMut() -> Result<T>) -> Result<T> {
    let end = Instant::now() + PATIENCE;
    loop {
        match check() {
            // Nothing sends an event for these states.
            Err(_) if Instant::now() < end => std::thread::sleep(Duration::from_millis(20)),
            result => return result.with_context(|| format!("waiting until {what}")),
        }
    }
}

pub(crate) fn name(text: &str) -> Result<NetName> {
    Ok(NetName::try_from(text.to_owned())?)
}

impl World {
    /// Starts the nodes without networks. Only managed networks need FRR.
    pub(crate) fn empty(has_frr: bool) -> Result<Self> {
        let mut world = Self {
            site: Site::default(),
            records: Records::default(),
            router: Namespace::new()?,
            nodes: BTreeMap::new(),
            daemons: BTreeMap::new(),
            vms: BTreeMap::new(),
            programs: Vec::new(),
        };
        world.start_router()?;
        if has_frr {
            world.programs.extend(start_frr(&world.router, ROUTER)?);
        }
        NODES.into_iter().try_for_each(|id| world.start_node(id, has_frr))?;
        Ok(world)
    }

    /// Starts the nodes. The tenant `default` has the networks `front` and `back`, and `other` has `twin` with the addresses
    /// of `front`. `a` runs on node 4, `b` and `c` on node 5, and `x` and `y` are the twins of `a` and `b`.
    pub(crate) fn start() -> Result<Self> {
        let mut world = Self::empty(true)?;
        world.records.add_tenant(&name("other")?)?;
        let subnets = |number: u8| json!([{"net": format!("10.{number}.0.0/24")}, {"net": format!("fd00:{number}::/64")}]);
        world.network("front", json!({"subnets": subnets(1)}))?;
        world.network("back", json!({"subnets": subnets(2), "exit": "none"}))?;
        world.network("twin", json!({"subnets": subnets(1), "tenant": "other"}))?;
        for (vm, network, node) in [
            ("a", "front", 4),
            ("b", "front", 5),
            ("c", "back", 5),
            ("x", "twin", 4),
            ("y", "twin", 5),
        ] {
            world.vm(vm, network, node)?;
        }
        for id in NODES {
            let peers = if id < 3 { 3 } else { 2 };
            until("BGP is up", || {
                let summary: Value = serde_json::from_str(
                    &world.nodes[&id].sh("vtysh -c 'show bgp l2vpn evpn summary json'")?,
                )?;
                let all = summary["peers"].as_object().into_iter().flatten();
                ensure!(
                    all.filter(|(_, peer)| peer["state"] == "Established").count() == peers,
                    "{summary}"
                );
                Ok(())
            })?;
        }
        Ok(world)
    }

    fn start_router(&self) -> Result<()> {
        let switches = ["up0", "cl0", "trunk0"]
            .map(|it| format!("link add name {it} up type bridge mcast_snooping 0\n"))
            .concat();
        let [v4, v6] = OUTSIDE;
        self.router.ip(&format!(
            "{switches}link set lo up\naddress add 192.0.2.254/24 dev up0\naddress add 2001:db8::fe/64 dev up0
            address add {v4} dev lo\naddress add {v6} dev lo"
        ))?;
        for family in ["ipv4", "ipv6"] {
            self.router.write_sysctl(&format!("net/{family}/fib_multipath_hash_policy"), "1")?;
        }
        self.router.enter(|| traffic::serve("outside", 80))
    }

    fn start_node(&mut self, id: u16, has_frr: bool) -> Result<()> {
        let Bundle { node, config, secrets, .. } =
            Bundle::parse(&std::fs::read_to_string(format!("node-{id}.yaml"))?)?;
        let host = Namespace::new()?;
        let cable = |it| {
            format!(
                "link add name {it}-{id} up master {it} type veth peer name {it} netns {}\n",
                host.path()
            )
        };
        self.router.ip(&["up0", "cl0", "trunk0"].map(cable).concat())?;
        let network = desired::network(&config, node).context("no such node")?;
        let mut sysctls: Vec<_> = network.sysctls.iter().collect();
        sysctls.sort_by_key(|(path, _)| !path.contains("forward"));
        sysctls.iter().try_for_each(|(path, value)| host.write_sysctl(path, value))?;
        host.ip(&format!(
            "link set lo up\nlink set up0 up\nlink set cl0 up\nlink set trunk0 up
            address add 192.0.2.{id}/24 dev up0\naddress add 2001:db8::{id}/64 dev up0\naddress add 10.0.1.{id}/24 dev cl0
            route add default via 192.0.2.254\nroute add ::/0 via 2001:db8::fe"
        ))?;
        let files = desired::services(&config, node, &secrets, Size::default())
            .context("no such node")?
            .files;
        for (path, file) in files.iter().filter(|(path, _)| path.starts_with(networks::SECRETS)) {
            host.write(path, &file.content)?;
        }
        host.write("/run/nftables.conf", &files[firewall::CONFIG].content)?;
        host.sh("nft -f /run/nftables.conf; mkdir /run/trilith-network /run/trilith-controller")?;
        if has_frr {
            self.programs.extend(start_frr(&host, &files[frr::CONFIG].content)?);
        }
        self.programs.push(host.start("./trilith-responder", LOG)?);
        self.nodes.insert(id, host);
        self.site = config.site();
        self.restart(id)
    }

    /// Kills `trilith-network` on a node, and starts it again.
    pub(crate) fn restart(&mut self, id: u16) -> Result<()> {
        self.daemons.remove(&id);
        self.daemons.insert(id, self.nodes[&id].start("./trilith-network", LOG)?);
        Ok(())
    }

    /// Creates a network from a request of the API.
    pub(crate) fn network(&mut self, network: &str, request: Value) -> Result<()> {
        Ok(self.records.add_network(
            &name(network)?,
            &serde_json::from_value(request)?,
            &self.site,
        )?)
    }

    /// Creates a group or replaces its rules, and makes it the only group of these VMs.
    pub(crate) fn group(&mut self, group: &str, rules: Value, vms: &[&str]) -> Result<()> {
        self.records.put_group(&name(group)?, &serde_json::from_value(rules)?)?;
        for vm in vms {
            self.vms.get_mut(*vm).context("no such VM")?.record.spec.nics[0].groups =
                [name(group)?].into();
        }
        self.enforce()
    }

    /// Creates a public address from a request of the API.
    pub(crate) fn public(&mut self, public: &str, request: Value) -> Result<()> {
        let vm = request["vm"].as_str().map(|vm| &self.vms[vm].record);
        self.records.add_public(
            &name(public)?,
            (&serde_json::from_value(request)?, vm),
            &self.site,
        )?;
        self.enforce()
    }

    /// Publishes the records, and waits until they are in force. A node keeps a copy when a pass begins, so the second copy
    /// follows the end of the first pass.
    pub(crate) fn enforce(&self) -> Result<()> {
        let kept = "/run/trilith-network/networks.json";
        for _ in 0..2 {
            self.nodes
                .values()
                .try_for_each(|node| node.enter(|| Ok(std::fs::remove_file(kept)?)))?;
            self.publish()?;
            self.nodes.values().try_for_each(|node| {
                until("the node has the records", || node.read(kept).map(drop))
            })?;
        }
        Ok(())
    }

    /// Gives all nodes the records, as their controllers do.
    pub(crate) fn publish(&self) -> Result<()> {
        let reports = NODES.map(|id| self.report(id).unwrap_or_default());
        let vms = self.vms.values().map(|vm| &vm.record);
        let text =
            serde_json::to_string(&join::catalog(self.records.clone(), vms, &reports.each_ref()))?;
        self.nodes.values().try_for_each(|node| node.write(catalog::FILE, &text))
    }

    pub(crate) fn report(&self, id: u16) -> Result<Report> {
        Ok(serde_json::from_str(&self.nodes[&id].read(catalog::REPORT)?)?)
    }

    /// Starts a VM that serves the ports 80 and 81, and waits until its port is active.
    pub(crate) fn vm(&mut self, vm: &str, network: &str, node: u16) -> Result<()> {
        self.prepare(vm, network, node)?;
        self.publish()?;
        let tap = names::port(self.vms[vm].mac);
        until("the port is active", || {
            self.nodes[&node].sh(&format!("bridge fdb show dev {tap} | grep -q static")).map(drop)
        })
    }

    /// Creates the record and the port of a running VM.
    pub(crate) fn record(&mut self, vm: &str, network: &str, node: u16) -> Result<Vm> {
        let id = format!("00000000-0000-4000-8000-{:012}", self.vms.len()).try_into()?;
        let spec = Spec { nics: vec![Nic::new(network)], ..Spec::new(1, 1 << 30) };
        let mut record = Vm::new(id, vm.to_owned().try_into()?, spec, NodeId::try_from(node)?);
        record.place.start = Some(Start { boot: String::new(), number: 1 });
        record.keys = vec![KEY.to_owned().try_into()?];
        self.records.connect(&record)?;
        Ok(record)
    }

    /// Starts a VM whose record the nodes do not have yet.
    pub(crate) fn prepare(&mut self, vm: &str, network: &str, node: u16) -> Result<()> {
        let record = self.record(vm, network, node)?;
        self.boot(vm, record)
    }

    /// The same for a record with any first card.
    pub(crate) fn boot(&mut self, vm: &str, record: Vm) -> Result<()> {
        self.records.connect(&record)?;
        let (network, node) = (record.spec.nics[0].network.as_str(), u16::from(record.place.node));
        let (mac, os) = (definition::macs(&record.id, &record.spec)[0], Namespace::new()?);
        let (addresses, network) =
            (self.records.ports[&mac].addresses.clone(), &self.records.networks[network]);
        let mtu = self.site.mtu(network).context("no MTU")?;
        let mut lines = vec![format!(
            "link set lo up\nlink add name eth0 address {mac} up type bridge mcast_snooping 0\nlink set eth0 mtu {mtu}"
        )];
        for (address, subnet) in addresses.iter().zip(&network.subnets) {
            lines.push(format!("address add {address}/{} dev eth0", subnet.net.prefix_len()));
            lines.extend(subnet.gateway.map(|gateway| format!("route add default via {gateway}")));
        }
        os.write_sysctl("net/ipv6/conf/default/accept_ra", "0")?;
        os.ip(&lines.join("\n"))?;
        os.write_sysctl("net/ipv6/conf/default/disable_ipv6", "1")?;
        os.enter(|| traffic::serve(vm, 80).and_then(|()| traffic::serve(vm, 81)))?;
        let guest = Guest { record, os, mac, addresses, node };
        self.cable(&guest, node)?;
        guest.os.ip(&format!("link set to{node} master eth0"))?;
        self.vms.insert(vm.to_owned(), guest);
        Ok(())
    }

    /// Creates the interface of a VM on a node, as libvirt does.
    fn cable(&self, vm: &Guest, node: u16) -> Result<()> {
        self.nodes[&node].ip(&format!(
            "link add name {} up type veth peer name to{node} netns {}",
            names::port(vm.mac),
            vm.os.path()
        ))?;
        vm.os.ip(&format!("link set to{node} up"))
    }

    /// Moves a VM in the order of a live migration: the new interface appears, the VM continues there and is announced once,
    /// the old interface disappears, and the record follows.
    pub(crate) fn migrate(&mut self, vm: &str, to: u16) -> Result<()> {
        let guest = &self.vms[vm];
        let (from, tap) = (guest.node, names::port(guest.mac));
        self.cable(guest, to)?;
        self.listens(to, &tap)?;
        let line = match guest.record.spec.nics[0].unfiltered {
            Some(_) => format!("{} has arrived", guest.mac),
            None => format!("connections of {}", guest.mac),
        };
        let copies = || self.nodes[&to].read(LOG).map(|log| log.matches(&line).count());
        let before = copies()?;
        let cable = guest.os.enter(|| Frames::open(&format!("to{to}")))?;
        guest.os.ip(&format!("link set to{to} master eth0\nlink set to{from} nomaster"))?;
        cable.send(&traffic::frame(guest.mac, 0x8035, &[0; 46]))?;
        // A program that started here would take the processor from the nodes.
        until("the new node has fetched the connections", || {
            ensure!(copies()? > before);
            Ok(())
        })?;
        guest.os.ip(&format!("link delete to{from}"))?;
        let guest = self.vms.get_mut(vm).context("no such VM")?;
        (guest.node, guest.record.place.node) = (to, NodeId::try_from(to)?);
        self.publish()
    }

    /// Waits until a node listens for the first frame at a port. The memory of a real VM takes longer to move.
    pub(crate) fn listens(&self, node: u16, tap: &str) -> Result<()> {
        until("the new node listens at the port", || {
            // The responder has a socket at the port as well, with a filter.
            let sockets = self.nodes[&node]
                .sh(&format!("ss --packet --bpf --no-header --oneline | grep {tap}"))?;
            ensure!(sockets.lines().any(|it| !it.contains("bpf filter")), "{sockets}");
            Ok(())
        })
    }

    /// The end of each node's log, and its problems.
    pub(crate) fn logs(&self) -> String {
        let log = |id: u16| {
            let log = self.nodes[&id].read(LOG).unwrap_or_default();
            let frr = self.nodes[&id].sh("vtysh -c 'show bgp l2vpn evpn summary' -c 'show evpn mac vni all' | grep '10.0.1.\\|52:'");
            let (report, log) = (self.report(id).ok(), trilith_tests::command::tail(&log, 15));
            format!("node {id}: {report:?}\n{log}\n{}\n", frr.unwrap_or_default())
        };
        NODES.map(log).concat()
    }
}

fn start_frr(host: &Namespace, config: &str) -> Result<Vec<Running>> {
    // On a busy host, an emulated daemon can miss the usual timers.
    host.write(
        "/run/frr/frr.conf",
        &config.replace(" no bgp default", " timers bgp 30 120\n no bgp default"),
    )?;
    host.sh("chown -R frr:frr /run/frr /var/lib/frr")?;
    let start = |daemon| {
        let program =
            host.start(&format!("/usr/lib/frr/{daemon} -F datacenter -P 0"), "/run/frr.log")?;
        until("FRR listens", || {
            host.enter(|| Ok(std::fs::metadata(format!("/run/frr/{daemon}.vty"))?))
        })?;
        Ok(program)
    };
    let programs =
        ["zebra", "mgmtd", "bfdd", "bgpd"].into_iter().map(start).collect::<Result<_>>()?;
    host.sh("vtysh -f /run/frr/frr.conf")?;
    Ok(programs)
}
