//! Stand-ins for root slots in containers, which have neither a partitioned disk nor firmware: a folder replaces the
//! ESP, a script replaces the updater, and this module replaces the boot loader. "Another release" is another root file
//! system, or the same one with another version. The health check is the real one: it renames UKIs in that folder when
//! they pass, and records releases that fail.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use trilith_lifecycle::boot::{Name, Tries};
use trilith_types::version::Version;

use super::{Lab, VAR, node_folder, over_folder};

/// The folder of the scripts in the node.
const PROGRAMS: &str = "usr/lib/trilith/lab";
/// The folder on the node's /var for the state of the stand-ins.
const KEPT: &str = "lib/trilith-lab";
/// The folder of UKIs in the folder that replaces the ESP.
const SYSTEMS: &str = "EFI/Linux";
/// The file with the node's release, in the node's folder of the lab.
const RELEASE: &str = "release";

/// The script that replaces the updater.
const UPDATER: &str = include_str!("slots/updater");
/// The script that starts the health check with the folder that replaces the ESP.
const HEALTH_CHECK: &str = include_str!("slots/health-check");

/// Writes the scripts, and the drop-ins of the units that call them.
pub(super) fn lay(layer: &Path) -> Result<()> {
    let programs = layer.join(PROGRAMS);
    fs::create_dir_all(&programs)?;
    for (name, text) in [("updater", UPDATER), ("health-check", HEALTH_CHECK)] {
        let path = programs.join(name);
        fs::write(&path, text)?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755))?;
    }
    for (unit, program, conditions) in [
        ("trilith-update", "updater", ""),
        ("trilith-health-check", "health-check", "[Unit]\nConditionPathExists=\n"),
    ] {
        let folder = layer.join(format!("etc/systemd/system/{unit}.service.d"));
        fs::create_dir_all(&folder)?;
        let text = format!(
            "{conditions}[Service]\nExecStart=\nExecStart=/{PROGRAMS}/{program}\nReadWritePaths=/var/{KEPT}\n"
        );
        fs::write(folder.join("lab.conf"), text)?;
    }
    // The real unit starts the health check only on a disk with slots, so this drop-in removes the condition.
    let booted = layer.join("etc/systemd/system/trilith-booted.service.d");
    fs::create_dir_all(&booted)?;
    Ok(fs::write(booted.join("lab.conf"), "[Unit]\nConditionPathExists=\n")?)
}

/// The release that a node runs; `None` for the version in the image itself.
pub(super) fn release(here: &Path) -> Option<String> {
    fs::read_to_string(here.join(RELEASE)).ok()
}

impl Lab {
    /// Creates the folder of a node that is off, with this release as the installed one.
    pub fn install(&self, name: &str, version: &Version) -> Result<()> {
        let esp = self.kept(name)?.join("esp");
        for folder in [SYSTEMS, "trilith/staged"] {
            fs::create_dir_all(esp.join(folder))?;
        }
        fs::write(esp.join(SYSTEMS).join(format!("trilith_{version}.efi")), "")?;
        Ok(())
    }

    /// Starts a node that is off like a boot loader: chooses the newest UKI that passed its health check or has boot
    /// tries left, and uses up one try. Returns the release.
    pub fn boot_newest(&self, name: &str) -> Result<Version> {
        let (kept, here) = (self.kept(name)?, node_folder(&self.folder, name));
        let folder = kept.join("esp").join(SYSTEMS);
        let best = self.next_boot(name)?;
        let version = best.version().context("a system without a version")?;
        let mut tried = best.clone();
        tried.tries =
            best.tries.map(|it| Tries { left: it.left.saturating_sub(1), done: it.done + 1 });
        fs::rename(folder.join(best.to_string()), folder.join(tried.to_string()))?;
        let counted = tried.tries.map_or_default(|_| format!("{SYSTEMS}/{tried}"));
        fs::write(kept.join("counted"), counted)?;
        fs::write(here.join(RELEASE), version.as_str())?;
        self.start(name)?;
        Ok(version)
    }

    /// Adds or replaces a file in the root of a release, for nodes that boot it later.
    pub fn change(&self, version: &Version, path: &str, content: impl AsRef<[u8]>) -> Result<()> {
        let path = over_folder(&self.folder, version.as_str()).join(path);
        fs::create_dir_all(path.parent().context("a file in no folder")?)?;
        fs::write(&path, content).with_context(|| format!("cannot write {}", path.display()))
    }

    /// The UKI that a node would boot now, with its boot tries.
    pub fn next_boot(&self, name: &str) -> Result<Name> {
        let best = systems(&self.kept(name)?.join("esp").join(SYSTEMS))?.into_iter();
        best.filter(|it| !it.is_bad())
            .max_by_key(Name::version)
            .context("no system is left on the ESP")
    }

    fn kept(&self, name: &str) -> Result<PathBuf> {
        self.plan.node(name)?;
        Ok(node_folder(&self.folder, name).join(VAR).join(KEPT))
    }
}

fn systems(folder: &Path) -> Result<Vec<Name>> {
    let entries = fs::read_dir(folder);
    let entries = entries.with_context(|| format!("cannot read {}", folder.display()))?;
    let name = |entry: fs::DirEntry| Name::of(entry.file_name().to_str()?);
    Ok(entries.filter_map(Result::ok).filter_map(name).collect())
}
