//! The folder of an operator, as the earlier `trilith` writes it.
//!
//! Today's `trilith` has made the secrets file and the bundles of the lab. So this folder gets its own, from the same
//! cluster file. The token, the logins and the key of the backups are those of the running cluster.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, anyhow};
use serde_json::json;
use trilith_tests::api::{ask, url};
use trilith_tests::command::run;
use trilith_tests::lab::Lab;
use trilith_tests::scenarios::Scenarios;

use super::pack;
use crate::rollout::released::objects::file;
use crate::rollout::released::tool::{old, old_command};
use crate::site::Site;

const PASSWORD: &str = "a long enough password";

/// Fills a temporary folder, and packs it.
pub(super) fn record(all: &mut Scenarios, site: &Site, archive: &Path) {
    let packed = site.lab.scratch().and_then(|scratch| {
        let folder = scratch.path();
        for name in ["cluster.yaml", "identity", "robot.pem", "backup-key"] {
            let copied = fs::copy(file(site, name), folder.join(name));
            all.check(&format!("recording: {name}"), copied.context("cannot copy it"));
        }
        all.check("recording: secrets, bundles and keys", create_secrets(folder));
        all.check("recording: a login with a token", log_in_with_token(&site.lab, folder));
        all.check("recording: a login with a password", log_in_with_password(&site.lab, folder));
        pack(folder, archive)
    });
    all.check("recording: the folder of an operator", packed);
}

/// A command of the earlier `trilith` in the folder, which also gets the logins.
fn command_in(folder: &Path, line: &str) -> Result<Command> {
    let mut command = old_command(line)?;
    command.current_dir(folder).env("XDG_CONFIG_HOME", folder.join("config"));
    Ok(command)
}

fn create_secrets(folder: &Path) -> Result<()> {
    let identity = fs::read_to_string(folder.join("identity"))?.parse::<age::x25519::Identity>();
    let recipient = identity.map_err(|reason| anyhow!(reason))?.to_public();
    for line in [
        format!("cluster secrets init --recipient {recipient}").as_str(),
        "cluster operator --admin --name alice --identity identity",
        "cluster bundle --node 1 --identity identity --output bundle-1.yaml",
        "cluster bundle --node 4 --identity identity --output bundle-4.yaml",
        format!("keys init --keys keys --recipient {recipient}").as_str(),
    ] {
        run(&mut command_in(folder, line)?)?;
    }
    Ok(())
}

fn log_in_with_token(lab: &Lab, folder: &Path) -> Result<()> {
    let line = format!("login {} --token robot.pem --name robot", url(lab, "n1", "")?);
    lab.inside(|| run(&mut command_in(folder, &line)?)).map(drop)
}

fn log_in_with_password(lab: &Lab, folder: &Path) -> Result<()> {
    let code = add_person(lab)?;
    let input = tempfile::NamedTempFile::new()?;
    fs::write(&input, format!("{PASSWORD}\n{code}\n"))?;
    let line = format!("login {} --user carol --ca robot.pem", url(lab, "n1", "")?);
    lab.inside(|| run(command_in(folder, &line)?.stdin(File::open(input.path())?))).map(drop)
}

/// Invites carol, accepts the invitation, and returns one of her recovery codes.
fn add_person(lab: &Lab) -> Result<String> {
    let link = old(lab, "user invite carol --role admin")?;
    let (_, invitation) = link.trim().split_once("#invitation=").context("it is no link")?;
    let request = json!({"invitation": invitation}).to_string();
    let (_, offer) = ask(lab, "n1", "/v1/invitation", &["--json", &request])?;
    let totp = offer["totp"].as_str().with_context(|| offer.to_string())?;
    let code =
        run(lab.node("n1")?.command("python3")?.args(["-c", include_str!("totp.py"), totp]))?;
    let request = json!({"invitation": invitation, "password": PASSWORD, "totp": totp,
        "code": code.trim(), "cookie": false});
    let (_, done) = ask(lab, "n1", "/v1/invitation/accept", &["--json", &request.to_string()])?;
    done["recovery_codes"][0].as_str().map(str::to_owned).with_context(|| done.to_string())
}
