//! The identity of a node in a new `/var`.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use trilith_config::bundle::Bundle;
use trilith_config::edition::Edition;
use trilith_config::enrollment::Enrollment;
use trilith_lifecycle::disks::Var;
use trilith_lifecycle::efi::entries::NETWORK_FIRST;
use trilith_lifecycle::install::MEDIUM;
use trilith_lifecycle::mirror;

use crate::encrypted::{self, Content};
use crate::exec;
use crate::mounted::{Mounted, Way};

/// Folder of the agent, below `/var`.
const FOLDER: &str = "lib/trilith";
/// The file in it with the edition of the bundle that `/var` was created with.
const FIRST: &str = "bundle.first";
/// The agent's file with the newest edition that the node has accepted.
const NEWEST: &str = "bundle.newest";

/// Reads the identity in the `/var` on this device, and the newest edition that it has had. A file system that cannot be
/// mounted gives [`Var::Unreadable`].
pub fn read(device: &str, bundle: &Bundle) -> (Var, Edition) {
    if encrypted::content(device).is_ok_and(|it| it == Content::Unfinished) {
        return (Var::Empty, Edition::default());
    }
    let read = |device: &str| -> Result<(Var, Edition)> {
        let var = Mounted::var(device, Way::Read)?;
        let text = |path: PathBuf| match fs::read_to_string(&path) {
            Ok(text) => Ok(Some(text)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
        };
        let belonging = text(var.path().join(FOLDER).join("belonging.yaml"))?;
        let medium = text(var.path().join(MEDIUM))?;
        let edition = |name: &str| {
            let text = text(var.path().join(FOLDER).join(name))?;
            anyhow::Ok(text.as_deref().and_then(Edition::parse).unwrap_or_default())
        };
        let edition = edition(FIRST)?.max(edition(NEWEST)?);
        var.close()?;
        Ok((Var::of(belonging.as_deref(), medium.as_deref().map(str::trim), bundle), edition))
    };
    encrypted::with(device, bundle, read)
        .unwrap_or_else(|error| (Var::Unreadable(format!("{error:#}")), Edition::default()))
}

/// The fsid of the cluster that the running node belongs to.
pub fn own_cluster() -> Result<String> {
    let path = Path::new("/var").join(FOLDER).join("belonging.yaml");
    let failed = || format!("cannot read {}", path.display());
    Ok(Enrollment::parse(&fs::read_to_string(&path).with_context(failed)?)
        .with_context(failed)?
        .fsid)
}

/// The data for a new `/var`.
pub struct State<'a> {
    /// The node's bundle.
    pub bundle: &'a Bundle,
    /// The bundle as text, if it is stored for the agent as well.
    pub text: Option<&'a str>,
    /// What `/var` was prepared from: the medium, or `wipe` names. The next installation or boot compares it.
    pub prepared: &'a str,
}

/// Writes the identity of the node: a machine ID and an enrollment, unless they exist, its bundle, and last what `/var`
/// was prepared from.
pub fn write(device: &str, state: &State<'_>) -> Result<()> {
    encrypted::with(device, state.bundle, |device| fill(device, state))
}

fn fill(device: &str, state: &State<'_>) -> Result<()> {
    exec::run("/usr/lib/systemd/systemd-fsck", &[device])?;
    let var = Mounted::var(device, Way::Write)?;
    let folder = var.path().join(FOLDER);
    let made = DirBuilder::new().recursive(true).mode(0o755).create(var.path().join("lib"));
    made.and_then(|()| DirBuilder::new().recursive(true).mode(0o700).create(&folder))
        .with_context(|| format!("cannot make {FOLDER}"))?;
    let own = |name: &str| folder.join(name);
    if !own("machine-id").exists() {
        let random = fs::read_to_string("/proc/sys/kernel/random/uuid")?;
        put(&own("machine-id"), &random.replace('-', ""))?;
    }
    if let Some(text) = state.text {
        put(&own("bundle.yaml"), text)?;
    }
    if !own("belonging.yaml").exists() {
        // Before the enrollment, so that the medium that has erased the node never finds a reason to do it again.
        put(&own(FIRST), &format!("{}\n", state.bundle.edition))?;
        let belonging = Enrollment::of(state.bundle).context("a bundle without its node")?;
        put(&own("belonging.yaml"), &belonging.text()?)?;
    }
    let node = state.bundle.config.node(state.bundle.node);
    mark(&own(NETWORK_FIRST), node.is_some_and(|node| node.network_boot_first))?;
    let is_mirrored = node.is_some_and(|node| node.mirror_disk.is_some());
    mark(&var.path().join(mirror::WANTED), is_mirrored)?;
    put(&var.path().join(MEDIUM), &format!("{}\n", state.prepared))?;
    var.close()
}

/// Creates an empty file as a marker, or removes the one that an earlier bundle has left.
fn mark(path: &Path, is_set: bool) -> Result<()> {
    if is_set {
        return put(path, "");
    }
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.with_context(|| format!("cannot remove {}", path.display())),
    }
}

/// Writes a file atomically. Only root can read it.
///
/// # Errors
/// The file or its folder cannot be written.
pub fn put(path: &Path, text: &str) -> Result<()> {
    let failed = || format!("cannot write {}", path.display());
    let beside = path.with_extension("new");
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600);
    let mut file = options.open(&beside).with_context(failed)?;
    file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).with_context(failed)?;
    fs::rename(&beside, path).with_context(failed)?;
    let folder = path.parent().with_context(failed)?;
    File::open(folder).and_then(|folder| folder.sync_all()).with_context(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marker_follows_the_last_bundle() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("mirror-wanted");
        for is_set in [false, true, true, false] {
            mark(&path, is_set).unwrap();
            assert_eq!(path.exists(), is_set);
        }
    }
}
