//! A folder on a disk or an NFS share.

use std::fs::{self, File, Permissions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use super::{Files, Store, present};
use crate::cipher::LARGEST;

/// A folder, which is created with its first file.
#[derive(Debug)]
pub struct Folder(pub PathBuf);

impl Store for Folder {
    fn put(&self, path: &str, content: Vec<u8>) -> io::Result<()> {
        let path = self.0.join(path);
        let folder = path.parent().unwrap_or(&self.0);
        create(folder)?;
        // The files are encrypted, and other users must be able to copy them.
        let mut file = tempfile::Builder::new()
            .permissions(Permissions::from_mode(0o644))
            .tempfile_in(folder)?;
        file.as_file_mut().write_all(&content)?;
        file.as_file().sync_all()?;
        file.persist(&path)?;
        File::open(folder)?.sync_all()
    }

    fn get(&self, path: &str) -> io::Result<Vec<u8>> {
        let file = File::open(self.0.join(path))?;
        let mut content =
            Vec::with_capacity(file.metadata()?.len().min(LARGEST).try_into().unwrap_or(0));
        file.take(LARGEST).read_to_end(&mut content)?;
        Ok(content)
    }

    fn list(&self, folder: &str) -> io::Result<Files> {
        let mut files = Files::new();
        for entry in present(fs::read_dir(self.0.join(folder)))?.into_iter().flatten() {
            let entry = entry?;
            let path = format!("{folder}/{}", entry.file_name().display());
            match present(entry.metadata())? {
                Some(inner) if inner.is_dir() => files.extend(self.list(&path)?),
                file => files.extend(file.map(|file| (path, file.len()))),
            }
        }
        Ok(files)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        present(fs::remove_file(self.0.join(path)))?;
        // Empty folders go with their last file, except for those that all series share.
        let mut folders = Path::new(path).ancestors().skip(1).filter(|it| it.iter().count() > 1);
        let _is_in_use = folders.try_for_each(|folder| fs::remove_dir(self.0.join(folder)));
        Ok(())
    }
}

/// Creates a folder with those above it, each durably.
fn create(folder: &Path) -> io::Result<()> {
    let Some(above) = folder.parent().filter(|_| !folder.exists()) else { return Ok(()) };
    create(above)?;
    fs::create_dir_all(folder)?;
    File::open(above)?.sync_all()
}
