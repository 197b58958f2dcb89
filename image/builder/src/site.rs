//! The operator's own additions to the image: a folder like `overlays/`, with `mkosi.conf` for packages and kernel
//! arguments, and `rootfs/` for files and units.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use serde_json::Value;

use super::debian::Debian;
use super::mkosi;
use super::modes;
use super::place::Place;
use super::tools::Tools;
use crate::exec;

/// A site folder whose layout is valid.
pub(crate) struct Site {
    folder: PathBuf,
}

impl Site {
    /// Opens the folder and checks its layout.
    ///
    /// # Errors
    /// The folder does not exist, has neither `mkosi.conf` nor `rootfs/`, or contains anything else, which the build
    /// would silently ignore.
    pub(crate) fn open(folder: &Path) -> Result<Self> {
        let folder = folder
            .canonicalize()
            .with_context(|| format!("there is no folder {} for --site", folder.display()))?;
        let mut found = 0;
        for entry in folder.read_dir()? {
            match entry?.file_name().to_str() {
                Some("mkosi.conf" | "rootfs") => found += 1,
                Some(name) if name.starts_with('.') || name.starts_with("README") => {}
                name => bail!(
                    "{}: {} has no effect, only mkosi.conf and rootfs/ are used: remove it",
                    folder.display(),
                    name.unwrap_or("a file whose name is not UTF-8")
                ),
            }
        }
        if found == 0 {
            bail!("{} contains neither mkosi.conf nor rootfs/", folder.display());
        }
        if let Some(path) = modes::private(&folder.join("rootfs")) {
            eprintln!(
                "warning: on the nodes, only root may be able to read {}. Unless you want that, run `chmod -R a+rX` on rootfs/",
                path.display()
            );
        }
        Ok(Self { folder })
    }

    /// Returns the path of the folder.
    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    /// Returns the path of its mkosi.conf, if it has one: packages and kernel arguments.
    pub(crate) fn config(&self) -> Option<PathBuf> {
        Some(self.folder.join("mkosi.conf")).filter(|path| path.is_file())
    }

    /// Returns the folder with its files for the root, if it has one.
    pub(crate) fn rootfs(&self) -> Option<PathBuf> {
        Some(self.folder.join("rootfs")).filter(|path| path.is_dir())
    }

    /// Returns the folder with its users and groups, which must exist before its packages are installed.
    pub(crate) fn users(&self) -> PathBuf {
        self.folder.join("rootfs/usr/lib/sysusers.d")
    }

    /// Returns the kernel arguments in its mkosi.conf, as mkosi parses the file.
    ///
    /// # Errors
    /// mkosi does not accept the file.
    pub(crate) fn kernel_arguments(
        &self,
        place: &Place,
        tools: &Tools,
        debian: Debian,
    ) -> Result<Vec<String>> {
        let Some(config) = self.config() else { return Ok(Vec::new()) };
        let mut command = mkosi::command(place, tools, debian, &place.overlay("packages"));
        command.arg("--include").arg(config).args(["--json", "summary"]);
        let text =
            exec::output(&mut command).context("mkosi does not accept the mkosi.conf of --site")?;
        kernel_arguments(&text)
    }
}

/// Reads the kernel arguments from the output of `mkosi --json summary`.
fn kernel_arguments(summary: &str) -> Result<Vec<String>> {
    let summary: Value = serde_json::from_str(summary).context("mkosi's summary is not JSON")?;
    let images = summary["Images"].as_array().context("mkosi's summary has no images")?;
    let arguments = images.iter().filter_map(|image| image["KernelCommandLine"].as_array());
    Ok(arguments.flatten().filter_map(Value::as_str).map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn kernel_arguments_come_from_the_summary() {
        let text = r#"{"Images": [{"KernelCommandLine": ["a=b", "c"]}]}"#;
        assert_eq!(kernel_arguments(text).unwrap(), ["a=b", "c"]);
        assert!(kernel_arguments("{}").is_err());
    }

    #[test]
    fn a_site_folder_with_unknown_entries_is_refused() {
        let folder = std::env::temp_dir().join(format!("trilith-site-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        assert!(Site::open(&folder).is_err(), "an empty folder");
        fs::write(folder.join("mkosi.conf"), "").unwrap();
        assert!(Site::open(&folder).is_ok());
        fs::write(folder.join("rootsf"), "").unwrap();
        assert!(Site::open(&folder).is_err(), "a typing error");
        fs::remove_dir_all(&folder).unwrap();
    }
}
