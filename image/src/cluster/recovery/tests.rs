//! Tests of the seal. `tests/recovery.rs` of this crate tests the commands.

use std::fmt::Write as _;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::Arc;

use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use trilith_config::cluster_file;
use trilith_repository::{Folder, Store as _};

use super::source::{from_nodes, from_target};
use super::*;
use crate::cluster::{make, now};
use crate::release::block_on;

const HOMELAB: &str = include_str!("../../../../tests/clusters/valid/homelab.yaml");

fn cluster() -> (ClusterSecrets, Code) {
    let config = cluster_file::load(HOMELAB).unwrap();
    let mut secrets = make::cluster(&config, Vec::new(), now()).unwrap();
    let code = create(&mut secrets).unwrap();
    (secrets, code)
}

fn sealed(text: &str, secrets: &ClusterSecrets, edition: &str) -> Kit {
    kit(text, secrets, Edition::parse(edition).unwrap()).unwrap().unwrap()
}

#[test]
fn only_the_code_opens_a_kit_and_nobody_else_can_make_one() {
    let ((secrets, code), (others, other_code)) = (cluster(), cluster());
    let kit = sealed(HOMELAB, &secrets, "7");
    let content = open(&code, kit.text().as_bytes()).unwrap();
    assert!(content.cluster == HOMELAB && content.secrets == secrets);
    assert!(open(&other_code, kit.text().as_bytes()).is_err());

    let mut damaged = BASE64_STANDARD.decode(&kit.sealed).unwrap();
    damaged[500] ^= 1;
    // The public key is not enough for a kit.
    let recipient = Recovery::new(&code).unwrap().recipient;
    let stranger = Recovery { recipient, ..Recovery::new(&other_code).unwrap() };
    let forged = stranger.seal(&Content { secrets: others, ..content }).unwrap();
    for sealed in [BASE64_STANDARD.encode(damaged), forged, String::new(), "?".into()] {
        let text = Kit { sealed, ..kit.clone() }.text();
        let error = open(&code, text.as_bytes()).err().unwrap().to_string();
        assert!(error.starts_with("the code does not open this kit"), "{error}");
    }
}

#[test]
fn the_label_follows_every_change_but_that_of_the_edition() {
    let (mut secrets, code) = cluster();
    let first = label(HOMELAB, &secrets).unwrap();
    crate::cluster::past::next_edition(&mut secrets, 1);
    assert_eq!(label(HOMELAB, &secrets).unwrap(), first);
    assert_ne!(label(&format!("{HOMELAB}# note\n"), &secrets).unwrap(), first);
    secrets.bgp = make::password().unwrap();
    assert_ne!(label(HOMELAB, &secrets).unwrap(), first);
    assert!(confirm(&mut secrets, &cluster().1).is_err());
    confirm(&mut secrets, &code).unwrap();
    assert!(label(HOMELAB, &secrets).unwrap().unwrap().confirmed && !first.unwrap().confirmed);
}

#[test]
fn a_target_cannot_pass_an_old_or_foreign_kit_off_as_the_newest() {
    let ((secrets, code), folder) = (cluster(), tempfile::tempdir().unwrap());
    let store = Folder(folder.path().to_owned());
    assert!(from_target(&store, &code).is_err());
    let renamed = Kit { edition: Edition::parse("8").unwrap(), ..sealed("old", &secrets, "1") };
    for kit in [sealed("new", &secrets, "2"), renamed, sealed("foreign", &cluster().0, "9")] {
        store.put(&format!("recovery/{}", kit.edition), kit.text().into()).unwrap();
    }
    assert_eq!(from_target(&store, &code).unwrap().cluster, "new");
}

#[test]
fn the_kit_of_a_large_cluster_fits_into_a_bundle() {
    let (mut secrets, code) = cluster();
    let mut config = cluster_file::load(HOMELAB).unwrap();
    let (model, mut text) = (config.nodes.values().next().unwrap().clone(), String::new());
    for number in 4..=400_u16 {
        let id = number.try_into().unwrap();
        config.nodes.insert(id, cluster_file::Node { id, ..model.clone() });
        writeln!(text, "- {{id: {number}, name: hv{number}}}").unwrap();
    }
    make::complete(&mut secrets, &config, now()).unwrap();
    let kit = sealed(&text, &secrets, "1");
    assert!(kit.sealed.len() < LARGE, "{} bytes", kit.sealed.len());
    let mut rebuilt = open(&code, kit.text().as_bytes()).unwrap().secrets;
    assert!(rebuilt.nodes.is_empty() && rebuilt.authority == secrets.authority);
    make::complete(&mut rebuilt, &config, now()).unwrap();
    assert!(rebuilt.named.keys().eq(secrets.named.keys()) && rebuilt.nodes.len() == 400);
}

/// Starts a server that gives one answer over TLS, and returns its address.
fn node(head: &str, body: &str) -> String {
    let answer = format!("HTTP/1.1 {head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    let own = rcgen::generate_simple_self_signed(["hv1".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let tls =
        ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into());
    let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let tls = tls.with_single_cert(vec![own.cert.der().clone()], key).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        let connection = ServerConnection::new(Arc::new(tls)).unwrap();
        let mut stream = StreamOwned::new(connection, listener.accept().unwrap().0);
        BufReader::new(&mut stream).lines().find(|line| line.as_ref().unwrap().is_empty());
        stream.write_all(answer.as_bytes()).and_then(|()| stream.flush()).unwrap();
    });
    address
}

#[test]
fn a_node_hands_out_its_kit_or_refers_to_another_one() {
    let (secrets, code) = cluster();
    // This cluster file names no further nodes to ask.
    let holder = node("200 OK", &sealed("text", &secrets, "1").text());
    let other = node(&format!("307 Temporary Redirect\r\nlocation: https://{holder}/"), "");
    assert_eq!(block_on(from_nodes(&other, &code)).unwrap().secrets, secrets);
    let refusal = |node: String| block_on(from_nodes(&node, &code)).err().unwrap().to_string();
    assert!(refusal(node("404 Not Found", "")).contains("it has no recovery kit"));
    let foreign = node("200 OK", &sealed("text", &cluster().0, "1").text());
    assert!(refusal(foreign).contains("the code does not open this kit"));
}
