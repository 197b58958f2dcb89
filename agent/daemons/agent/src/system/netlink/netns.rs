//! Tests the adapter on the real kernel. Each test has a network namespace, with a veth cable to a second one. `ip`
//! makes changes from outside, and checks the results independently.

#![expect(clippy::print_stdout, reason = "tests print what they measured")]

mod stacks; // tests with bonds and VLANs

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use tokio::time::timeout;
use trilith_node::network::{Desired, Network as Subject, Observed, Step};
use trilith_tests::command::sh;
use trilith_tests::network::{Neighbour, Network};
use trilith_types::subject::{Plan, Subject as _};
use trilith_types::yaml;

use super::arp::ArpError;
use super::{Netlink, NetlinkError};
use crate::reconcile::Host;

/// The timeout of a test that hangs, longer than any test takes on a busy machine.
const HUNG: Duration = Duration::from_secs(20);

/// One NIC, `eno1`, with a cable to the NIC `far` of a neighbour.
struct Lab {
    netlink: Netlink,
    far: Neighbour,
}

const MAC: &str = "52:54:00:00:00:01";
const FAR_MAC: &str = "52:54:00:00:00:99";

/// Runs a test in its own network namespace.
fn lab(test: impl AsyncFnOnce(&mut Lab)) {
    empty_lab(plug, test);
}

fn empty_lab(cables: impl FnOnce(&Neighbour), test: impl AsyncFnOnce(&mut Lab)) {
    let _network = Network::isolate().unwrap();
    let far = Neighbour::new().unwrap();
    cables(&far);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let mut lab = Lab { netlink: Netlink::new(), far };
    runtime.block_on(async { timeout(HUNG * 6, test(&mut lab)).await.expect("the test hung") });
}

/// Adds the NIC with a connected cable.
fn plug(far: &Neighbour) {
    sh(&format!("ip link add eno1 address {MAC} type veth peer name far address {FAR_MAC}"))
        .unwrap();
    far.take("far").unwrap();
    far.sh("ip link set far mtu 9000 up").unwrap();
}

impl Lab {
    async fn look(&mut self, desired: &Desired) -> (Observed, Plan<Step>) {
        let observed = self.netlink.observe(desired).await.unwrap();
        let plan = Subject::plan(desired, &observed);
        (observed, plan)
    }

    /// Applies plans until `done`, and waits for events if there is nothing to do. Returns all steps.
    async fn until(&mut self, desired: &Desired, done: impl Fn(&Plan<Step>) -> bool) -> Vec<Step> {
        timeout(HUNG, self.passes(desired, done)).await.expect("it did not settle")
    }

    async fn passes(&mut self, desired: &Desired, done: impl Fn(&Plan<Step>) -> bool) -> Vec<Step> {
        let mut steps = Vec::new();
        loop {
            let (_, plan) = self.look(desired).await;
            if plan.steps.is_empty() && done(&plan) {
                return steps;
            }
            if plan.steps.is_empty() {
                self.netlink.changed().await;
            }
            for step in plan.steps {
                match self.netlink.carry_out(&step).await {
                    Ok(()) => steps.push(step),
                    // A bond drops all packets until its ports have found their partners: the agent would also try
                    // again.
                    Err(NetlinkError::Arp(ArpError::Send { .. })) => break,
                    Err(error) => panic!("{step}: {error:?}"),
                }
            }
        }
    }

    async fn converge(&mut self, desired: &Desired) -> Vec<Step> {
        self.until(desired, Plan::is_converged).await
    }

    /// The problems of the plan that remains when there are no steps.
    async fn problems(&mut self, desired: &Desired, expected: &str) -> Vec<String> {
        let has =
            |plan: &Plan<Step>| plan.problems.iter().any(|one| one.to_string().contains(expected));
        self.until(desired, has).await;
        let (_, plan) = self.look(desired).await;
        plan.problems.iter().map(ToString::to_string).collect()
    }
}

fn desired(text: &str) -> Desired {
    yaml::from_str(text).unwrap()
}

/// A NIC in a bridge with addresses of both families, default routes and parameters.
fn bridged() -> Desired {
    desired(
        r#"
links:
  uplink: {kind: !nic {mac: "52:54:00:00:00:01"}, mtu: 9000, master: br0}
  br0: {kind: bridge, mtu: 9000, addresses: [10.0.0.3/24, "fd00::3/64"]}
routes:
  - {destination: 0.0.0.0/0, gateway: 10.0.0.1, link: br0}
  - {destination: "::/0", gateway: "fd00::1", link: br0}
sysctls:
  net/ipv4/ip_forward: "1"
  net/ipv6/conf/all/forwarding: "1"
  net/ipv4/conf/all/rp_filter: "0"
link_sysctls: {ipv4/rp_filter: "2", ipv6/accept_ra: "0", ipv6/router_solicitation_delay: "0"}
"#,
    )
}

fn single(addresses: &str) -> Desired {
    desired(&format!("links: {{uplink: {{kind: !nic {{name: eno1}}, addresses: [{addresses}]}}}}"))
}

#[test]
#[ignore = "needs root"]
fn a_bridge_with_addresses_and_routes_converges_and_then_nothing_is_left_to_do() {
    lab(async |lab| {
        let want = bridged();
        let started = Instant::now();
        lab.converge(&want).await;
        println!("converged in {:?}", started.elapsed());
        lab.far.sh("ip addr add 10.0.0.1/24 dev far").unwrap();
        lab.far.sh("ip addr add fd00::1/64 dev far nodad").unwrap();
        sh("ping -c 1 -W 5 -M do -s 8972 10.0.0.1").unwrap();
        sh("ping -c 1 -W 5 -M do -s 8952 fd00::1").unwrap();
        let routes =
            sh("ip route show default").unwrap() + &sh("ip -6 route show default").unwrap();
        assert!(routes.contains("via 10.0.0.1 dev br0 proto 116"), "{routes}");
        assert!(routes.contains("via fd00::1 dev br0 proto 116"), "{routes}");
        assert_eq!(sh("sysctl -n net.ipv4.conf.br0.rp_filter").unwrap().trim(), "2");
        assert_eq!(sh("sysctl -n net.ipv6.conf.eno1.disable_ipv6").unwrap().trim(), "1");
        let (_, plan) = lab.look(&want).await;
        assert_eq!(plan.steps, []);
    });
}

#[test]
#[ignore = "needs root"]
fn a_restarted_agent_changes_nothing() {
    lab(async |lab| {
        let want = bridged();
        lab.converge(&want).await;
        lab.netlink = Netlink::new();
        assert_eq!(lab.converge(&want).await, []);
    });
}

#[test]
#[ignore = "needs root"]
fn foreign_addresses_and_routes_stay_when_the_agents_own_are_removed() {
    lab(async |lab| {
        lab.converge(&single("10.0.0.3/24, 10.1.0.3/24")).await;
        sh("ip addr add 192.168.7.7/24 dev eno1").unwrap();
        sh("ip route add 172.16.0.0/12 via 10.0.0.9 dev eno1").unwrap();
        let steps = lab.converge(&single("10.0.0.3/24")).await;
        assert_eq!(texts(&steps), ["remove 10.1.0.3/24 from eno1"]);
        let left = sh("ip -o addr show dev eno1").unwrap() + &sh("ip route").unwrap();
        assert!(left.contains("192.168.7.7/24") && left.contains("172.16.0.0/12"), "{left}");
        assert!(left.contains("10.0.0.3/24") && !left.contains("10.1.0.3"), "{left}");
    });
}

#[test]
#[ignore = "needs root"]
fn a_change_from_outside_is_reverted_at_once() {
    lab(async |lab| {
        let want = bridged();
        lab.converge(&want).await;
        for damage in [
            "ip addr del 10.0.0.3/24 dev br0",
            "ip route del default",
            "ip link set br0 mtu 1400",
            "ip link set eno1 nomaster",
            "sysctl -q net.ipv4.ip_forward=0",
        ] {
            sh(damage).unwrap();
            let started = Instant::now();
            lab.netlink.changed().await;
            let noticed = started.elapsed();
            let steps = lab.converge(&want).await;
            let repaired = started.elapsed();
            println!(
                "{damage}: noticed in {noticed:?}, repaired in {repaired:?}: {:?}",
                texts(&steps)
            );
            assert!(!steps.is_empty(), "{damage}");
            // The goal is one second; a busy machine may take longer.
            assert!(repaired < Duration::from_secs(10), "{damage}: {repaired:?}");
        }
    });
}

#[test]
#[ignore = "needs root"]
fn an_ipv4_address_in_use_is_refused_until_it_is_free() {
    lab(async |lab| {
        lab.far.sh("ip addr add 10.0.0.3/24 dev far").unwrap();
        let want = single("10.0.0.3/24, 10.0.0.4/24");
        let problems = lab.problems(&want, "has it already").await;
        assert_eq!(problems, [format!("10.0.0.3 on eno1: {FAR_MAC} on the link has it already")]);
        assert!(!sh("ip -o addr show dev eno1").unwrap().contains("10.0.0.3"), "it was added");
        lab.far.sh("ip addr del 10.0.0.3/24 dev far").unwrap();
        // As after `PROBE_LIFE`.
        lab.netlink.probes.clear();
        assert_eq!(lab.converge(&want).await.len(), 2);
    });
}

#[test]
#[ignore = "needs root"]
fn a_link_that_cannot_send_probes_does_not_affect_others() {
    lab(async |lab| {
        sh("ip link set eno1 up").unwrap();
        let target =
            |link: &str| (link.to_owned().try_into().unwrap(), "10.0.0.3".parse().unwrap());
        let asked = lab.netlink.apply(&Step::Probe(vec![target("gone0"), target("eno1")])).await;
        let error = crate::error::chain(&*asked.unwrap_err()).to_string();
        assert_eq!(error, "cannot check addresses by ARP: gone0 has no hardware address");
        let (observed, _) = lab.look(&Desired::default()).await;
        assert_eq!(observed.probes.len(), 1);
    });
}

#[test]
#[ignore = "needs root"]
fn an_ipv6_address_in_use_is_refused() {
    lab(async |lab| {
        lab.far.sh("ip addr add fd00::3/64 dev far nodad").unwrap();
        let want = single("\"fd00::3/64\"");
        let problems = lab.problems(&want, "another host").await;
        assert_eq!(
            problems,
            ["fd00::3 on eno1: another host on the link has it (duplicate address detection)"]
        );
    });
}

#[test]
#[ignore = "needs root"]
fn a_nic_pulled_out_is_a_problem_and_heals_when_put_back() {
    lab(async |lab| {
        let want = bridged();
        lab.converge(&want).await;
        sh("ip link del eno1").unwrap();
        let problems = lab.problems(&want, "no NIC with MAC").await;
        assert_eq!(problems, [format!("uplink: no NIC with MAC {MAC}; seen: none")]);
        plug(&lab.far);
        let started = Instant::now();
        lab.converge(&want).await;
        println!("healed in {:?}", started.elapsed());
    });
}

#[test]
#[ignore = "needs root"]
fn a_link_without_carrier_converges_when_its_cable_is_plugged() {
    lab(async |lab| {
        lab.far.sh("ip link set far down").unwrap();
        let want = single("10.0.0.3/24, \"fd00::3/64\"");
        let problems = lab.problems(&want, "waits for carrier").await;
        assert_eq!(problems.len(), 3, "{problems:?}");
        lab.far.sh("ip link set far up").unwrap();
        lab.converge(&want).await;
    });
}

#[test]
#[ignore = "needs root"]
fn mtus_change_without_dropping_an_address() {
    lab(async |lab| {
        let mut want = bridged();
        lab.converge(&want).await;
        // The kernel's own link-local address may still be tentative.
        let ours = "ip -o addr show dev br0 scope global";
        let before = sh(ours).unwrap();
        for mtu in [1500, 8000] {
            for link in want.links.values_mut() {
                link.mtu = mtu.try_into().unwrap();
            }
            let steps = lab.converge(&want).await;
            assert!(
                steps.iter().all(|step| matches!(step, Step::SetMtu { .. })),
                "{:?}",
                texts(&steps)
            );
            assert_eq!(sh(ours).unwrap(), before);
        }
    });
}

#[test]
#[ignore = "needs root"]
fn a_network_may_have_a_smaller_mtu_than_its_link() {
    lab(async |lab| {
        let mut want = desired(
            r#"
links: {uplink: {kind: !nic {name: eno1}, mtu: 9000, addresses: [10.0.0.3/24, 10.2.0.3/24, "fd00::3/64"]}}
routes:
  - {destination: 10.0.0.0/24, link: uplink, metric: 128, mtu: 1500}
  - {destination: "fd00::/64", link: uplink, metric: 128, mtu: 1500}
  - {destination: 0.0.0.0/0, gateway: 10.0.0.1, link: uplink, mtu: 1500}
"#,
        );
        lab.converge(&want).await;
        for (to, mtu) in
            [("10.0.0.1", true), ("fd00::1", true), ("8.8.8.8", true), ("10.2.0.1", false)]
        {
            let route = sh(&format!("ip route get {to}")).unwrap();
            assert_eq!(route.contains("mtu 1500"), mtu, "{route}");
        }
        // Without the limit only the routes change.
        want.routes.clear();
        let steps = lab.converge(&want).await;
        assert!(
            steps.iter().all(|step| matches!(step, Step::RemoveRoute(_))),
            "{:?}",
            texts(&steps)
        );
        let route = sh("ip route get 10.0.0.1").unwrap();
        assert!(route.contains("dev eno1") && !route.contains("mtu"), "{route}");
    });
}

#[test]
#[ignore = "needs root"]
fn a_gateway_may_be_link_local() {
    lab(async |lab| {
        let mut want = single("\"fd00::3/64\"");
        want.routes = bridged().routes.split_off(1);
        want.routes[0].link = "uplink".to_owned().try_into().unwrap();
        want.routes[0].gateway = Some("fe80::1".parse().unwrap());
        lab.converge(&want).await;
        let route = sh("ip -6 route show default").unwrap();
        assert!(route.contains("via fe80::1 dev eno1 proto 116"), "{route}");
    });
}

#[test]
#[ignore = "needs root"]
fn an_address_moves_from_a_nic_to_a_bridge_and_back() {
    lab(async |lab| {
        lab.converge(&single("10.0.0.3/24")).await;
        let steps = lab.converge(&bridged()).await;
        assert!(!steps.iter().any(|step| matches!(step, Step::Probe(_))), "{:?}", texts(&steps));
        lab.converge(&single("10.0.0.3/24")).await;
        let links = sh("ip -o link").unwrap();
        assert!(!links.contains("br0"), "{links}");
        // An empty desired state removes the agent's other settings, too.
        lab.converge(&Desired::default()).await;
        let left =
            sh("ip -o -4 addr show dev eno1").unwrap() + &sh("ip -o link show eno1").unwrap();
        assert!(!left.contains("10.0.0.3") && left.contains("group default"), "{left}");
    });
}

#[test]
#[ignore = "needs root"]
fn a_flood_of_changes_counts_as_one_change() {
    lab(async |lab| {
        let want = single("10.0.0.3/24");
        lab.converge(&want).await;
        // More than the socket's buffer holds: the kernel only reports that events were lost.
        let mut flood = String::new();
        for n in 0..4000 {
            writeln!(flood, "addr add 10.{}.{}.1/32 dev eno1", 100 + n / 250, n % 250).unwrap();
        }
        let file = format!("/tmp/trilith-flood-{}", std::process::id());
        std::fs::write(&file, flood).unwrap();
        sh(&format!("ip -batch {file}")).unwrap();
        std::fs::remove_file(&file).unwrap();
        lab.netlink.changed().await;
        assert_eq!(lab.converge(&want).await, []);
    });
}

#[test]
#[ignore = "needs root"]
fn only_changes_of_relevant_routes_wake_the_agent() {
    lab(async |lab| {
        let mut want = single("10.0.0.3/24");
        want.routes = bridged().routes;
        want.routes.truncate(1);
        want.routes[0].link = "uplink".to_owned().try_into().unwrap();
        lab.converge(&want).await;
        // A new link has events of its own for seconds, such as its link-local address. So one route without a wake-up
        // is the proof: an agent that took these routes for relevant would wake at each of them.
        let mut subnets = 0..50;
        loop {
            let subnet = subnets.next().expect("every foreign route woke the agent");
            lab.look(&want).await;
            sh(&format!("ip route add 172.16.{subnet}.0/24 via 10.0.0.9 dev eno1 proto bgp"))
                .unwrap();
            if timeout(Duration::from_millis(200), lab.netlink.changed()).await.is_err() {
                break;
            }
        }
        sh("ip route replace default via 10.0.0.77 dev eno1 proto bgp").unwrap();
        lab.netlink.changed().await;
        let problems = lab.problems(&want, "another program's route").await;
        assert_eq!(problems.len(), 1, "{problems:?}");
        sh("ip route del default").unwrap();
        lab.converge(&want).await;
    });
}

#[test]
#[ignore = "needs root"]
fn a_refused_request_has_the_error_text_of_the_kernel() {
    lab(async |lab| {
        let want = single("10.0.0.3/24");
        lab.converge(&want).await;
        let step = Step::AddRoute(trilith_node::network::Hop {
            destination: "10.9.0.0/24".parse().unwrap(),
            gateway: Some("10.8.0.1".parse().unwrap()),
            link: "eno1".to_owned().try_into().unwrap(),
            metric: 0,
            mtu: None,
        });
        let error = lab.netlink.apply(&step).await.unwrap_err();
        assert_eq!(
            crate::error::chain(&*error).to_string(),
            "the kernel refused (Nexthop has invalid gateway): Network is unreachable (os error 101)"
        );
        let gone = Step::SetUp("eno9".to_owned().try_into().unwrap());
        let error = lab.netlink.apply(&gone).await.unwrap_err();
        assert_eq!(error.to_string(), "there is no link eno9");
    });
}

fn texts(steps: &[Step]) -> Vec<String> {
    steps.iter().map(ToString::to_string).collect()
}
