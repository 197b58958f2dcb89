//! Tests that a cluster forms on each network layout, and what is special about each.

use std::time::Instant;

use anyhow::{Result, ensure};
use trilith_tests::artifact;
use trilith_tests::command::run;
use trilith_tests::lab::{Cut, Lab, Spec};
use trilith_tests::quorums::{PATIENCE, all_formed, ceph, form, start, subject};
use trilith_types::status::State;
use trilith_types::yaml::Value;

use crate::apply::apply;
use crate::say;

/// Forms the cluster of a sample, which an operator can then use.
fn formed(sample: &str) -> Result<Lab> {
    let lab = Lab::tied(&Spec { cluster: artifact::cluster(sample), ..Spec::sample()? })?;
    let since = Instant::now();
    start(&lab, &lab.names())?;
    form(&lab, |_| Ok(()))?;
    say(&format!("{sample}: power-on to all quorums formed"), since);
    is_whole(&lab)?;
    lab.cluster().make_operator(&[])?;
    let list = || lab.inside(|| run(&mut lab.cluster().operate(&["vm", "list"])?));
    lab.node("n1")?.until("the API answers", PATIENCE, list)?;
    Ok(lab)
}

/// Waits until no node reports a problem of its network, and all reach each other.
fn is_whole(lab: &Lab) -> Result<()> {
    for node in lab.nodes() {
        node.wait_status("network, services and routing have converged", PATIENCE, |status| {
            let works = |name| subject(status, name).is_ok_and(|it| it.state == State::Converged);
            ["network", "services", "frr"].into_iter().all(works)
        })?;
    }
    all_reach_each_other(lab)
}

fn all_reach_each_other(lab: &Lab) -> Result<()> {
    lab.nodes().try_for_each(|node| {
        node.until("packets of full size reach all addresses", PATIENCE, || {
            lab.nodes().try_for_each(|other| node.ping_all(&other))
        })
    })
}

/// Waits until a command on a node prints this text.
fn prints(lab: &Lab, node: &str, command: &str, text: &str) -> Result<()> {
    let node = lab.node(node)?;
    node.until(&format!("`{command}` prints {text}"), PATIENCE, || {
        let output = node.shell(command)?;
        ensure!(output.contains(text), "{output}");
        Ok(())
    })
}

/// Waits until an address answers n1 through this number of routers.
fn answers(lab: &Lab, address: &str, routers: u8) -> Result<()> {
    prints(lab, "n1", &format!("ping -c 1 -W 0.2 {address}"), &format!("ttl={}", 64 - routers))
}

/// Runs `ip` on the lab's switches and router.
fn ip(lab: &Lab, words: &str) -> Result<()> {
    run(lab.outside("ip").args(words.split(' '))).map(drop)
}

/// Checks that n1 reaches a host behind the lab's router, on this link.
fn is_routed(lab: &Lab, host: &str, link: &str) -> Result<()> {
    ip(lab, &format!("address add {host} dev lo"))?;
    prints(lab, "n1", &format!("ip route get {host}"), &format!("dev {link} "))?;
    answers(lab, host, 0)
}

/// Changes the cluster file, and applies it. Returns the output.
fn change(lab: &Lab, edit: impl FnOnce(&mut Value)) -> Result<String> {
    lab.cluster().edit(edit)?;
    let (applied, text) = apply(lab, &[])?;
    ensure!(applied, "{text}");
    is_whole(lab).map(|()| text)
}

#[test]
fn a_ring_survives_a_cut_cable() -> Result<()> {
    let lab = formed("ring.yaml")?;
    frr_starts_while_somebody_queries_it(&lab)?;
    prints(&lab, "n2", "ip -brief address show eno1", "10.40.0.32/24")?;
    answers(&lab, "10.40.0.30", 0)?;
    let unplug = |state| {
        ["n1p2", "n2p1"].iter().try_for_each(|port| ip(&lab, &format!("link set {port} {state}")))
    };
    packets_go_around(&lab, "a pulled cable", || unplug("down"), || unplug("up"))?;
    let cut = Cut { node: "n1".into(), from: vec!["n2".into()], network: Some("cluster".into()) };
    packets_go_around(&lab, "a silent cable", || lab.cut(cut), || lab.heal(&[]))?;

    let since = Instant::now();
    lab.node("n1")?.shell("systemctl restart frr")?;
    answers(&lab, "10.40.1.2", 0).and_then(|()| answers(&lab, "10.40.1.3", 0))?;
    say("a restart of FRR, until both neighbours answer", since);
    is_whole(&lab)?;
    a_reload_keeps_the_sessions(&lab)?;
    a_change_that_frr_cannot_load_is_taken_back(&lab)?;
    the_as_number_changes(&lab)?;

    lab.kill("n2")?;
    ceph::write(&lab.node("n1")?, "without-n2", "written")?;
    lab.start("n2")?;
    is_whole(&lab)?;
    all_formed(&lab)?;
    the_ring_gets_another_subnet(&lab)
}

/// FRR refuses to reload while `vtysh` is set to separate files.
fn a_change_that_frr_cannot_load_is_taken_back(lab: &Lab) -> Result<()> {
    let set = |line: &str| {
        let command = format!("echo {line} > /etc/frr/vtysh.conf");
        lab.nodes().try_for_each(|node| node.shell(&command).map(drop))
    };
    set("no service integrated-vtysh-config")?;
    lab.cluster().edit(|file| file["frr"]["asn"] = 65400.into())?;
    let (applied, text) = apply(lab, &[])?;
    ensure!(!applied && text.contains("back: routing: frr.service does not run with"), "{text}");
    prints(lab, "n1", "trilithd status || true", "frr.service did not reload")?;
    set("service integrated-vtysh-config")?;
    is_whole(lab)
}

/// This asks FRR, because the status may be half a minute old.
fn the_as_number_changes(lab: &Lab) -> Result<()> {
    let text = change(lab, |file| file["frr"]["asn"] = 65500.into())?;
    ensure!(text.contains("all nodes change at the same time"), "{text}");
    let summary = "vtysh -d bgpd -c 'show bgp l2vpn evpn summary json'";
    for node in lab.names() {
        prints(lab, node, summary, r#""as":65500"#)?;
        prints(lab, node, summary, r#""failedPeers":0"#)?;
    }
    Ok(())
}

/// This comes last, because the lab keeps the former addresses.
fn the_ring_gets_another_subnet(lab: &Lab) -> Result<()> {
    lab.cluster()
        .edit(|file| file["networks"]["cluster"]["ipv6"]["subnet"] = "fd40:2::/64".into())?;
    let (applied, text) = apply(lab, &[])?;
    ensure!(applied, "{text}");
    for node in lab.names() {
        for id in 1..=3 {
            prints(lab, node, &format!("ping -c 1 -W 0.2 fd40:2::{id}"), "ttl=64")?;
        }
    }
    all_formed(lab)
}

/// The end of a `vtysh` makes FRR's mgmtd discard the part of the configuration that it is loading.
fn frr_starts_while_somebody_queries_it(lab: &Lab) -> Result<()> {
    let node = lab.node("n1")?;
    for _ in 0..3 {
        node.shell(
            "systemctl --no-block restart frr
            while systemctl list-jobs | grep -q frr.service; do vtysh -c 'show version' || true; done",
        )?;
        for subnet in ["10.40.1.", "fd40:1::"] {
            let command = format!("ip route get {subnet}2");
            prints(lab, "n1", &command, " via ")?;
            let route = node.shell(&command)?;
            ensure!(route.contains(&format!("src {subnet}1 ")), "a wrong source: {route}");
        }
    }
    is_whole(lab)?;
    all_formed(lab)
}

/// Breaks the cable between n1 and n2, and repairs it.
fn packets_go_around(
    lab: &Lab,
    fault: &str,
    cut: impl FnOnce() -> Result<()>,
    heal: impl FnOnce() -> Result<()>,
) -> Result<()> {
    answers(lab, "10.40.1.2", 0)?;
    let since = Instant::now();
    cut()?;
    answers(lab, "10.40.1.2", 1)?;
    say(&format!("{fault}, until packets pass the third node"), since);
    all_reach_each_other(lab)?;
    prints(lab, "n1", "trilithd status || true", "the neighbour on right: is not established")?;
    lab.node("n1")?.shell("systemctl restart 'ceph-osd@*'")?;
    all_formed(lab)?;
    heal()?;
    answers(lab, "10.40.1.2", 0)?;
    is_whole(lab)
}

/// `trilith apply` lets all nodes reload FRR at the same time.
fn a_reload_keeps_the_sessions(lab: &Lab) -> Result<()> {
    let node = lab.node("n1")?;
    let counts =
        || node.shell("vtysh -d bgpd -c 'show bgp neighbors' | grep 'Connections established'");
    let before = counts()?;
    node.shell("systemctl reload frr")?;
    is_whole(lab)?;
    let after = counts()?;
    ensure!(before == after, "{before}\n{after}");
    Ok(())
}

#[test]
fn racks_form_a_cluster_through_their_routers() -> Result<()> {
    let lab = formed("racks.yaml")?;
    answers(&lab, "10.41.1.2", 0)?;
    answers(&lab, "10.42.1.3", 1)?;
    is_routed(&lab, "10.88.0.1", "eno2")?;
    lab.cluster().edit(|file| {
        file["networks"]["cluster"]["ipv4"]["racks"]["r1"]["gateway"] = "10.41.1.99".into();
    })?;
    let (applied, text) = apply(&lab, &[])?;
    ensure!(!applied && text.contains("gateway of cluster: no answer from 10.41.1.99"), "{text}");
    is_whole(&lab)?;
    renamed_cards_keep_their_networks(&lab)?;
    all_formed(&lab)
}

/// One card gets the name of the other. The agent starts with unconfigured cards, as after a boot.
fn renamed_cards_keep_their_networks(lab: &Lab) -> Result<()> {
    let node = lab.node("n3")?;
    node.shell("systemctl stop trilithd")?;
    for (old, new) in [("eno2", "eno3"), ("eno1", "eno2")] {
        node.shell(&format!("ip address flush {old} && ip link set {old} down group 0 && ip link set {old} name {new}"))?;
    }
    node.shell("systemctl start trilithd")?;
    prints(lab, "n3", "ip -brief address show eno2", "10.42.0.3/24")?;
    prints(lab, "n3", "ip -brief address show formerly-eno2", "10.42.1.3/24")?;
    is_whole(lab)
}

#[test]
fn rented_servers_form_a_cluster_over_bridges_with_a_loop() -> Result<()> {
    let lab = formed("rented.yaml")?;
    answers(&lab, "100.64.2.77", 1)?;
    is_routed(&lab, "10.88.0.1", "private")?;
    prints(&lab, "n1", "bridge link show dev eno3", "state blocking")?;
    let since = Instant::now();
    ip(&lab, "link set n1p1 down")?;
    prints(&lab, "n1", "bridge link show dev eno3", "state forwarding")?;
    answers(&lab, "10.43.1.2", 0)?;
    say("a pulled cable, until the blocked port forwards", since);
    all_formed(&lab)
}

#[test]
fn a_cluster_forms_with_ipv6_alone() -> Result<()> {
    let lab = formed("ipv6.yaml")?;
    let addresses = lab.node("n1")?.shell("ip -4 -oneline address show scope global")?;
    ensure!(addresses.is_empty(), "{addresses}");
    answers(&lab, "fd44::250", 0)?;
    is_routed(&lab, "fd88::1", "eno2")?;
    is_routed(&lab, "fd99::1", "eno1")?;
    change(&lab, |file| {
        file["networks"]["cluster"]["ipv6"]["routes"][0]["to"] = "fd89::/48".into();
    })?;
    is_routed(&lab, "fd89::1", "eno2")?;
    prints(&lab, "n1", "ip route get fd88::1", "dev eno1 ")
}
