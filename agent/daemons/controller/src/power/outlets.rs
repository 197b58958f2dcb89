//! The outlets of a server on switched PDUs, through fence-agents and SNMP version 3.
//!
//! A fence agent would put the passphrase on the command line of the SNMP tools. So they read it from a file instead.

use std::fs;
use std::net::IpAddr;

use trilith_cluster::fencing::bmc::identify_outlet;
use trilith_config::cluster_file::PduAgent;
use trilith_host::program::Program;
use trilith_node::render::rollout::settings::{NodeEntry, OutletEntry};
use trilith_types::names::Host;

use super::logins::{password, refused};
use super::{PowerError, last_line, run};

/// The exit status of the action `status` for an outlet that is off. Wrong options give the same.
const OFF: i32 = 2;
/// The messages of the SNMP tools for a wrong account.
const REFUSALS: [&str; 2] = ["Authentication failure", "Unknown user name"];

/// All outlets of the server.
pub(crate) struct Outlets<'a>(&'a [OutletEntry]);

impl<'a> Outlets<'a> {
    pub(super) async fn open(node: &'a NodeEntry) -> Result<Self, PowerError> {
        for outlet in &node.outlets {
            let list = act(outlet, "list").await?;
            identify_outlet(&node.name, outlet.number, &list)
                .map_err(|why| failed(outlet, &why))?;
        }
        Ok(Self(&node.outlets))
    }

    /// An outlet that fails does not keep the others from being switched.
    pub(super) async fn set(&self, on: bool) -> Result<(), PowerError> {
        let mut result = Ok(());
        for outlet in self.0 {
            result = result.and(act(outlet, if on { "on" } else { "off" }).await.map(drop));
        }
        result
    }

    /// Whether any outlet is on.
    pub(super) async fn is_on(&self) -> Result<bool, PowerError> {
        let mut is_on = false;
        for outlet in self.0 {
            match act(outlet, "status").await?.trim() {
                "Status: ON" => is_on = true,
                "Status: OFF" => {}
                _ => return Err(failed(outlet, "the PDU does not report its power")),
            }
        }
        Ok(is_on)
    }
}

/// Runs an action of the fence agent, and returns its output.
async fn act(outlet: &OutletEntry, action: &str) -> Result<String, PowerError> {
    let OutletEntry { login, agent: PduAgent::ApcSnmp, number } = outlet;
    let passphrase = password(login)?;
    if passphrase.contains(char::is_control) {
        return Err(failed(outlet, "a passphrase has no control characters"));
    }
    // The unit has a /tmp of its own, in memory.
    let folder = tempfile::tempdir()?;
    let settings = format!("defAuthPassphrase {passphrase}\ndefPrivPassphrase {passphrase}\n");
    fs::write(folder.path().join("snmp.conf"), settings)?;
    let address = match &login.address {
        Host::Address(IpAddr::V6(address)) => format!("udp6:[{address}]"),
        other => other.to_string(),
    };
    let input = format!(
        "action={action}\nip={address}\nplug={number}\nusername={}\nsnmp_version=3\nsnmp_sec_level=authPriv\n\
         snmp_auth_prot=SHA\nsnmp_priv_prot=AES\n",
        login.user
    );
    let program = Program::new("/usr/sbin/fence_apc_snmp", None::<&str>)
        .with("SNMPCONFPATH", folder.path())
        .with("SNMP_PERSISTENT_DIR", folder.path());
    let output = run(program, &input).await?;
    if output.status.success() || (action == "status" && output.status.code() == Some(OFF)) {
        return Ok(String::from_utf8_lossy_owned(output.stdout));
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    if REFUSALS.iter().any(|it| errors.contains(it)) {
        return Err(refused(login));
    }
    // The first line has the reason, after the time.
    let reason =
        errors.lines().find_map(|line| line.split_once("ERROR: ")).map_or(&*errors, |it| it.1);
    let reason = last_line(reason.as_bytes());
    Err(failed(
        outlet,
        &format!(
            "the PDU does not answer or refuses ({reason}): check address, user and passphrase"
        ),
    ))
}

fn failed(outlet: &OutletEntry, why: &str) -> PowerError {
    PowerError::Failed(format!("outlet {} of {}: {why}", outlet.number, outlet.login.address))
}
