//! Management controllers and PDUs on the lab's upstream network. The test carries out their commands for the power. IPMI is
//! `ipmi_sim` of the package `openipmi`.

use std::fs;

use anyhow::Result;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::lab::Lab;
use crate::simulator::Simulator;

pub mod pdu; // a PDU with SNMP
pub mod redfish; // a BMC with Redfish

/// The address of the BMC with IPMI.
pub const ADDRESS: &str = "10.30.0.253";
/// The user of all devices.
pub const USER: &str = "trilith";
/// The user's password.
pub const PASSWORD: &str = "swordfish";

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
