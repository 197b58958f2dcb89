//! A server of this host on the lab's upstream network.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Child, Stdio};

use anyhow::{Context as _, Result};
use tempfile::TempDir;

use crate::command::run;
use crate::lab::Lab;

/// A program with its folder and its address in the lab. It ends with this value.
pub(crate) struct Simulator {
    pub(crate) folder: TempDir,
    pub(crate) process: Child,
}

impl Simulator {
    /// Writes files, which may be programs, and starts a command in their folder.
    pub(crate) fn start(
        lab: &Lab,
        address: &str,
        files: &[(&str, &str)],
        command: &str,
    ) -> Result<Self> {
        let link = "$(ip -brief address show to 10.30.0.254 | cut -d' ' -f1)";
        run(lab
            .outside("sh")
            .args(["-c", &format!("ip address replace {address}/24 dev {link}")]))?;
        let folder = lab.scratch()?;
        for (name, text) in files {
            fs::write(folder.path().join(name), text)?;
            fs::set_permissions(folder.path().join(name), fs::Permissions::from_mode(0o700))?;
        }
        let mut shell = std::process::Command::new("sh");
        shell.args(["-ec", command]).current_dir(folder.path()).stdin(Stdio::null());
        let process = lab.inside(|| Ok(shell.spawn()?))?;
        Ok(Self { folder, process })
    }

    pub(crate) fn read(&self, name: &str) -> Result<String> {
        fs::read_to_string(self.folder.path().join(name))
            .with_context(|| format!("cannot read {name}"))
    }
}

impl Drop for Simulator {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}
