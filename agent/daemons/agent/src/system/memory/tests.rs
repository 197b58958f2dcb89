//! Tests storing a bundle, with a fake systemd-creds that adds a header before the text.

use std::assert_matches;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixListener;

use super::*;

/// The size of the header in bytes: the credential's own, and the first part of the TPM's.
const HEAD: usize = 56;

/// A credential of a host with a TPM, bound to these registers (PCRs).
fn encrypted(registers: u64, text: &str) -> String {
    let kind = 0x93a8_9409_4874_4490_90ca_f2fc_93ca_b553_u128;
    let sizes = [32_u32, 1, 12, 16].map(u32::to_le_bytes).concat();
    let head = [&kind.to_be_bytes()[..], &sizes, &[7; 12], &[0; 4], &registers.to_le_bytes()];
    BASE64_STANDARD.encode([&head.concat(), text.as_bytes()].concat())
}

fn answer(request: &Value, spoils: bool) -> Value {
    let parameters = &request["parameters"];
    let given = |name: &str| BASE64_STANDARD.decode(parameters[name].as_str().unwrap()).unwrap();
    if request["method"] == "io.systemd.Credentials.Encrypt" {
        let text = String::from_utf8(given("data")).unwrap();
        return json!({ "parameters": { "blob": encrypted(0, if spoils { "" } else { &text }) } });
    }
    let blob = given("blob");
    if blob[48] != 0 {
        return json!({ "error": "io.systemd.System", "parameters": { "errno": 1 } });
    }
    json!({ "parameters": { "data": BASE64_STANDARD.encode(&blob[HEAD..]) } })
}

/// Creates a state folder. With `spoils`, encrypted texts cannot be decrypted.
fn memory(spoils: bool) -> (TempDir, Memory) {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("credentials");
    let listener = UnixListener::bind(&socket).unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut stream, mut request) = (BufReader::new(stream), Vec::new());
            stream.read_until(0, &mut request).await.unwrap();
            let request = serde_json::from_slice(&request[..request.len() - 1]).unwrap();
            let mut said = serde_json::to_vec(&answer(&request, spoils)).unwrap();
            said.push(0);
            stream.write_all(&said).await.unwrap();
        }
    });
    let memory = Memory::new(folder.path()).unwrap();
    (folder, Memory { credentials: Credentials::at(&socket), ..memory })
}

#[tokio::test]
async fn a_stored_bundle_can_be_decrypted() {
    let (_folder, memory) = memory(false);
    assert_eq!(memory.kept(), Kept::No);
    assert_eq!(memory.bundle().await.unwrap(), None);
    memory.keep("node: 1\n").await.unwrap();
    assert_eq!(memory.kept(), Kept::Lasting);
    assert_eq!(memory.bundle().await.unwrap().as_deref(), Some("node: 1\n"));
}

/// An earlier release bound the bundle to PCR 7.
#[tokio::test]
async fn a_bundle_that_is_bound_to_the_firmware_is_detected_and_replaced() {
    let (_folder, memory) = memory(false);
    std::fs::write(memory.bundle_path(), encrypted(1 << 7, "node: 1\n")).unwrap();
    assert_eq!(memory.kept(), Kept::Bound);
    let error = memory.bundle().await.unwrap_err();
    assert_matches!(error, MemoryError::Bound(_));
    memory.keep("node: 1\n").await.unwrap();
    assert_eq!(memory.kept(), Kept::Lasting);
}

#[tokio::test]
async fn the_old_bundle_stays_if_the_new_one_cannot_be_decrypted() {
    let (_folder, memory) = memory(true);
    let before = encrypted(1 << 7, "node: 1\n");
    std::fs::write(memory.bundle_path(), &before).unwrap();
    let error = memory.keep("node: 1\n").await.unwrap_err();
    assert_matches!(error, MemoryError::Spoiled);
    assert_eq!(std::fs::read_to_string(memory.bundle_path()).unwrap(), before);
}

#[test]
fn a_tried_edition_is_forgotten_after_a_reboot() {
    let folder = tempfile::tempdir().unwrap();
    let memory = Memory::new(folder.path()).unwrap();
    assert_eq!(memory.tried().unwrap(), Edition::default());
    let edition = Edition::parse("7").unwrap();
    memory.tries(edition).unwrap();
    assert_eq!(memory.tried().unwrap(), edition);
    std::fs::write(&memory.tried, "a-former-boot 7\n").unwrap();
    assert_eq!(memory.tried().unwrap(), Edition::default());
}
