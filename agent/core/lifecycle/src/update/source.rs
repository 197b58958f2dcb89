//! The cluster as its own source of releases (`update.source: cluster`).
//!
//! An operator sends a part of a folder of releases to each coordinator: the signed metadata, the manifests, and the images of
//! one release. A coordinator stores each file by its digest, and serves a [`Listing`] once it has all of its files. Nodes
//! verify the signatures as for any other source.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use trilith_types::names::Sha256;

/// The API path to which an operator posts a [`Listing`]. The answer is [`Missing`]. Below it, `/DIGEST/OFFSET` takes a piece
/// of a file from an operator, and `/FOLDER/NAME` serves a file to nodes and operators.
pub const PATH: &str = "/v1/source";
/// The largest piece of an upload, in bytes.
pub const PIECE: u64 = 1 << 20;
/// The header with [`Listing::sent`], in each answer to a request for a file.
pub const SENT: &str = "trilith-listing";
/// The file that names the newest metadata.
pub const TIMESTAMP: &str = "metadata/timestamp.json";
/// The file that identifies the signing keys.
pub const FIRST_ROOT: &str = "metadata/1.root.json";

/// The free space in `/var` that an upload leaves to the databases of a coordinator, in bytes.
const RESERVE: u64 = 1 << 30;

/// The files that a coordinator serves.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listing {
    /// The version of [`TIMESTAMP`].
    pub version: u64,
    /// The time of the upload, in seconds since 1970-01-01 UTC. Versions cannot order uploads, because they begin again with
    /// new keys.
    pub sent: u64,
    /// The files, by their paths in a folder of releases.
    pub files: BTreeMap<String, File>,
}

/// The content of a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct File {
    /// Its digest.
    pub sha256: Sha256,
    /// Its size in bytes.
    pub size: u64,
}

/// The files that a coordinator lacks, with the number of bytes that it has of each.
pub type Missing = BTreeMap<Sha256, u64>;

/// The state of a coordinator's store.
#[derive(Debug, Clone, Default)]
pub struct Stored {
    /// The listing that it serves.
    pub listing: Listing,
    /// The verified files.
    pub complete: BTreeSet<Sha256>,
    /// The sizes of the unfinished files.
    pub partial: Missing,
    /// The free space, in bytes.
    pub free: u64,
}

/// The changes of a store for a new listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// The files to remove. If nothing is missing, the new listing must be served before.
    pub remove: BTreeSet<Sha256>,
    /// The files to ask for.
    pub missing: Missing,
}

/// Why a coordinator refuses a listing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// Nodes would refuse its metadata.
    #[error(
        "the cluster has version {0} of the metadata, and this folder only version {1}: name the folder of the last upgrade with --releases, or \
         move this one away and run `trilith upgrade --build`"
    )]
    Older(u64, u64),
    /// So many MiB are lacking.
    #[error(
        "the release needs {0} MiB more in /var: make room there (see docs/reference/storage.md)"
    )]
    Full(u64),
}

impl Listing {
    fn digests(&self) -> BTreeSet<&Sha256> {
        self.files.values().map(|it| &it.sha256).collect()
    }
}

impl Stored {
    /// The files that are neither served nor in a new listing, such as those of an upload that was given up.
    pub fn unused(&self, new: &Listing) -> BTreeSet<Sha256> {
        let needed = &new.digests() | &self.listing.digests();
        let all = self.complete.iter().chain(self.partial.keys());
        all.filter(|it| !needed.contains(it)).cloned().collect()
    }

    /// Plans the next step towards a new listing. The present one stays whole until the new one is.
    ///
    /// # Errors
    /// The listing is older than the present one, or does not fit.
    pub fn plan(&self, new: &Listing) -> Result<Plan, Refusal> {
        let has_same_keys = new.files.get(FIRST_ROOT) == self.listing.files.get(FIRST_ROOT);
        if has_same_keys && new.version < self.listing.version {
            return Err(Refusal::Older(self.listing.version, new.version));
        }
        let lacking = new.files.values().filter(|it| !self.complete.contains(&it.sha256));
        let sizes: BTreeMap<_, _> = lacking.map(|it| (&it.sha256, it.size)).collect();
        // A partial file of the full size was not verified, and is sent again.
        let begun = |digest, size| self.partial.get(digest).copied().filter(|it| *it < size);
        let missing: Missing = sizes
            .iter()
            .map(|(it, size)| ((*it).clone(), begun(*it, *size).unwrap_or(0)))
            .collect();
        if missing.is_empty() {
            let after = Self { listing: Listing::default(), ..self.clone() };
            return Ok(Plan { remove: after.unused(new), missing });
        }
        let needed = sizes.values().fold(RESERVE, |sum, size| sum.saturating_add(*size));
        match (needed - missing.values().sum::<u64>().min(needed)).saturating_sub(self.free) {
            0 => Ok(Plan { remove: self.unused(new), missing }),
            lack => Err(Refusal::Full(lack.div_ceil(1 << 20))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(letter: char) -> Sha256 {
        letter.to_string().repeat(64).try_into().unwrap()
    }

    /// A listing of files with 10 MiB. The first one is the root.
    fn listing(version: u64, files: &str) -> Listing {
        let name =
            |number| if number == 0 { FIRST_ROOT.into() } else { format!("targets/{number}") };
        let file = |(number, it)| (name(number), File { sha256: digest(it), size: 10 << 20 });
        Listing { version, sent: 0, files: files.chars().enumerate().map(file).collect() }
    }

    fn stored(complete: &str) -> Stored {
        let complete = complete.chars().map(digest).collect();
        Stored { listing: listing(5, "ab"), complete, partial: Missing::new(), free: 2 * RESERVE }
    }

    #[test]
    fn the_old_files_stay_until_the_new_listing_is_complete() {
        let new = listing(6, "acd");
        let partial = [(digest('c'), 7), (digest('d'), 10 << 20), (digest('f'), 1)].into();
        let Plan { remove, missing } = Stored { partial, ..stored("abe") }.plan(&new).unwrap();
        assert_eq!(remove, ['e', 'f'].map(digest).into());
        assert_eq!(missing, [(digest('c'), 7), (digest('d'), 0)].into());
        let done = Plan { remove: [digest('b')].into(), missing: Missing::new() };
        assert_eq!(stored("abcd").plan(&new), Ok(done));
    }

    #[test]
    fn older_metadata_are_refused_unless_the_keys_are_new() {
        assert_eq!(stored("ab").plan(&listing(4, "ab")), Err(Refusal::Older(5, 4)));
        assert!(stored("ab").plan(&listing(5, "ab")).is_ok());
        assert!(stored("ab").plan(&listing(1, "cb")).is_ok());
    }

    #[test]
    fn an_upload_leaves_room_for_the_databases() {
        let tight = Stored { free: RESERVE + (15 << 20), ..stored("ab") };
        assert!(tight.plan(&listing(6, "ac")).is_ok());
        assert_eq!(tight.plan(&listing(6, "acd")), Err(Refusal::Full(5)));
        assert!(Stored { free: 0, ..tight }.plan(&listing(6, "a")).is_ok());
    }
}
