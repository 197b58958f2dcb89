//! A management controller with IPMI, through `ipmitool`.

use std::process::Output;

use trilith_cluster::fencing::bmc::{self, Server, Servers};
use trilith_host::program::Program;
use trilith_node::render::rollout::settings::Login;
use trilith_types::names::NodeId;

use super::logins::{password, refused};
use super::{PowerError, last_line, run};

const PROGRAM: &str = "/usr/bin/ipmitool";
/// The cipher suites, the better one first. Older BMCs have only the second, and some newer ones only the first.
const CIPHERS: [&str; 2] = ["17", "3"];
/// The options for every command. The level *operator* suffices, so the account needs no higher one.
const OPTIONS: &str = "-I lanplus -N 1 -R 2 -f /dev/stdin -L OPERATOR";
/// The messages of `ipmitool -v` for a wrong password and a wrong user.
const REFUSALS: [&str; 2] = ["RAKP 2 HMAC is invalid", "unauthorized name"];

/// The BMC.
pub(crate) struct Ipmi<'a> {
    login: &'a Login,
    cipher: &'static str,
}

impl<'a> Ipmi<'a> {
    pub(super) async fn open(
        node: NodeId,
        login: &'a Login,
        servers: &Servers,
    ) -> Result<Self, PowerError> {
        let bmc = Self::log_in(login).await?;
        // Not every BMC knows both.
        let uuid = bmc.run(&["raw", "6", "0x37"]).await.unwrap_or_default();
        let inventory = bmc.run(&["fru", "print", "0"]).await.unwrap_or_default();
        bmc::identify(node, &Server::of_ipmi(&uuid, &inventory), servers)
            .map_err(PowerError::Failed)?;
        Ok(bmc)
    }

    /// Finds the cipher suite. A refusal counts only if none works: a BMC can answer so to a suite that it lacks.
    async fn log_in(login: &'a Login) -> Result<Self, PowerError> {
        let mut errors = String::new();
        for bmc in CIPHERS.map(|cipher| Self { login, cipher }) {
            match bmc.output(&["-v", "chassis", "power", "status"]).await {
                Ok(output) if output.status.success() => return Ok(bmc),
                Ok(output) => errors += &String::from_utf8_lossy(&output.stderr),
                Err(_) if bmc.cipher == CIPHERS[0] => {}
                Err(error) => return Err(error),
            }
        }
        let is_refused = REFUSALS.iter().any(|it| errors.contains(it));
        Err(if is_refused { refused(login) } else { failed(errors.as_bytes()) })
    }

    pub(super) async fn set(&self, on: bool) -> Result<(), PowerError> {
        self.run(&["chassis", "power", if on { "on" } else { "off" }]).await.map(drop)
    }

    pub(super) async fn is_on(&self) -> Result<bool, PowerError> {
        let output = self.run(&["chassis", "power", "status"]).await?;
        bmc::is_on(&output).ok_or_else(|| failed(output.as_bytes()))
    }

    async fn output(&self, words: &[&str]) -> Result<Output, PowerError> {
        let Login { address, user, .. } = self.login;
        let address = address.to_string();
        let account = ["-C", self.cipher, "-H", &address, "-U", user];
        let program =
            Program::new(PROGRAM, OPTIONS.split(' ').chain(account).chain(words.iter().copied()));
        run(program, password(self.login)?).await
    }

    async fn run(&self, words: &[&str]) -> Result<String, PowerError> {
        let output = self.output(words).await?;
        if !output.status.success() {
            return Err(failed(&output.stderr));
        }
        Ok(String::from_utf8_lossy_owned(output.stdout))
    }
}

fn failed(output: &[u8]) -> PowerError {
    PowerError::Failed(format!(
        "its BMC does not answer or refuses ({}): check address, user, password, and that IPMI over LAN is on",
        last_line(output)
    ))
}
