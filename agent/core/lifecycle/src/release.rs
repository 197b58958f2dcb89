//! The manifest of a release: its version, the releases that may be upgraded to it, its data formats, and the downloads
//! for each of its parts. `trilith release` publishes it as a target of the release's signed metadata.
//!
//! Nodes also read the manifests of older and newer releases. So fields may be added, and a reader ignores unknown
//! ones. A change that older nodes must not ignore needs a new `min_from` or data format. If an older node misreads a
//! new kind of delta, the result fails the hash check of the part, and the node uses another download.

mod data; // the data of a running release, and which releases may replace it
pub mod description; // the package list and the SBOM in each root
mod formats; // formats of the data in /var, and which releases read them
pub mod frames; // zstd frames that a release and its nodes produce alike
#[cfg(test)]
mod tests;
mod ways; // the downloads for a part, the smallest first

pub use data::Data;
pub use formats::{Format, NoPackage, Range, STATE, formats};
pub use ways::{Way, cheapest};

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trilith_types::architecture::Architecture;
use trilith_types::names::{RootHash, Sha256};
use trilith_types::version::Version;
use trilith_types::yaml;

/// Maximum size of the new data that a piece of a delta produces, in bytes, unless it is a frame. A node holds that
/// much of the new part in memory.
pub const PIECE: u64 = 32 << 20;
/// Maximum size of the old data that a piece refers to, in bytes. A node holds that much of the old part in memory.
pub const REFERENCE: u64 = 96 << 20;
/// Window of a piece (zstd, RFC 8878 3.1.1.1.2), as a power of two: it spans the old and the new data.
pub const WINDOW: u32 = 27;

/// The manifest of a release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Version of the release.
    pub version: Version,
    /// The processors that it runs on.
    #[serde(default)]
    pub architecture: Architecture,
    /// The oldest version that may be upgraded to this one.
    pub min_from: Version,
    /// Formats of its data in `/var`, by component.
    pub formats: BTreeMap<String, Format>,
    /// Root hash of the release.
    pub root_hash: RootHash,
    /// The UKI that the boot loader starts. It contains the root hash.
    pub uki: Part,
    /// The root file system.
    pub root: Part,
    /// The hash tree of the root file system.
    pub verity: Part,
    /// The boot loader, signed if the release is.
    pub loader: Download,
    /// The disk image for boot media, compressed with zstd.
    pub disk: Download,
    /// The signature of the root hash (PKCS #7, DER), if the release is signed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub root_signature: Option<Download>,
    /// The package list: lines of name, version, architecture.
    pub packages: Download,
    /// The software bill of materials, for vulnerability scanners (SPDX 2.3, JSON).
    pub sbom: Download,
}

/// A file for a slot or the ESP, and its downloads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// Size, in bytes.
    pub size: u64,
    /// SHA-256 of the file.
    pub sha256: Sha256,
    /// The whole file, compressed with zstd.
    pub whole: Download,
    /// The file as a bita archive, whose chunks other versions share.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chunks: Option<Chunks>,
    /// Deltas from older releases.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deltas: Vec<Delta>,
}

/// A target of the release's signed metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Download {
    /// Name of the target.
    pub target: String,
    /// Size, in bytes.
    pub size: u64,
}

/// A bita archive of chunks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chunks {
    /// The whole archive.
    pub archive: Download,
    /// Download sizes for nodes that have an older release.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub seeds: Vec<Seed>,
}

/// An older release as a source of chunks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// The older release.
    pub base: Base,
    /// Size of the chunks that the older release lacks, in bytes.
    pub fetch: u64,
}

/// An older release. The root hash identifies it, since two builds may have the same version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Base {
    /// Version.
    pub version: Version,
    /// The hash of its root.
    pub root_hash: RootHash,
}

/// The difference between a part and the same part of an older release.
///
/// The pieces are stored in order in the target, and produce the part in that order. Each piece is independent of the
/// others, so that a node needs little memory, can check a piece before use, and downloads nothing twice after an
/// interruption.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delta {
    /// The older release.
    pub base: Base,
    /// The file with the pieces.
    pub download: Download,
    /// The pieces.
    pub pieces: Vec<Piece>,
}

/// One zstd frame, whose prefix is a range of the old part (`zstd --patch-from`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Piece {
    /// Size of the data that the piece produces, in bytes, at most [`PIECE`].
    pub makes: u64,
    /// Offset of the prefix in the old part, in bytes.
    pub from: u64,
    /// Size of the prefix in bytes, at most [`REFERENCE`].
    pub reads: u64,
    /// The size of the frame, in bytes.
    pub size: u64,
    /// SHA-256 of the frame.
    pub sha256: Sha256,
    /// Set if both ranges are zstd frames themselves: the piece then produces the new contents from the old contents.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inside: Option<Inside>,
    /// For the kernel in a UKI: the offset of the same data in the new root, in bytes. Older releases download the piece.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_root: Option<u64>,
}

/// Sizes of the contents of two zstd frames, at most [`PIECE`] and [`REFERENCE`] together.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inside {
    /// Size of the contents of the old frame, in bytes.
    pub reads: u64,
    /// Size of the contents of the new frame, in bytes.
    pub makes: u64,
}

/// Why one release may not replace another.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The release runs already.
    #[error("{0} runs already")]
    Same(Version),
    /// The release is older than the running one.
    #[error("{next} is older than the running release {running}: this is no upgrade")]
    Older {
        /// The running release.
        running: Version,
        /// The requested release.
        next: Version,
    },
    /// A release in between must be installed first.
    #[error(
        "{next} takes upgrades from {min_from} or newer, but {running} runs: upgrade to a release between them first"
    )]
    TooFar {
        /// The running release.
        running: Version,
        /// The requested release.
        next: Version,
        /// The oldest release that may be upgraded to it.
        min_from: Version,
    },
    /// The release cannot read the data of the other one.
    #[error(
        "{component}: {reader} reads the formats {} to {}, but {writer} writes format {written}",
        reads.from, reads.to
    )]
    Unreadable {
        /// The component.
        component: String,
        /// The release that would have to read the data.
        reader: Version,
        /// The formats that it reads.
        reads: Range,
        /// The release that wrote the data.
        writer: Version,
        /// The format that it writes.
        written: Version,
    },
    /// The release does not include the component.
    #[error("{component}: {reader} does not include it, but {writer} leaves data of it")]
    Unknown {
        /// The component.
        component: String,
        /// The release that would have to read the data.
        reader: Version,
        /// The release that wrote the data.
        writer: Version,
    },
}

impl Manifest {
    /// Parses a manifest.
    ///
    /// # Errors
    /// The text is not a manifest.
    pub fn parse(text: &str) -> Result<Self, yaml::Error> {
        yaml::from_str(text)
    }

    /// Name of the metadata target with the manifest of a version.
    pub fn target(version: &Version) -> String {
        format!("{}.yaml", version.label())
    }

    /// This release as the base of deltas.
    pub fn base(&self) -> Base {
        Base { version: self.version.clone(), root_hash: self.root_hash.clone() }
    }

    /// The data that this release leaves on a node.
    pub fn data(&self) -> Data {
        Data { version: self.version.clone(), formats: self.formats.clone() }
    }
}
