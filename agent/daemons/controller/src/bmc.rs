//! Switches servers off and on through their management controllers (BMCs), with `ipmitool`.

use std::io;
use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::time::{sleep, timeout};
use trilith_core::cluster::fencing::bmc::{self, Server, Servers};
use trilith_core::node::render::rollout::settings::Login;
use trilith_core::types::names::{NodeId, SecretName};

use crate::program::program;

const PROGRAM: &str = "/usr/bin/ipmitool";
/// The cipher suites, the better one first. Older BMCs have only the second, and some newer ones only the first.
const CIPHERS: [&str; 2] = ["17", "3"];
/// The time limit of one command, and for a server to be off.
const LIMIT: Duration = Duration::from_secs(20);
/// The pause between two questions for the power.
const AGAIN: Duration = Duration::from_millis(500);

/// Why a BMC cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BmcError {
    #[error(
        "the password of its BMC is missing: run `trilith cluster secrets set {0}` and `trilith apply`"
    )]
    NoPassword(SecretName),
    #[error("cannot start {PROGRAM}: {0}")]
    Start(#[from] io::Error),
    #[error(
        "its BMC does not answer or refuses ({0}): check address, user, password, and that IPMI over LAN is on"
    )]
    Failed(String),
    #[error("{0}")]
    Stranger(String),
    #[error("its BMC does not report it as off within {} s after the command", LIMIT.as_secs())]
    StaysOn,
}

/// A BMC that answers, and is that of its node.
pub(crate) struct Bmc<'a> {
    login: &'a Login,
    cipher: &'static str,
}

impl<'a> Bmc<'a> {
    /// Logs in, and checks which server it is.
    pub(crate) async fn open(
        node: NodeId,
        login: &'a Login,
        servers: &Servers,
    ) -> Result<Self, BmcError> {
        let [mut bmc, other] = CIPHERS.map(|cipher| Self { login, cipher });
        if bmc.is_on().await.is_err() {
            other.is_on().await?;
            bmc = other;
        }
        // Not every BMC knows both.
        let uuid = bmc.run(&["raw", "6", "0x37"]).await.unwrap_or_default();
        let inventory = bmc.run(&["fru", "print", "0"]).await.unwrap_or_default();
        bmc::identify(node, &Server::of_ipmi(&uuid, &inventory), servers)
            .map_err(BmcError::Stranger)?;
        Ok(bmc)
    }

    /// Cuts the power, and waits until the BMC has reported it as off twice in a row. Returns whether it was on.
    pub(crate) async fn switch_off(&self) -> Result<bool, BmcError> {
        let was_on = self.is_on().await?;
        // Some BMCs refuse this for a server that is off.
        let _ = self.run(&["chassis", "power", "off"]).await;
        timeout(LIMIT, self.until_off()).await.map(|()| was_on).map_err(|_| BmcError::StaysOn)
    }

    async fn until_off(&self) {
        let mut times = 0;
        while times < 2 {
            sleep(AGAIN).await;
            times = if matches!(self.is_on().await, Ok(false)) { times + 1 } else { 0 };
        }
    }

    pub(crate) async fn switch_on(&self) -> Result<(), BmcError> {
        self.run(&["chassis", "power", "on"]).await.map(drop)
    }

    async fn is_on(&self) -> Result<bool, BmcError> {
        let output = self.run(&["chassis", "power", "status"]).await?;
        bmc::is_on(&output).ok_or_else(|| BmcError::Failed(last_line(output.as_bytes())))
    }

    async fn run(&self, words: &[&str]) -> Result<String, BmcError> {
        let Login { address, user, secret, password } = self.login;
        let password = password.as_ref().ok_or_else(|| BmcError::NoPassword(secret.clone()))?;
        let mut command = program(PROGRAM);
        command.args([
            "-I",
            "lanplus",
            "-C",
            self.cipher,
            "-N",
            "1",
            "-R",
            "2",
            "-f",
            "/dev/stdin",
        ]);
        // This level suffices, so the account needs no higher one.
        command.args(["-L", "OPERATOR", "-H", &address.to_string(), "-U", user]).args(words);
        let mut program = command.spawn()?;
        if let Some(mut stdin) = program.stdin.take() {
            stdin.write_all(password.reveal().as_bytes()).await?;
        }
        let late = |_| BmcError::Failed(format!("no answer within {} s", LIMIT.as_secs()));
        let output = timeout(LIMIT, program.wait_with_output()).await.map_err(late)??;
        if !output.status.success() {
            return Err(BmcError::Failed(last_line(&output.stderr)));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// The end of an output, as a short text without control characters.
fn last_line(output: &[u8]) -> String {
    let text = String::from_utf8_lossy(output);
    text.trim()
        .lines()
        .last()
        .unwrap_or_default()
        .chars()
        .filter(|it| !it.is_control())
        .take(100)
        .collect()
}
