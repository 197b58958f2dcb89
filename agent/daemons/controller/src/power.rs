//! Switches servers off and on, through their management controllers (BMCs) or the outlets of PDUs.

use std::io;
use std::process::Output;
use std::time::Duration;

use tokio::time::{sleep, timeout};
pub(crate) use trilith_cluster::fencing::Device;
use trilith_cluster::fencing::bmc::Servers;
use trilith_config::cluster_file::BmcProtocol;
use trilith_config::secrets::Secret;
use trilith_host::program::Program;
use trilith_node::render::rollout::settings::{BmcEntry, Login, NodeEntry};
use trilith_types::names::{NodeId, SecretName};

use ipmi::Ipmi;
use outlets::Outlets;
use redfish::Redfish;

mod ipmi; // BMCs, with ipmitool
mod logins; // pauses after a refused login
mod outlets; // PDUs, with fence-agents
mod redfish; // BMCs, over HTTPS

/// The time limit of one command, and for a server to be off.
const LIMIT: Duration = Duration::from_secs(20);
/// The pause between two questions for the power.
const AGAIN: Duration = Duration::from_millis(500);

/// Why a server cannot be switched.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PowerError {
    #[error("the secret {0} is missing: run `trilith cluster secrets set {0}` and `trilith apply`")]
    NoPassword(SecretName),
    #[error("cannot start ipmitool or a fence agent: {0}")]
    Start(#[from] io::Error),
    /// The text says what to do.
    #[error("{0}")]
    Failed(String),
    #[error("it is not reported as off within {} s after the command", LIMIT.as_secs())]
    StaysOn,
    #[error("it is not reported as on within {} s after the command", LIMIT.as_secs())]
    StaysOff,
}

/// A device that answers, and belongs to its node.
pub(crate) enum Switch<'a> {
    Ipmi(Ipmi<'a>),
    Redfish(Redfish<'a>),
    Outlets(Outlets<'a>),
}

impl<'a> Switch<'a> {
    /// Logs in, and checks which server the device switches.
    pub(crate) async fn open(
        device: Device,
        (id, node): (NodeId, &'a NodeEntry),
        servers: &Servers,
    ) -> Result<Self, PowerError> {
        let failed = |why: &str| Err(PowerError::Failed(why.to_owned()));
        match (device, &node.bmc) {
            (Device::Outlets, _) if node.outlets.is_empty() => failed("it has no outlets"),
            (Device::Outlets, _) => Outlets::open(node).await.map(Self::Outlets),
            (Device::Bmc, None) => failed("it has no BMC"),
            (Device::Bmc, Some(_)) if !servers.contains_key(&id) => {
                failed("it has not reported its UUID or serial number yet")
            }
            (Device::Bmc, Some(BmcEntry { login, protocol: BmcProtocol::Ipmi, .. })) => {
                Ipmi::open(id, login, servers).await.map(Self::Ipmi)
            }
            (Device::Bmc, Some(bmc)) => Redfish::open(id, bmc, servers).await.map(Self::Redfish),
        }
    }

    /// Cuts the power, and waits until the device has reported it as off twice in a row.
    pub(crate) async fn switch_off(&self) -> Result<(), PowerError> {
        // Some BMCs refuse this for a server that is off.
        let sent = self.set(false).await;
        timeout(LIMIT, self.until(false))
            .await
            .map_err(|_| sent.err().unwrap_or(PowerError::StaysOn))
    }

    /// The same for switching it on. A BMC may accept the command and ignore it.
    pub(crate) async fn switch_on(&self) -> Result<(), PowerError> {
        let sent = self.set(true).await;
        // One outlet suffices for the report, but the server should get all.
        if sent.is_err() && matches!(self, Self::Outlets(_)) {
            return sent;
        }
        timeout(LIMIT, self.until(true))
            .await
            .map_err(|_| sent.err().unwrap_or(PowerError::StaysOff))
    }

    async fn until(&self, on: bool) {
        let mut times = 0;
        while times < 2 {
            sleep(AGAIN).await;
            times = if self.is_on().await.ok() == Some(on) { times + 1 } else { 0 };
        }
    }

    /// Whether the device reports the server as off twice in a row.
    pub(crate) async fn is_off(&self) -> Result<bool, PowerError> {
        if self.is_on().await? {
            return Ok(false);
        }
        sleep(AGAIN).await;
        Ok(!self.is_on().await?)
    }

    async fn set(&self, on: bool) -> Result<(), PowerError> {
        match self {
            Self::Ipmi(it) => it.set(on).await,
            Self::Redfish(it) => it.set(on).await,
            Self::Outlets(it) => it.set(on).await,
        }
    }

    pub(crate) async fn is_on(&self) -> Result<bool, PowerError> {
        match self {
            Self::Ipmi(it) => it.is_on().await,
            Self::Redfish(it) => it.is_on().await,
            Self::Outlets(it) => it.is_on().await,
        }
    }
}

fn password(login: &Login) -> Result<&str, PowerError> {
    let password = login.password.as_ref().map(Secret::reveal);
    password.ok_or_else(|| PowerError::NoPassword(login.secret.clone()))
}

/// Runs a program with this input.
async fn run(program: Program, input: &str) -> Result<Output, PowerError> {
    let late = |_| {
        PowerError::Failed(format!("its BMC or PDU does not answer within {} s", LIMIT.as_secs()))
    };
    Ok(timeout(LIMIT, program.output(input.as_bytes())).await.map_err(late)??)
}

/// The end of an output, as a short text without control characters.
fn last_line(output: &[u8]) -> String {
    let text = String::from_utf8_lossy(output);
    let line = text.trim().lines().last().unwrap_or_default();
    line.chars().filter(|it| !it.is_control()).take(100).collect()
}
