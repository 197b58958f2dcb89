//! The files of releases that an operator has sent to this node, each under its digest.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use aws_lc_rs::digest::{Context, SHA256};
use nix::sys::statvfs::statvfs;
use serde::Serialize;
use serde::de::DeserializeOwned;
use trilith_lifecycle::update::fixes::Fixes;
use trilith_lifecycle::update::source::{Listing, Missing, Plan, Refusal, Stored};
use trilith_types::names::{Sha256, hex};

/// The listing that is served.
const LISTING: &str = "listing.json";
/// The result of the last check for fixes.
const FIXES: &str = "fixes.json";
/// The extension of a file that is not complete.
const PARTIAL: &str = "part";

/// A failed change or question.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StoreError {
    #[error("cannot use {}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(
        "this piece is not expected, because another upload has begun or the agent has restarted: repeat the command"
    )]
    Unexpected,
    #[error("the file {0} differs from its digest: it is damaged in the folder of releases")]
    Damaged(Sha256),
}

/// The folder with the files. All methods block.
#[derive(Debug, Clone)]
pub(crate) struct Store {
    folder: PathBuf,
    /// The last offered listing, whose stored files are verified. The lock is held during each change.
    offered: Arc<Mutex<Listing>>,
}

fn at(path: &Path) -> impl Fn(io::Error) -> StoreError {
    move |source| StoreError::Io { path: path.to_owned(), source }
}

/// Turns the error of a missing file into `None`.
fn found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

impl Store {
    pub(crate) fn new(folder: &Path) -> Self {
        Self { folder: folder.to_owned(), offered: Arc::default() }
    }

    /// Returns the files of a listing that are missing. If there are none, it is served from now on.
    pub(crate) fn offer(&self, listing: &Listing) -> Result<Missing, StoreError> {
        let mut offered = self.offered.lock().unwrap_or_else(PoisonError::into_inner);
        if std::mem::take(&mut *offered) != *listing {
            self.remove_damaged(listing)?;
        }
        fs::create_dir_all(&self.folder).map_err(at(&self.folder))?;
        // First, because they may take the space that this listing needs.
        self.stored()?.unused(listing).iter().try_for_each(|it| self.remove(it))?;
        let Plan { remove, missing } = self.stored()?.plan(listing)?;
        if missing.is_empty() {
            self.write(LISTING, listing)?;
        }
        offered.clone_from(listing);
        remove.iter().try_for_each(|it| self.remove(it))?;
        Ok(missing)
    }

    /// Stores a piece of a file in the offered listing. With its last piece, the file is verified.
    pub(crate) fn receive(
        &self,
        digest: &Sha256,
        offset: u64,
        piece: &[u8],
    ) -> Result<(), StoreError> {
        let offered = self.offered.lock().unwrap_or_else(PoisonError::into_inner);
        let (path, end) = (self.path(digest), offset.saturating_add(piece.len() as u64));
        let partial = path.with_extension(PARTIAL);
        let has = found(fs::metadata(&partial)).map_err(at(&partial))?.map_or(0, |it| it.len());
        let wanted = offered.files.values().find(|it| it.sha256 == *digest);
        let size =
            wanted.filter(|it| offset <= has && end <= it.size).ok_or(StoreError::Unexpected)?.size;
        let write = || {
            let file =
                OpenOptions::new().create(true).write(true).truncate(false).open(&partial)?;
            file.write_all_at(piece, offset)?;
            file.set_len(end)?;
            // A burst of half a gigabyte would stall the databases on the same disk.
            file.sync_data()
        };
        write().map_err(at(&partial))?;
        if end < size {
            return Ok(());
        }
        if sha256(&partial).map_err(at(&partial))? != digest.as_str() {
            self.remove(digest)?;
            return Err(StoreError::Damaged(digest.clone()));
        }
        fs::rename(&partial, &path).map_err(at(&path))
    }

    /// Opens a file by its path in the listing, and returns it with its size. The first value is [`Listing::sent`].
    pub(crate) fn open(&self, path: &str) -> Result<(u64, Option<(File, u64)>), StoreError> {
        let Listing { sent, files, .. } = self.read(LISTING)?.unwrap_or_default();
        let Some(entry) = files.get(path) else { return Ok((sent, None)) };
        let path = self.path(&entry.sha256);
        Ok((sent, found(File::open(&path)).map_err(at(&path))?.map(|file| (file, entry.size))))
    }

    /// The result of the last check for Debian's fixes.
    pub(crate) fn fixes(&self) -> Result<Option<Fixes>, StoreError> {
        self.read(FIXES)
    }

    /// Replaces that result.
    pub(crate) fn note_fixes(&self, fixes: &Fixes) -> Result<(), StoreError> {
        let _alone = self.offered.lock();
        fs::create_dir_all(&self.folder).map_err(at(&self.folder))?;
        self.write(FIXES, fixes)
    }

    fn path(&self, digest: &Sha256) -> PathBuf {
        self.folder.join(digest.as_str())
    }

    fn stored(&self) -> Result<Stored, StoreError> {
        let listing = self.read(LISTING)?.unwrap_or_default();
        stored(&self.folder, listing).map_err(at(&self.folder))
    }

    /// Removes the files of a listing that the disk has damaged, so that they are sent again.
    fn remove_damaged(&self, listing: &Listing) -> Result<(), StoreError> {
        let is_damaged = |digest: &&Sha256| {
            !found(sha256(&self.path(digest)))
                .is_ok_and(|it| it.is_none_or(|it| it == digest.as_str()))
        };
        listing
            .files
            .values()
            .map(|it| &it.sha256)
            .filter(is_damaged)
            .try_for_each(|it| self.remove(it))
    }

    fn remove(&self, digest: &Sha256) -> Result<(), StoreError> {
        let path = self.path(digest);
        [path.with_extension(PARTIAL), path]
            .iter()
            .try_for_each(|path| found(fs::remove_file(path)).map(drop).map_err(at(path)))
    }

    /// Reads JSON. A file that cannot be parsed counts as missing, so that the next upload replaces it.
    fn read<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, StoreError> {
        let path = self.folder.join(name);
        let text = found(fs::read(&path)).map_err(at(&path))?;
        Ok(text.and_then(|text| serde_json::from_slice(&text).ok()))
    }

    /// Replaces a file by JSON, durably.
    fn write(&self, name: &str, value: &impl Serialize) -> Result<(), StoreError> {
        let path = self.folder.join(name);
        let write = || trilith_host::fs::replace_durably(&path, serde_json::to_vec(value)?);
        write().map_err(at(&path))
    }
}

fn stored(folder: &Path, listing: Listing) -> io::Result<Stored> {
    let space = statvfs(folder)?;
    let free = space.blocks_available().saturating_mul(space.fragment_size());
    let mut stored = Stored { listing, free, ..Stored::default() };
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        let Ok(digest) = Sha256::try_from(name) else { continue };
        if path.extension().is_some() {
            stored.partial.insert(digest, path.metadata()?.len());
        } else {
            stored.complete.insert(digest);
        }
    }
    Ok(stored)
}

/// The digest of a file, in hexadecimal digits.
fn sha256(path: &Path) -> io::Result<String> {
    let (mut file, mut context, mut piece) =
        (File::open(path)?, Context::new(&SHA256), vec![0; 64 << 10]);
    loop {
        match file.read(&mut piece)? {
            0 => return Ok(hex(context.finish().as_ref())),
            length => context.update(&piece[..length]),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use trilith_lifecycle::update::source;

    use super::*;

    fn digest(content: &str) -> Sha256 {
        hex(aws_lc_rs::digest::digest(&SHA256, content.as_bytes()).as_ref()).try_into().unwrap()
    }

    fn listing(version: u64, content: &str) -> Listing {
        let file = source::File { sha256: digest(content), size: content.len() as u64 };
        Listing { version, sent: version, files: [("targets/a".to_owned(), file)].into() }
    }

    fn served(store: &Store) -> Option<String> {
        store.open("targets/a").unwrap().1.map(|(file, _)| io::read_to_string(file).unwrap())
    }

    #[test]
    fn an_interrupted_upload_continues_and_then_replaces_the_served_files() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::new(&folder.path().join("releases"));
        assert_eq!(served(&store), None);
        store.offer(&listing(1, "old")).unwrap();
        store.receive(&digest("old"), 0, b"old").unwrap();
        assert!(store.offer(&listing(1, "old")).unwrap().is_empty());

        let (new, name) = (listing(2, "newer"), digest("newer"));
        assert_eq!(store.offer(&new).unwrap(), [(name.clone(), 0)].into());
        store.receive(&name, 0, b"ne").unwrap();
        let store = Store::new(&store.folder);
        assert_matches!(store.receive(&name, 2, b"wer"), Err(StoreError::Unexpected));
        assert_eq!(store.offer(&new).unwrap(), [(name.clone(), 2)].into());
        store.receive(&name, 2, b"wer").unwrap();
        assert_eq!(served(&store).unwrap(), "old");
        assert!(store.offer(&new).unwrap().is_empty());
        assert_eq!(served(&store).unwrap(), "newer");
        assert_eq!(store.stored().unwrap().complete, [name.clone()].into());
        fs::write(store.path(&name), "never").unwrap();
        assert!(store.offer(&new).unwrap().is_empty(), "a repeated offer reads no files");
        let new = Listing { sent: 3, ..new };
        assert_eq!(store.offer(&new).unwrap(), [(name, 0)].into(), "the disk has damaged it");
    }

    #[test]
    fn only_the_offered_content_is_stored() {
        let folder = tempfile::tempdir().unwrap();
        let (store, name) = (Store::new(folder.path()), digest("right"));
        store.offer(&listing(1, "right")).unwrap();
        for (name, offset, piece) in
            [(&digest("other"), 0, "other"), (&name, 1, "i"), (&name, 0, "right!")]
        {
            let refused = store.receive(name, offset, piece.as_bytes());
            assert_matches!(refused, Err(StoreError::Unexpected), "{piece}");
        }
        assert_matches!(store.receive(&name, 0, b"wrong"), Err(StoreError::Damaged(_)));
        assert_eq!(store.offer(&listing(1, "right")).unwrap(), [(name, 0)].into());
    }
}
