//! Sends one syslog message for each alert (RFC 5424).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::SystemTime;

use anyhow::{Context as _, Result};
use rustls::ClientConfig;
use rustls_platform_verifier::ConfigVerifierExt as _;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, copy, sink};
use tokio::net::{TcpStream, UdpSocket, lookup_host};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use trilith_cluster::alerts::messages::{Event, Message, Notice};
use trilith_cluster::problems::line;
use trilith_config::cluster_file::LogProtocol;
use trilith_types::names::Endpoint;
use trilith_types::problem::Urgency;
use trilith_types::utc;

/// The facility `daemon`.
const FACILITY: u8 = 3;

/// `host`: the name of this node.
pub(super) async fn send(
    to: &Endpoint,
    protocol: LogProtocol,
    host: &str,
    message: &Message,
) -> Result<()> {
    let lines: Vec<String> = message.alerts.iter().map(|it| text(host, message, it)).collect();
    let server = (to.host.to_string(), to.port);
    match protocol {
        LogProtocol::SyslogTcp => write(TcpStream::connect(server).await?, &lines).await,
        LogProtocol::SyslogTls => {
            let tls = TlsConnector::from(Arc::new(ClientConfig::with_platform_verifier()?));
            let stream = TcpStream::connect(&server).await?;
            write(tls.connect(server.0.try_into()?, stream).await?, &lines).await
        }
        LogProtocol::SyslogUdp => {
            let address = lookup_host(server).await?.next().context("the name has no address")?;
            let any: IpAddr = if address.is_ipv4() {
                Ipv4Addr::UNSPECIFIED.into()
            } else {
                Ipv6Addr::UNSPECIFIED.into()
            };
            let socket = UdpSocket::bind((any, 0)).await?;
            for line in &lines {
                socket.send_to(line.as_bytes(), address).await?;
            }
            Ok(())
        }
    }
}

/// Writes messages with their lengths (RFC 6587, 3.4.1).
async fn write(mut stream: impl AsyncRead + AsyncWrite + Unpin, lines: &[String]) -> Result<()> {
    for line in lines {
        stream.write_all(format!("{} {line}", line.len()).as_bytes()).await?;
    }
    stream.shutdown().await?;
    // Closing a socket with unread data, such as a TLS ticket, resets the connection, and the server may lose the messages.
    let _ = timeout(super::LIMIT / 5, copy(&mut stream, &mut sink())).await;
    Ok(())
}

fn text(host: &str, message: &Message, notice: &Notice) -> String {
    let severity = match notice.problem.urgency {
        _ if matches!(notice.event, Event::Ended | Event::Test) => 5,
        Urgency::Outage => 2,
        Urgency::Risk => 3,
        Urgency::Later => 4,
    };
    let details = notice
        .details()
        .into_iter()
        .filter(|it| it.0 != "also")
        .map(|(name, value)| format!("{name}: {value}"));
    let text = std::iter::once(notice.to_string())
        .chain(details)
        .map(|it| line(&it))
        .collect::<Vec<_>>()
        .join("; ");
    let time = utc::format_system(SystemTime::now());
    format!(
        "<{}>1 {time} {host} trilith-alert - {:.32} - {}: {text}",
        FACILITY * 8 + severity,
        notice.problem.id,
        message.cluster
    )
}
