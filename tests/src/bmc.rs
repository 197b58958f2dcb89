//! A management controller on the lab's upstream network: `ipmi_sim` of the package `openipmi`. The test carries out its commands for the power.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Child, Stdio};

use anyhow::{Context as _, Result};
use tempfile::TempDir;

use crate::command::run;
use crate::lab::Lab;

/// Its address.
pub const ADDRESS: &str = "10.30.0.253";
/// Its user.
pub const USER: &str = "trilith";
/// The user's password.
pub const PASSWORD: &str = "swordfish";

/// The running simulator. It ends with this value.
pub struct Bmc {
    folder: TempDir,
    process: Child,
}

impl Bmc {
    /// Starts the BMC of a server that is on. `uuid`: 32 hexadecimal digits.
    pub fn start(lab: &Lab, uuid: &str) -> Result<Self> {
        let link = "$(ip -brief address show to 10.30.0.254 | cut -d' ' -f1)";
        run(lab
            .outside("sh")
            .args(["-c", &format!("ip address replace {ADDRESS}/24 dev {link}")]))?;
        let folder = lab.scratch()?;
        let settings = format!(
            "name \"bmc\"\nset_working_mc 0x20\nstartlan 1\naddr {ADDRESS} 623\npriv_limit admin\nallowed_auths_operator md5\n\
             guid {uuid}\nendlan\nchassis_control \"./chassis\"\nuser 2 true \"{USER}\" \"{PASSWORD}\" operator 10 md5\n"
        );
        let files = [
            ("settings", settings.as_str()),
            (
                "devices",
                "mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02\nmc_enable 0x20\n",
            ),
            (
                "chassis",
                "#!/bin/sh\nif [ \"$1\" = get ]; then cat power; else printf %s \"$3\" >>commands; fi\n",
            ),
            ("power", "power:1\n"),
            ("commands", ""),
        ];
        for (name, text) in files {
            fs::write(folder.path().join(name), text)?;
        }
        fs::set_permissions(folder.path().join("chassis"), fs::Permissions::from_mode(0o700))?;
        let mut command = std::process::Command::new("ipmi_sim");
        command
            .args(["-c", "settings", "-f", "devices", "-s", ".", "-n"])
            .current_dir(folder.path());
        let process = lab.inside(|| {
            command.stdin(Stdio::null()).spawn().context("cannot start ipmi_sim: install openipmi")
        })?;
        Ok(Self { folder, process })
    }

    /// All commands for the power so far: `0` for off, `1` for on.
    pub fn commands(&self) -> Result<String> {
        Ok(fs::read_to_string(self.folder.path().join("commands"))?)
    }

    /// Reports the server as off from now on.
    pub fn report_off(&self) -> Result<()> {
        Ok(fs::write(self.folder.path().join("power"), "power:0\n")?)
    }
}

impl Drop for Bmc {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}
