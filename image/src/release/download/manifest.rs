//! The manifest of a download: its signature, its date, and the sizes and digests of its files.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use ssh_key::{HashAlg, PublicKey, SshSig};
use trilith_types::architecture::Architecture;
use trilith_types::names::{RootHash, Sha256};
use trilith_types::utc;
use trilith_types::version::Version;

/// The name endings of the files that a manifest must list.
pub(super) const ENDINGS: [&str; 7] =
    ["raw", "raw.zst", "efi", "root", "verity", "packages.txt", "spdx.json"];

/// The only format that this program reads.
const FORMAT: u64 = 1;
/// The namespace of the signature (ssh-keygen(1), `-Y sign -n`).
const NAMESPACE: &str = "trilith-release";
/// The age at which a manifest is refused. Without a limit, a server could offer a vulnerable release forever.
const VALID_DAYS: u64 = 90;
/// The time by which the clock of this computer may be behind that of the publisher.
const CLOCK_TOLERANCE_SECONDS: u64 = 3600;

/// The description of a download. Unknown fields are skipped.
#[derive(Debug, Deserialize)]
pub(super) struct Manifest {
    pub(super) version: Version,
    /// The time of the publication (RFC 3339).
    date: String,
    pub(super) architecture: Architecture,
    pub(super) root_hash: RootHash,
    files: BTreeMap<String, Entry>,
}

/// A file in the manifest.
#[derive(Debug, Deserialize)]
pub(super) struct Entry {
    /// The size in bytes.
    pub(super) size: u64,
    pub(super) sha256: Sha256,
}

/// The field that manifests of all formats have.
#[derive(Deserialize)]
struct Header {
    format: u64,
}

/// Verifies the signature of a manifest.
pub(super) fn verify(text: &[u8], signature: &[u8], key: &PublicKey) -> Result<()> {
    let signature = SshSig::from_pem(signature).ok();
    let signature =
        signature.context("manifest.json.sig is no SSH signature: check the address")?;
    ensure!(
        signature.public_key() == key.key_data(),
        "it is signed by another key ({}) than the trusted one ({}): check the address, or name the publisher's key with --trust",
        signature.public_key().fingerprint(HashAlg::Sha256),
        key.fingerprint(HashAlg::Sha256)
    );
    ensure!(
        key.verify(NAMESPACE, text, &signature).is_ok(),
        "manifest.json does not match its signature: it was changed, or a release is being published; try again later"
    );
    Ok(())
}

impl Manifest {
    /// Parses a verified manifest, and checks its date. `now` is in seconds since 1970-01-01 UTC.
    pub(super) fn parse(text: &[u8], now: u64) -> Result<Self> {
        let Header { format } =
            serde_json::from_slice(text).context("cannot read manifest.json")?;
        ensure!(
            format == FORMAT,
            "its manifest has the format {format}, and this program reads {FORMAT}: get a newer `trilith`"
        );
        let manifest: Self = serde_json::from_slice(text).context("cannot read manifest.json")?;
        manifest.check_date(now)?;
        for ending in ENDINGS {
            manifest.entry(ending)?;
        }
        Ok(manifest)
    }

    fn check_date(&self, now: u64) -> Result<()> {
        let published =
            utc::parse(&self.date).context("its manifest has no date in UTC")?.as_secs();
        let (date, clock) = (utc::format(published), utc::format(now));
        ensure!(
            published <= now + CLOCK_TOLERANCE_SECONDS,
            "its date {date} is in the future: correct the clock of this computer, which shows {clock}"
        );
        ensure!(
            now <= published + VALID_DAYS * 24 * 3600,
            "it is from {date}, more than {VALID_DAYS} days ago, and lacks the fixes since then: use another address, or \
             build the image; if {clock} is not now, correct the clock of this computer"
        );
        Ok(())
    }

    /// Returns the name of the release's file with this ending.
    pub(super) fn name(&self, ending: &str) -> String {
        format!("{}.{ending}", self.version.label())
    }

    /// Returns the size and digest of the release's file with this ending.
    pub(super) fn entry(&self, ending: &str) -> Result<&Entry> {
        let name = self.name(ending);
        self.files.get(&name).with_context(|| format!("its manifest does not list {name}"))
    }
}

impl Entry {
    /// Compares the digest of the file, in hexadecimal digits.
    pub(super) fn check(&self, digest: &str) -> Result<()> {
        ensure!(
            digest == self.sha256.as_str(),
            "its SHA-256 is not the one in the signed manifest, so it was changed or damaged: try again, or use another address"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const PUBLISHED: u64 = 1_798_135_200;

    fn sample() -> Value {
        let entry = json!({"size": 1, "sha256": "a".repeat(64), "later": true});
        let files: BTreeMap<_, _> =
            ENDINGS.map(|it| (format!("trilith_2.{it}"), entry.clone())).into();
        json!({
            "format": 1, "version": "2", "date": utc::format(PUBLISHED), "architecture": "amd64",
            "root_hash": "b".repeat(64), "files": files, "later": [],
        })
    }

    fn parse(manifest: &Value, now: u64) -> Result<Manifest, String> {
        Manifest::parse(manifest.to_string().as_bytes(), now).map_err(|it| it.to_string())
    }

    #[test]
    fn a_manifest_is_valid_from_its_date_for_90_days() {
        let end = PUBLISHED + 90 * 86400;
        assert!(parse(&sample(), PUBLISHED - 3600).is_ok() && parse(&sample(), end).is_ok());
        assert!(parse(&sample(), PUBLISHED - 3601).unwrap_err().contains("in the future"));
        let outdated = parse(&sample(), end + 1).unwrap_err();
        assert!(outdated.contains("90 days ago") && outdated.contains("clock"), "{outdated}");
    }

    #[test]
    fn another_format_needs_a_newer_tool_whatever_its_fields_are() {
        let error = parse(&json!({"format": 2, "files": []}), PUBLISHED).unwrap_err();
        assert!(error.contains("get a newer `trilith`"), "{error}");
    }

    #[test]
    fn a_manifest_lists_every_part_of_a_build() {
        let mut manifest = sample();
        manifest["files"].as_object_mut().unwrap().remove("trilith_2.verity");
        assert_eq!(
            parse(&manifest, PUBLISHED).unwrap_err(),
            "its manifest does not list trilith_2.verity"
        );
    }
}
