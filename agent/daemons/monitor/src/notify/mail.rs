//! Sends a message by SMTP.

use std::time::UNIX_EPOCH;

use anyhow::{Result, anyhow};
use lettre::message::header::ContentType;
use lettre::transport::smtp::extension::ClientId;
use lettre::{AsyncSmtpTransport, AsyncTransport as _, Tokio1Executor};
use trilith_core::cluster::alerts::messages::Message;
use trilith_core::config::cluster_file::monitoring::{Mail, MailEncryption};

type Transport = AsyncSmtpTransport<Tokio1Executor>;

/// `account`: `USER:PASSWORD`. `host`: the name of this node.
pub(super) async fn send(
    to: &Mail,
    account: Option<&str>,
    host: &str,
    message: &Message,
) -> Result<()> {
    // Large providers refuse mail without an ID.
    let id = format!("<{}@{host}>", UNIX_EPOCH.elapsed()?.as_nanos());
    let mut mail = lettre::Message::builder().from(to.from.as_str().parse()?).message_id(Some(id));
    for address in &to.to {
        mail = mail.to(address.as_str().parse()?);
    }
    let mail =
        mail.subject(message.subject()).header(ContentType::TEXT_PLAIN).body(message.text())?;
    let server = to.server.host.to_string();
    let mut transport = match to.encryption {
        MailEncryption::Starttls => Transport::starttls_relay(&server)?,
        MailEncryption::Tls => Transport::relay(&server)?,
        MailEncryption::None => Transport::builder_dangerous(server),
    };
    if let Some(account) = account.and_then(|it| it.split_once(':')) {
        transport = transport.credentials(account.into());
    }
    let transport: Transport =
        transport.port(to.server.port).hello_name(ClientId::Domain(host.into())).build();
    // The text of the error includes its causes.
    transport.send(mail).await.map(drop).map_err(|error| anyhow!("{error}"))
}
