//! Compares new signatures with those of independent programs. RSA gives the same signature each time, so a digest of
//! their output is enough. The two keys were generated for these tests.

use aws_lc_rs::digest::{SHA256, digest};
use trilith_lifecycle::efi::signatures::Database;
use trilith_types::names::hex;

use super::{judged, program};
use crate::{Signer, Variable, certificate_list, sign_program, sign_root_hash};

const FIRST: &str = include_str!("first.pem");
const SECOND: &str = include_str!("second.pem");
const OWNER: &str = "77fa9abd-0359-4d32-bd60-28f4e78f784b";

/// Splits a file into key and certificate.
fn parts(file: &str) -> (&str, &str) {
    file.split_at(file.find("-----BEGIN CERTIFICATE").unwrap())
}

fn signer(file: &str) -> Signer {
    let (key, certificate) = parts(file);
    Signer::new(key, certificate).unwrap()
}

fn list(file: &str) -> Vec<u8> {
    certificate_list(OWNER, parts(file).1).unwrap()
}

fn sha256(bytes: &[u8]) -> String {
    hex(digest(&SHA256, bytes).as_ref())
}

fn judged_with(file: &str, bytes: &[u8]) -> Result<(), String> {
    judged(bytes, &Database::read(&list(file)).unwrap(), &Database::default())
}

/// `sbverify` 0.9.4 accepts these bytes with each of the two certificates.
#[test]
fn a_signed_program_has_the_expected_padding_table_and_checksum() {
    let bytes = sign_program(program(), &[signer(FIRST), signer(SECOND)]).unwrap();
    assert_eq!(sha256(&bytes), "6166f8acc783b760c2a6b0e50b69d6ffbf04f591663f74ea2aef097251761db7");
}

#[test]
fn firmware_starts_only_the_unchanged_program_of_its_key() {
    let mut bytes = sign_program(program(), &[signer(FIRST)]).unwrap();
    judged_with(FIRST, &bytes).unwrap();
    assert!(judged_with(SECOND, &bytes).unwrap_err().contains("not in the firmware's db"));
    bytes[0x205] ^= 1;
    assert!(judged_with(FIRST, &bytes).unwrap_err().contains("belongs to another program"));
}

#[test]
fn a_signed_program_keeps_its_signatures() {
    let once = sign_program(program(), &[signer(FIRST)]).unwrap();
    let together = sign_program(program(), &[signer(FIRST), signer(SECOND)]).unwrap();
    assert!(sign_program(once, &[signer(SECOND)]).unwrap() == together);
}

#[test]
fn signing_refuses_wrong_programs_and_keys() {
    let refusal =
        |bytes: Vec<u8>, signers: &[Signer]| sign_program(bytes, signers).unwrap_err().to_string();
    assert_eq!(refusal(b"some text".to_vec(), &[signer(FIRST)]), "it is not a PE file");
    assert_eq!(refusal(program(), &[]), "there is no key to sign with");

    let mut longer = sign_program(program(), &[signer(FIRST)]).unwrap();
    longer.extend(b"appended");
    assert_eq!(refusal(longer, &[signer(SECOND)]), "its signatures are not at its end");

    let mixed = Signer::new(parts(FIRST).0, parts(SECOND).1).unwrap();
    assert!(refusal(program(), &[mixed]).contains("does not belong to the certificate"));
}

/// The reference is `openssl smime -sign -binary -nocerts -noattr -outform DER`.
#[test]
fn the_signature_of_a_root_hash_equals_that_of_openssl() {
    let bytes = sign_root_hash(&"0123456789abcdef".repeat(4), &signer(FIRST)).unwrap();
    assert_eq!(sha256(&bytes), "db122ca099a751b9f85884642588f6105ea09997668af7735025bee8c261bc21");
}

/// The references are `cert-to-efi-sig-list -g OWNER` and `sign-efi-sig-list -t '2026-03-04 05:06:07'`.
#[test]
fn signed_variables_equal_those_of_efitools() {
    let value = [list(FIRST), list(SECOND)].concat();
    let time = "2026-03-04T05:06:07.8Z".parse().unwrap();
    for (variable, expected) in [
        (Variable::Kek, "a66fc5fca462c979f7b46c82c59c7f50e4362133575a991ad06699207bdc1269"),
        (Variable::Db, "0ea1100e2755b03246c6dc04f9524b35ff40887383f116c33843dee6864f3541"),
    ] {
        let update = variable.sign(&value, time, &signer(FIRST)).unwrap();
        assert_eq!(sha256(&update), expected, "{variable:?}");
    }
}
