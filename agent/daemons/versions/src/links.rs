//! The versions in this release, and the links through which the services find their programs and data.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Context as _, Result};
use trilith_lifecycle::versions::{
    CEPH_VERSION, Daemon, HOLD, Installed, LINKS, Major, OTHER_CEPH, Setup,
};
use trilith_node::render::patroni::{DATA, PROGRAMS};

use crate::{database, remove};

/// Reads the versions in this release.
pub(crate) fn installed() -> Result<Installed> {
    let mut postgresql = database::versions(database::INSTALLED)?;
    postgresql.retain(|it| database::programs(*it).join("postgres").exists());
    Ok(Installed { ceph: ["/usr", OTHER_CEPH].into_iter().filter_map(ceph).collect(), postgresql })
}

/// The version of Ceph in a `/usr`, which the build has noted.
fn ceph(usr: &str) -> Option<Major> {
    fs::read_to_string(format!("{usr}/{CEPH_VERSION}")).ok()?.trim().parse().ok()
}

/// Makes the services use this setup from their next start on.
pub(crate) fn select(setup: &Setup) -> Result<()> {
    for daemon in Daemon::ALL {
        let path = Path::new(LINKS).join(format!("ceph-{}", daemon.name()));
        if ceph(OTHER_CEPH) == Some(setup.ceph(daemon)) {
            link(&path, Path::new(OTHER_CEPH))?;
        } else {
            remove(&path)?;
        }
    }
    link(Path::new(PROGRAMS), &database::programs(setup.postgresql))?;
    let above = Path::new(DATA).parent().context("the database is in no folder")?;
    link(above, &database::make_folder(setup.postgresql)?)?;
    if setup.hold.is_some() { Ok(fs::write(HOLD, "")?) } else { remove(Path::new(HOLD)) }
}

/// Creates or replaces a link atomically.
fn link(path: &Path, target: &Path) -> Result<()> {
    let new = path.with_extension("new");
    remove(&new)?;
    let linked = symlink(target, &new).and_then(|()| fs::rename(&new, path));
    linked.with_context(|| format!("cannot create {}", path.display()))
}
