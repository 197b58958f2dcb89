//! Sends a message by SMTP.

use std::time::UNIX_EPOCH;

use anyhow::{Context as _, Error, Result, anyhow, ensure};
use axum::http::StatusCode;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::{Credentials, DEFAULT_MECHANISMS, Mechanism};
use lettre::transport::smtp::client::{AsyncSmtpConnection as Connection, TlsParameters};
use lettre::transport::smtp::extension::ClientId;
use lettre::transport::smtp::{self, commands};
use reqwest::header::CONTENT_TYPE;
use reqwest::redirect::Policy;
use serde_json::Value;
use trilith_cluster::alerts::messages::Message;
use trilith_config::cluster_file::monitoring::{Mail, MailEncryption};

use super::{LIMIT, Sent};
use crate::client::{Refused, json, outside};

#[cfg(test)]
mod tests;

/// The scope of a token for SMTP in Microsoft 365.
const SCOPE: &str = "https://outlook.office365.com/.default";

/// `account`: `USER:PASSWORD`, or the ID and the secret of a client of OAuth. `host`: the name of this node.
pub(super) async fn send(
    to: &Mail,
    account: Option<&str>,
    host: &str,
    message: &Message,
) -> Result<Sent> {
    // Large providers refuse mail without an ID.
    let id = format!("<{}@{host}>", UNIX_EPOCH.elapsed()?.as_nanos());
    let mut mail = lettre::Message::builder().from(to.from.as_str().parse()?).message_id(Some(id));
    for address in &to.to {
        mail = mail.to(address.as_str().parse()?);
    }
    let mail =
        mail.subject(message.subject()).header(ContentType::TEXT_PLAIN).body(message.text())?;
    let mut server = connect(to, host).await.map_err(flat)?;
    if let Some(account) = account.and_then(|it| it.split_once(':')) {
        log_in(&mut server, to, account).await?;
    }
    // lettre's transport does not report which recipients the server has refused.
    let (envelope, mut refused) = (mail.envelope(), Vec::new());
    server
        .command(commands::Mail::new(envelope.from().cloned(), Vec::new()))
        .await
        .map_err(flat)?;
    for address in envelope.to() {
        match server.command(commands::Rcpt::new(address.clone(), Vec::new())).await {
            Err(error) if error.status().is_some() => refused.push(format!("{address} ({error})")),
            answer => drop(answer.map_err(flat)?),
        }
    }
    let reason = format!("the server refuses {}", refused.join(", "));
    ensure!(refused.len() < envelope.to().len(), reason);
    let answer = server.command(commands::Data).await.map_err(flat)?;
    ensure!(answer.has_code(354), "the server answers {} to DATA", answer.code());
    server.message(&mail.formatted()).await.map_err(flat)?;
    // The server has the mail, so an error must not cause a second one.
    let _ = server.quit().await;
    Ok((!refused.is_empty()).then(|| format!("{reason}; the other recipients get the mail")))
}

/// Whether a server has refused the account. Further tries could lock it.
pub(super) fn is_denied(error: &Error) -> bool {
    matches!(error.downcast_ref(), Some(Refused(StatusCode::UNAUTHORIZED, _)))
}

fn denied(reason: &str) -> Error {
    Refused(StatusCode::UNAUTHORIZED, format!("the login is refused: {reason}")).into()
}

/// The text of lettre's errors includes their causes.
fn flat(error: impl std::fmt::Display) -> Error {
    anyhow!("{error}")
}

async fn connect(to: &Mail, host: &str) -> Result<Connection, smtp::Error> {
    let (name, hello) = (to.server.host.to_string(), ClientId::Domain(host.into()));
    let tls = |kind| (to.encryption == kind).then(|| TlsParameters::new(name.clone())).transpose();
    let (first, later) = (tls(MailEncryption::Tls)?, tls(MailEncryption::Starttls)?);
    let address = (name.as_str(), to.server.port);
    let mut server = Connection::connect_tokio1(address, Some(LIMIT), &hello, first, None).await?;
    if let Some(tls) = later {
        server.starttls(tls, &hello).await?;
    }
    Ok(server)
}

async fn log_in(server: &mut Connection, to: &Mail, account: (&str, &str)) -> Result<()> {
    let answer = if let Some(url) = &to.oauth {
        let account = Credentials::new(to.from.to_string(), token(url.as_str(), account).await?);
        server.auth(&[Mechanism::Xoauth2], &account).await
    } else {
        server.auth(DEFAULT_MECHANISMS, &account.into()).await
    };
    answer
        .map(drop)
        .map_err(|it| if it.is_permanent() { denied(&it.to_string()) } else { flat(it) })
}

/// Gets an access token with the credentials of a client (RFC 6749, 4.4).
async fn token(url: &str, (id, secret): (&str, &str)) -> Result<String> {
    let fields = [
        ("grant_type", "client_credentials"),
        ("client_id", id),
        ("client_secret", secret),
        ("scope", SCOPE),
    ];
    let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
    let request = outside(Policy::none())?
        .post(url)
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
    // Only the code of a refusal is kept, because its text may repeat the secret.
    let answer: Value = json(request.body(form)).await.map_err(|error| match error.downcast() {
        Ok(Refused(StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED, text)) => {
            let answer: Value = serde_json::from_str(&text).unwrap_or_default();
            denied(&format!(
                "{url} gives no token: {:.40}",
                answer["error"].as_str().unwrap_or("no reason")
            ))
        }
        Ok(Refused(status, _)) => anyhow!("{url} answers {status}"),
        Err(error) => error.context(format!("cannot get a token from {url}")),
    })?;
    Ok(answer["access_token"]
        .as_str()
        .with_context(|| format!("the answer of {url} has no token"))?
        .into())
}
