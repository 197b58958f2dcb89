//! Management controllers and PDUs on the lab's upstream network. The test carries out their commands for the power. IPMI is
//! `ipmi_sim` of the package `openipmi`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Child, Stdio};

use anyhow::{Context as _, Result};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use crate::command::run;
use crate::lab::Lab;

pub mod pdu; // a PDU with SNMP
pub mod redfish; // a BMC with Redfish

/// The address of the BMC with IPMI.
pub const ADDRESS: &str = "10.30.0.253";
/// The user of all devices.
pub const USER: &str = "trilith";
/// The user's password.
pub const PASSWORD: &str = "swordfish";

/// A program with its folder and its address in the lab. It ends with this value.
struct Simulator {
    folder: TempDir,
    process: Child,
}

impl Simulator {
    /// Writes files, which may be programs, and starts a command in their folder.
    fn start(lab: &Lab, address: &str, files: &[(&str, &str)], command: &str) -> Result<Self> {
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

    fn read(&self, name: &str) -> Result<String> {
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

/// The running `ipmi_sim`.
pub struct Bmc(Simulator);

impl Bmc {
    /// Starts the BMC of a server that is on. `uuid`: 32 hexadecimal digits.
    pub fn start(lab: &Lab, uuid: &str) -> Result<Self> {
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
        Simulator::start(lab, ADDRESS, &files, "exec ipmi_sim -c settings -f devices -s . -n")
            .map(Self)
    }

    /// All commands for the power so far: `0` for off, `1` for on.
    pub fn commands(&self) -> Result<String> {
        self.0.read("commands")
    }

    /// Reports the server as on or off from now on.
    pub fn report(&self, is_on: bool) -> Result<()> {
        let [beside, file] = ["next", "power"].map(|name| self.0.folder.path().join(name));
        fs::write(&beside, format!("power:{}\n", u8::from(is_on)))?;
        Ok(fs::rename(beside, file)?)
    }

    /// Lets it stop answering, or answer again.
    pub fn set_silent(&self, is_silent: bool) -> Result<()> {
        let signal = if is_silent { Signal::SIGSTOP } else { Signal::SIGCONT };
        Ok(kill(Pid::from_raw(self.0.process.id().try_into()?), signal)?)
    }
}
