//! Gets the token of a sign-in: for a password and a code, or for a code that the page confirms.

use std::io::{self, IsTerminal as _};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use hyper::StatusCode;
use serde::Deserialize;
use trilith_cluster::access::login_codes::{AskLogin, LoginCode};
use trilith_cluster::access::people::api::{SignInRequest, SignedIn};
use trilith_config::secrets::Secret;
use trilith_endpoints as endpoints;
use trilith_types::names::hex;

use crate::cluster::make::random;
use crate::remote::api::{Api, Refusal, time};
use crate::{exit, terminal};

/// The pause between two questions whether the code is confirmed.
const PAUSE: Duration = Duration::from_secs(2);
/// The longest wait for the confirmation.
const PATIENCE: Duration = Duration::from_mins(10);

/// The state of a code.
#[derive(Deserialize)]
#[serde(untagged)]
enum Progress {
    Done(SignedIn),
    Waiting(LoginCode),
}

/// Asks for the password and the code, and for the user if that is unknown.
pub(super) fn by_password(api: &mut Api, user: Option<&str>) -> Result<Secret> {
    let is_terminal = io::stdin().is_terminal();
    let name = if let Some(user) = user {
        user.to_owned()
    } else {
        ensure!(is_terminal, "cannot ask without a terminal: add --user NAME or --token FILE");
        eprint!("User: ");
        line()?
    };
    let ask = |what: &str| -> Result<Secret> {
        let text =
            if is_terminal { terminal::hidden(&format!("{what} of {name}: "))? } else { line()? };
        ensure!(
            !text.is_empty(),
            "signing in needs the password and then a code, each on one line"
        );
        Ok(text.into())
    };
    let (password, code) = (ask("Password")?, ask("Code")?);
    token(api.call(&endpoints::sign_in(), &SignInRequest { name, password, code, cookie: false })?)
}

/// Reads a line of standard input.
fn line() -> io::Result<String> {
    io::stdin().lines().next().transpose().map(Option::unwrap_or_default)
}

/// Whether the cluster has an identity provider.
pub(super) fn has_provider(api: &mut Api) -> bool {
    api.get(&endpoints::get_oidc()).is_ok_and(|it| it.issuer.is_some())
}

/// Shows a code, and waits until the person has confirmed it on the page at this address.
pub(super) fn by_page(api: &mut Api, url: &str) -> Result<Secret> {
    let request = AskLogin { secret: hex(&random::<32>()?).into() };
    let (since, mut shown) = (Instant::now(), None);
    while since.elapsed() < PATIENCE {
        match api.call(&endpoints::ask_login_code().answered_by::<Progress>(), &request) {
            Ok(Progress::Done(signed)) => return token(signed),
            // The code changes with the address of this computer.
            Ok(Progress::Waiting(waiting)) if shown.as_ref() != Some(&waiting) => {
                let (code, address) =
                    (waiting.code.replace(char::is_control, " "), waiting.address);
                eprintln!(
                    "Sign in at {url}/#/people, choose \"Confirm a login\", and enter the code {code}"
                );
                eprintln!("In a browser on another computer, also enter the address {address}");
                shown = Some(waiting);
            }
            Ok(Progress::Waiting(_)) => {}
            Err(error) if is_final(&error) => {
                return Err(
                    error.context("cannot get a login code, which needs release 0.4 on the nodes")
                );
            }
            Err(error) => exit::note(&format!("trying again: {error:#}")),
        }
        // Strangers get no lasting connection, so the cluster cannot report the confirmation.
        sleep(PAUSE);
    }
    bail!("the code was not confirmed in time: run this command again")
}

fn is_final(error: &anyhow::Error) -> bool {
    let code = error.downcast_ref::<Refusal>().map(|it| it.code);
    code.is_some_and(|it| it.is_client_error() && it != StatusCode::TOO_MANY_REQUESTS)
}

fn token(signed: SignedIn) -> Result<Secret> {
    eprintln!("the sign-in is valid until {}", time(signed.expires));
    signed.token.context("the answer contains no token")
}
