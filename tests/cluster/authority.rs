//! Replaces the secrets of a running cluster, and its certificate authority in three steps.

use std::net::IpAddr;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use trilith_tests::lab::{Container, Lab, Spec};
use trilith_tests::quorums::{PATIENCE, address, all_formed, nodes, start};

use crate::restart_lock::{
    AUTHORITY, OWN, ZOOKEEPER, apart, has_the_new_files, logs_in_by, now, outages,
    password_of_replicas, secrets_are_replaced, shows_its_own,
};
use crate::say;

/// The folder for copies of the old certificate and key.
const OLD: &str = "/run/old";

#[test]
fn a_running_cluster_gets_new_secrets_and_a_new_authority() -> Result<()> {
    let lab = Lab::tied(&Spec::sample()?)?;
    start(&lab, &lab.names())?;
    all_formed(&lab)?;
    secrets_are_replaced(&lab)?;
    the_authority_is_replaced(&lab)?;
    lab.down()
}

/// The second and the third step of the replacement. The first step, a new authority that is trusted but has not signed
/// anything, came with the other secrets. During the second step, nodes with the new bundle and nodes with the old one
/// accept each other. After the third step, certificates of the old authority are refused.
fn the_authority_is_replaced(lab: &Lab) -> Result<()> {
    let (all, begin) = (nodes(lab)?, Instant::now());
    all[0].shell(&format!("for part in pem key; do cp -p {OWN}.$part {OLD}.$part; done"))?;
    lab.cluster().rotate("authority")?;
    renew(lab, &all[..1])?;
    all_formed(lab)?;
    for node in [&all[0], &all[all.len() - 1]] {
        admitted(lab, node, OWN)?;
    }
    say("one node has a certificate of the new authority, all quorums are up", begin);
    renew(lab, &all[1..])?;
    lab.deliver()?;
    lab.cluster().rotate("authority")?;
    renew(lab, &all)?;
    lab.deliver()?;
    all_formed(lab)?;
    admitted(lab, &all[0], OWN)?;
    all[0].until("the old certificate is refused", PATIENCE, || refused(lab, &all[0]))?;
    say("the authority is replaced, all quorums are up", begin);
    Ok(())
}

/// Sends these nodes their new bundles, and waits until their services use the new certificates.
fn renew(lab: &Lab, nodes: &[Container<'_>]) -> Result<()> {
    let from = now()?;
    for node in nodes {
        lab.deliver_to(node)?;
    }
    for node in nodes {
        has_the_new_files(node, from)?;
        node.until("every service shows the new certificate", PATIENCE, || shows_its_own(node))?;
    }
    apart(&outages(nodes, from, &ZOOKEEPER)?)
}

/// A TLS client with the certificate in these files. It sends a request and requires an answer.
const HELLO: &str = "import socket, ssl, sys
host, port, words, authority, files = sys.argv[1:]
context = ssl.create_default_context(cafile=authority)
context.check_hostname = False
context.load_cert_chain(files + '.pem', files + '.key')
stream = context.wrap_socket(socket.create_connection((host, int(port)), 5))
stream.sendall(words.encode().decode('unicode_escape').encode())
assert stream.recv(1)";

/// The ports of ZooKeeper, Patroni and the agent, each with a request that the service answers.
const DOORS: [(u16, &str); 3] = [
    (2281, "srvr"),
    (8008, "GET / HTTP/1.0\\r\\n\\r\\n"),
    (29810, "GET /v1/facts HTTP/1.0\\r\\n\\r\\n"),
];

/// Whether a service of another node accepts this node with the certificate in these files.
fn lets_in(node: &Container<'_>, (host, door): (IpAddr, (u16, &str)), files: &str) -> Result<()> {
    let (port, words) = door;
    node.shell(&format!("python3 -c \"{HELLO}\" {host} {port} '{words}' {AUTHORITY} {files}"))
        .map(drop)
        .with_context(|| format!("{} to {host}, port {port}, with {files}", node.name()))
}

/// Checks that every service of every coordinator accepts this node.
fn admitted(lab: &Lab, node: &Container<'_>, files: &str) -> Result<()> {
    for other in nodes(lab)? {
        for door in DOORS {
            let to = (address(&other)?, door);
            node.until("it is let in", PATIENCE, || lets_in(node, to, files))?;
        }
    }
    logs_in_by(lab, node, &password_of_replicas(node)?, files)
}

/// Checks that all these services refuse the node's old certificate.
fn refused(lab: &Lab, node: &Container<'_>) -> Result<()> {
    for other in nodes(lab)? {
        for door in DOORS {
            let to = (address(&other)?, door);
            ensure!(lets_in(node, to, OLD).is_err(), "{to:?} still lets it in");
        }
    }
    let login = logs_in_by(lab, node, &password_of_replicas(node)?, OLD);
    ensure!(login.is_err(), "Postgres still lets it in");
    Ok(())
}
