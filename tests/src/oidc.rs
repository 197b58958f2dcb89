//! npm's `oidc-provider` on the lab's upstream network. `tests/oidc/provider.mjs` has its accounts.

use std::fs::File;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use trilith_types::yaml;

use crate::artifact;
use crate::command::run;
use crate::lab::Lab;
use crate::program::PATIENCE;
use crate::simulator::Simulator;

/// The URL of the provider.
pub const ISSUER: &str = "https://10.30.0.243:8443";
const ADDRESS: &str = "10.30.0.243";
/// The client secret, with characters that need encoding.
const SECRET: &str = "a secret:+/%";
/// The pause between two looks at a starting provider.
const AGAIN: Duration = Duration::from_millis(100);

/// The running provider. It ends with this value.
pub struct Provider {
    _server: Simulator,
}

impl Provider {
    /// Starts the provider for the page under this name, writes `api.oidc` into the cluster file, and stores its secret. The
    /// file must have the name and its certificate already.
    pub fn start(lab: &Lab, name: &str) -> Result<Self> {
        let command = format!(
            "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=provider -keyout key -out certificate \
             -addext subjectAltName=IP:{ADDRESS} -addext basicConstraints=CA:FALSE 2>log; \
             exec node '{}' {ISSUER} https://{name}/ \"$(cat secret)\"",
            artifact::repository().join("tests/oidc/provider.mjs").display()
        );
        let mut server = Simulator::start(lab, ADDRESS, &[("secret", SECRET)], &command)?;
        let deadline = Instant::now() + PATIENCE;
        while server.read("ready").is_err() {
            let is_starting = server.process.try_wait()?.is_none() && Instant::now() < deadline;
            ensure!(
                is_starting,
                "the provider has not started: `npm ci` in tests/oidc installs it"
            );
            std::thread::sleep(AGAIN);
        }
        let oidc = yaml::to_value(serde_json::json!({
            "issuer": ISSUER,
            "client_id": "trilith",
            "secret": "oidc",
            "authority": server.read("certificate")?,
            "scopes": ["profile", "groups"],
            "roles": {"admin": ["cloud-admins"], "viewer": ["cloud-viewers"]},
        }))?;
        lab.cluster().edit(|file| file["api"]["oidc"] = oidc)?;
        let secret = File::open(server.folder.path().join("secret"))?;
        run(lab.cluster().set_secret("oidc")?.stdin(secret))?;
        Ok(Self { _server: server })
    }
}
