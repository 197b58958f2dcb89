//! The protocol between a netboot server and the nodes that boot from it: plain HTTP, which carries no secrets and
//! needs no trust. A node checks the root image against the root hash that it was started with. Its bundle is encrypted
//! to a key that the node has just created, and signed by the cluster.

use serde::{Deserialize, Serialize};
use trilith_types::architecture::Architecture;
use trilith_types::names::{MacAddr, sha256_hex};

pub mod lease; // when a DHCP lease is renewed, and when it ends
pub mod verity; // check of a root image against its root hash

/// DHCP vendor class (option 60) of a node in its initrd. The netboot server's DHCP answers it with the server's URL.
pub const VENDOR_CLASS: &str = "trilith";

/// DHCP client architecture (option 93) that the node sends as well. As a proxy, dnsmasq answers only clients that send one.
pub const ARCHITECTURE: u16 = Architecture::NATIVE.http_boot();

/// Default TCP port of the server.
pub const PORT: u16 = 29812;

/// Option on the kernel's command line with the URL of a netboot server; there may be several. iPXE passes it, so a
/// machine that has it was booted from the network, whatever its firmware reports.
pub const SERVER: &str = "trilith.netboot=";

/// Paths below the server's URL.
pub mod path {
    /// The manifest ([`super::Manifest`], JSON).
    pub const MANIFEST: &str = "manifest.json";
    /// The UKI.
    pub const UKI: &str = "uki.efi";
    /// The disk image of the release, compressed with zstd.
    pub const DISK: &str = "disk.zst";
    /// The script for iPXE.
    pub const SCRIPT: &str = "boot.ipxe";
    /// Endpoint at which a node requests its bundle ([`super::Asking`], JSON).
    pub const BUNDLE: &str = "bundle";
    /// Endpoint at which a node confirms its bundle ([`super::Report`], JSON).
    pub const REPORT: &str = "report";
}

/// The release on a netboot server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The release, as `trilith_VERSION`.
    pub release: String,
    /// Root hash of the release, in hex.
    pub root_hash: String,
    /// Size of the disk image, in bytes.
    pub disk: u64,
    /// Size of the compressed disk image, in bytes.
    pub compressed: u64,
}

/// The request of a node for its bundle.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Asking {
    /// The age recipient (public key, `age1…`) to encrypt the bundle to.
    pub key: String,
    /// Permanent MAC addresses of the node's NICs.
    pub macs: Vec<MacAddr>,
    /// Serial number of the machine (SMBIOS type 1).
    pub serial: Option<String>,
    /// UUID of the machine (SMBIOS type 1).
    pub uuid: Option<String>,
}

/// Why the server hands out no bundle, or not yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    /// The reason, for the operator at the node's console.
    pub reason: String,
}

/// The confirmation of a node that it has its bundle.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The key of the node's request.
    pub key: String,
    /// [`proof`] of the bundle.
    pub proof: String,
}

/// Fingerprint of a key, which the operator compares at the node's console and at the server: the first 80 bits of the
/// key's SHA-256. To find another key with the same fingerprint takes 2^80 tries on average.
pub fn fingerprint(key: &str) -> String {
    let hex = sha256_hex(key.as_bytes());
    [&hex[..4], &hex[4..8], &hex[8..12], &hex[12..16], &hex[16..20]].join("-")
}

/// Proof that a node could decrypt its bundle: the bundle's SHA-256. It reveals nothing, because the bundle holds long
/// random secrets.
pub fn proof(bundle: &str) -> String {
    sha256_hex(bundle.as_bytes())
}

/// Splits the URL of a server into its socket address and its folder, which ends with `/`. The URL must be plain HTTP
/// with a numeric address, because there is no DNS in the initrd.
pub fn split_url(url: &str) -> Option<(std::net::SocketAddr, String)> {
    let rest = url.trim().strip_prefix("http://")?;
    let (host, folder) = rest.split_once('/').unwrap_or((rest, ""));
    let address = host.parse().ok().or_else(|| {
        let host = host.trim_start_matches('[').trim_end_matches(']');
        Some(std::net::SocketAddr::new(host.parse().ok()?, 80))
    })?;
    let folder = folder.trim_end_matches('/');
    let folder = if folder.is_empty() { "/".to_owned() } else { format!("/{folder}/") };
    let plain = |c: char| c.is_ascii_alphanumeric() || "/-._~%".contains(c);
    folder.chars().all(plain).then_some((address, folder))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fingerprint_is_short_and_follows_from_the_key() {
        let print = fingerprint("age1example");
        assert_eq!(print.len(), 24);
        assert_eq!(print, fingerprint("age1example"));
        assert_ne!(print, fingerprint("age1exampld"));
        assert!(print.split('-').all(|group| group.len() == 4), "{print}");
    }

    #[test]
    fn urls() {
        let url = |text| split_url(text).map(|(address, folder)| format!("{address}{folder}"));
        for (text, expected) in [
            ("http://10.0.0.1:29812/", "10.0.0.1:29812/"),
            ("http://10.0.0.1", "10.0.0.1:80/"),
            ("http://10.0.0.1/a/b", "10.0.0.1:80/a/b/"),
            ("http://[fd00::1]:81/x/", "[fd00::1]:81/x/"),
            ("http://[fd00::1]/", "[fd00::1]:80/"),
            (" http://10.0.0.1/\n", "10.0.0.1:80/"),
        ] {
            assert_eq!(url(text).as_deref(), Some(expected), "{text}");
        }
        for bad in ["", "10.0.0.1", "https://10.0.0.1/", "http://server/", "http://10.0.0.1/a b"] {
            assert_eq!(url(bad), None, "{bad}");
        }
    }
}
