//! Tests refused node bundles, and the stored bundle.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::lab::{Container, Lab, Spec};
use trilith_tests::quorums::PATIENCE;
use trilith_types::status::{NodeStatus, State};
use trilith_types::yaml;

/// The longest time from power-on until the agent has read its bundle and the network has converged.
const BOOT: Duration = Duration::from_mins(1);

/// The files in the node's /var with the encrypted bundle and the node's identity.
const REMEMBERED: [&str; 2] = ["lib/trilith/bundle.cred", "lib/trilith/belonging.yaml"];

fn lab() -> Result<Lab> {
    Lab::tied(&Spec { nodes: Some(1), ..Spec::sample()? })
}

fn network_stands(status: &NodeStatus) -> bool {
    status.subjects.get("network").is_some_and(|network| network.has_converged)
}

fn remembered(node: &Container<'_>) -> Vec<Option<Vec<u8>>> {
    REMEMBERED.map(|name| fs::read(node.var().join(name)).ok()).into()
}

/// All problems that the agent reports about the bundle.
fn complaints(status: &NodeStatus) -> String {
    status.bundle.problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

/// The agent stores the bundle at the first boot, uses it at a boot without any bundle, and refuses the bundle of
/// another cluster.
#[test]
fn a_node_refuses_the_bundle_of_another_cluster() -> Result<()> {
    let lab = lab()?;
    let node = lab.node("n1")?;
    lab.cluster().edit(|file| file["coordinators"] = vec![1].into())?;
    lab.deliver()?;
    lab.start("n1")?;
    node.wait_status("the bundle is kept", BOOT, |status| {
        network_stands(status) && remembered(&node).iter().all(Option::is_some)
    })?;
    node.wait_status("ZooKeeper serves", PATIENCE, coordinates)?;
    let before = remembered(&node);

    lab.kill("n1")?;
    lab.give("n1", None)?;
    lab.start("n1")?;
    let status = node.wait_status("it boots without a bundle", BOOT, network_stands)?;
    ensure!(status.bundle.source.as_deref() == Some("/var/lib/trilith/bundle.cred"), "{status:#?}");
    ensure!(status.bundle.problems.is_empty(), "{}", complaints(&status));
    a_failed_decryption_is_repeated(&node)?;

    let other = Cluster::sample(&artifact::cluster("lab.yaml"))?;
    let own = lab.cluster().bundle(1)?;
    for (bundle, reasons) in [
        (
            other.bundle(1)?,
            ["this machine is node 1 (n1) of the cluster lab with the fsid", "erase its disks"],
        ),
        (forged(&own, &other)?, ["an authority that this machine does not trust", "rotate"]),
        (own.replace("mtu: 1500", "mtu: 1400"), ["the bundle was changed after", "signed"]),
    ] {
        lab.kill("n1")?;
        lab.give("n1", Some(&bundle))?;
        lab.start("n1")?;
        let status = node.wait_status("the last good bundle goes on", BOOT, network_stands)?;
        let said = complaints(&status);
        ensure!(reasons.iter().all(|reason| said.contains(reason)), "{said}");
        let source = status.bundle.source.as_deref();
        ensure!(source == Some("/var/lib/trilith/bundle.cred"), "{status:#?}");
        let journal = node.shell("journalctl --unit trilithd --boot --output cat")?;
        ensure!(journal.contains(reasons[0]), "{journal}");
        ensure!(remembered(&node) == before, "it was overwritten");
    }
    the_stored_bundle_is_refused_only_after_its_replacement(&lab, &node)?;
    others_cannot_be_added_to_one_coordinator(&lab, &node)
}

/// The power fails when a new bundle is in force and not yet stored.
fn the_stored_bundle_is_refused_only_after_its_replacement(
    lab: &Lab,
    node: &Container<'_>,
) -> Result<()> {
    let newest = || fs::read_to_string(node.var().join("lib/trilith/bundle.newest"));
    let stored = node.status()?.bundle.edition;
    node.shell("rm /run/systemd/io.systemd.Credentials")?;
    lab.deliver()?;
    node.wait_status("the new bundle cannot be stored", BOOT, |status| {
        status.bundle.edition != stored && complaints(status).contains("cannot store the bundle")
    })?;
    lab.kill("n1")?;
    lab.give("n1", None)?;
    lab.start("n1")?;
    node.wait_status("it boots with the stored bundle", BOOT, |status| {
        network_stands(status) && status.bundle.edition == stored
    })?;
    let before = newest()?;
    lab.deliver()?;
    node.until("the edition of the next bundle is recorded", BOOT, || {
        ensure!(newest()? != before, "it is still {before}");
        Ok(())
    })
}

/// systemd-creds does not answer at the agent's start, as in a busy boot or with a slow TPM.
fn a_failed_decryption_is_repeated(node: &Container<'_>) -> Result<()> {
    let socket = "/run/systemd/io.systemd.Credentials";
    node.shell(&format!("mv {socket} {socket}.away && systemctl restart trilithd"))?;
    node.wait_status("the decryption has failed", BOOT, |status| {
        complaints(status).contains("systemd-creds does not answer")
    })?;
    node.shell(&format!("mv {socket}.away {socket}"))?;
    let is_read = |status: &NodeStatus| network_stands(status) && status.bundle.problems.is_empty();
    node.wait_status("the agent has tried again", BOOT, is_read).map(drop)
}

fn coordinates(status: &NodeStatus) -> bool {
    status.subjects.get("zookeeper").is_some_and(|zookeeper| zookeeper.details.role.is_some())
}

/// The agent refuses the change while it runs and at its next start. Otherwise ZooKeeper would wait for the other
/// members forever.
fn others_cannot_be_added_to_one_coordinator(lab: &Lab, node: &Container<'_>) -> Result<()> {
    lab.cluster().edit(|file| file["coordinators"] = vec![1, 2, 3].into())?;
    lab.deliver()?;
    let refused = |status: &NodeStatus| {
        complaints(status).contains("n1 as its only coordinator") && coordinates(status)
    };
    node.wait_status("the bundle with others is refused", PATIENCE, refused)?;
    lab.kill("n1")?;
    lab.start("n1")?;
    node.wait_status("ZooKeeper serves as before", PATIENCE, refused).map(drop)
}

/// A forged bundle: the node's own bundle with authority, certificates and keys of another cluster, signed by that
/// cluster. It names this node and this cluster.
fn forged(own: &str, other: &Cluster) -> Result<String> {
    let mut bundle: yaml::Value = yaml::from_str(own)?;
    let theirs: yaml::Value = yaml::from_str(&other.bundle(1)?)?;
    for part in ["identity", "named"] {
        bundle["secrets"][part] = theirs["secrets"][part].clone();
    }
    other.sign(&yaml::to_string(&bundle)?)
}

/// A new server with an incomplete bundle starts no service, and reports the wrong secret.
#[test]
fn an_incomplete_bundle_starts_no_service() -> Result<()> {
    let lab = lab()?;
    let node = lab.node("n1")?;
    let good = lab.cluster().bundle(1)?;
    let without = |key: &str| -> String {
        good.split_inclusive('\n').filter(|line| !line.trim_start().starts_with(key)).collect()
    };
    let other = Cluster::sample(&artifact::cluster("lab.yaml"))?.bundle(1)?;
    let sign = |bundle: &str| lab.cluster().sign(bundle);
    for (bundle, reason) in [
        (good.replace("mtu: 1500", "mtu: 1400"), "the bundle was changed after"),
        (good.split_inclusive('\n').skip(1).collect(), "the bundle is not signed"),
        (
            good.split_inclusive('\n').take_while(|line| !line.contains("ssh_host_key")).collect(),
            "the bundle cannot be read",
        ),
        (without("bgp: "), "missing field `bgp`"),
        (sign(&without("mon.: "))?, "secret ceph.keys.mon.: is missing, and this node uses it"),
        (
            sign(&with_certificate_of(&good, &other)?)?,
            "secret identity.certificate: is not signed by the cluster's authority",
        ),
        (
            sign(&with_certificate_of(&good, &lab.cluster().bundle(2)?)?)?,
            "secret identity.certificate: is not this node's: its subject is not CN=n1.lab.example.net",
        ),
        (good.replacen("version: 3", "version: 1", 1), "this program reads version 3"),
    ] {
        lab.give("n1", Some(&bundle))?;
        lab.start("n1")?;
        let refused = |status: &NodeStatus| !status.bundle.problems.is_empty();
        let status = node.wait_status("the bundle is refused", BOOT, refused)?;
        ensure!(complaints(&status).contains(reason), "{}", complaints(&status));
        nothing_is_started(&node, &status)?;
        lab.kill("n1")?;
    }
    lab.give("n1", Some(&good))?;
    lab.start("n1")?;
    node.wait_status("the whole bundle is taken", BOOT, network_stands).map(drop)
}

fn nothing_is_started(node: &Container<'_>, status: &NodeStatus) -> Result<()> {
    let waiting = |state: &State| matches!(state, State::Waiting { .. });
    ensure!(status.node.is_none() && status.bundle.source.is_none(), "{status:#?}");
    ensure!(status.subjects.values().all(|subject| waiting(&subject.state)), "{status:#?}");
    let addresses = node.shell("ip -oneline address show scope global")?;
    ensure!(addresses.is_empty(), "{addresses}");
    ensure!(remembered(node).iter().all(Option::is_none), "a refused bundle is remembered");
    Ok(())
}

/// Replaces certificate and key of a bundle by those of another one.
fn with_certificate_of(bundle: &str, other: &str) -> Result<String> {
    let mut bundle: yaml::Value = yaml::from_str(bundle)?;
    let other: yaml::Value = yaml::from_str(other)?;
    for part in ["certificate", "key"] {
        bundle["secrets"]["identity"][part] = other["secrets"]["identity"][part].clone();
    }
    Ok(yaml::to_string(&bundle)?)
}
