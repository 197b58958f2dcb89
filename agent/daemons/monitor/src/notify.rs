//! Sends messages to the receivers of alerts, and calls the dead man's switch.
//!
//! The leader decides. If it cannot reach a receiver, another coordinator sends for it.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use futures_util::future::join_all;
use reqwest::redirect::Policy;
use reqwest::{RequestBuilder, Url};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};
use trilith_core::cluster::alerts::api::{Deliveries, Delivery};
use trilith_core::cluster::alerts::messages::Message;
use trilith_core::cluster::history::line;
use trilith_core::config::cluster_file::LogProtocol;
use trilith_core::config::cluster_file::monitoring::{Destination, Hook, Mail};
use trilith_core::types::names::{ReceiverName, SecretName};

use crate::client::{Refused, SLOW, first, outside, text, with_json};
use crate::lead;
use crate::monitor::{Monitor, every, now};

mod mail; // SMTP
mod snmp; // traps
mod syslog; // RFC 5424

/// The time limit of one message.
const LIMIT: Duration = Duration::from_secs(15);
/// The pause after a failure.
const AGAIN: Duration = Duration::from_secs(15);

/// Something to send.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Order {
    Message(ReceiverName, Message),
    Heartbeat,
}

/// Runs until the program ends. Each receiver has a loop of its own, so that a slow one delays no other.
pub(crate) async fn run(monitor: &Monitor) {
    let receivers = monitor.settings.alerts.receivers.keys().map(|name| serve(monitor, name));
    tokio::join!(join_all(receivers), heartbeat(monitor));
}

async fn serve(monitor: &Monitor, name: &ReceiverName) {
    let mut timer = every(1);
    loop {
        timer.tick().await;
        let Err(error) = deliver(monitor, name).await else {
            monitor.state().undelivered.remove(name.as_str());
            continue;
        };
        let reason = line(&format!("{error:#}"));
        if monitor.state().undelivered.insert(name.to_string(), reason.clone()).is_none() {
            warn!("cannot send alerts to {name}: {reason}");
        }
        timer.reset_after(AGAIN);
    }
}

/// Sends the message that is due, if there is one.
async fn deliver(monitor: &Monitor, name: &ReceiverName) -> Result<()> {
    let due = || {
        let all = monitor.state().copied.ledger.due(name, &monitor.settings.alerts, now());
        (monitor.standing().leads && !all.is_empty()).then_some(all)
    };
    if due().is_some() && !monitor.state().has_majority {
        knock(monitor, name).await?;
        // The network may have just returned for several leaders. In this time they agree on one.
        sleep(AGAIN).await;
    }
    let Some((notices, overview)) = due().and_then(|it| Some((it, monitor.overview().ok()?)))
    else {
        return Ok(());
    };
    relay(monitor, &Order::Message(name.clone(), Message::new(&overview, notices.clone()))).await?;
    monitor.state().copied.ledger.delivered(name, &notices, now());
    lead::share(monitor).await;
    for notice in notices {
        info!("sent to {name}: {notice}");
    }
    Ok(())
}

/// Checks that a receiver accepts connections, if it uses TCP.
async fn knock(monitor: &Monitor, name: &ReceiverName) -> Result<()> {
    let server = match destination(monitor, name)? {
        Destination::Snmp(_) | Destination::Syslog(_, LogProtocol::SyslogUdp) => return Ok(()),
        Destination::Mail(Mail { server, .. }) | Destination::Syslog(server, _) => {
            server.to_string()
        }
        Destination::Webhook(hook) => {
            let url = Url::parse(url(monitor, hook)?)?;
            format!(
                "{}:{}",
                url.host_str().unwrap_or_default(),
                url.port_or_known_default().unwrap_or_default()
            )
        }
    };
    timeout(LIMIT, TcpStream::connect(server)).await.ok().context("no answer in time")??;
    Ok(())
}

fn destination<'a>(monitor: &'a Monitor, name: &ReceiverName) -> Result<&'a Destination> {
    Ok(&monitor
        .settings
        .alerts
        .receivers
        .get(name)
        .context("this node's bundle has no such receiver")?
        .destination)
}

/// Calls the dead man's switch while this node leads a majority and has a fresh overview.
async fn heartbeat(monitor: &Monitor) {
    let Some(heartbeat) = &monitor.settings.alerts.heartbeat else { return };
    let (mut timer, mut next) = (every(2), Instant::now());
    loop {
        timer.tick().await;
        if Instant::now() >= next
            && monitor.standing().leads
            && monitor.overview().is_ok()
            && monitor.state().has_majority
        {
            let result = relay(monitor, &Order::Heartbeat)
                .await
                .inspect_err(|it| warn!("cannot send the heartbeat: {it:#}"));
            next = Instant::now() + result.map_or(AGAIN, |()| heartbeat.every.as_duration());
        }
    }
}

/// Sends a test message from this node to every receiver.
pub(crate) async fn test(monitor: &Monitor) -> Result<Deliveries> {
    let message = &Message::test(&monitor.overview()?, now());
    let tests = monitor.settings.alerts.receivers.keys().map(|name| async move {
        let error = send(monitor, &Order::Message(name.clone(), message.clone())).await.err();
        Delivery { receiver: name.to_string(), error: error.map(|it| line(&format!("{it:#}"))) }
    });
    Ok(Deliveries { results: join_all(tests).await })
}

/// Lets the first coordinator send that can. Those without the upstream network come last, because UDP reports no failure.
async fn relay(monitor: &Monitor, order: &Order) -> Result<()> {
    let mut all = monitor.coordinators();
    all.retain(|id| !monitor.is_away(*id));
    all.sort_by_key(|id| {
        monitor.state().copied.observed.vitals.get(id).is_none_or(|it| !it.unreached.is_empty())
    });
    first(all.into_iter().map(|id| monitor.post(id, "/send", order).timeout(SLOW)).collect()).await
}

/// Sends from this node.
pub(crate) async fn send(monitor: &Monitor, order: &Order) -> Result<()> {
    timeout(LIMIT, Box::pin(transmit(monitor, order)))
        .await
        .map_err(|_| anyhow!("no answer within {} s", LIMIT.as_secs()))?
}

async fn transmit(monitor: &Monitor, order: &Order) -> Result<()> {
    let alerts = &monitor.settings.alerts;
    let Order::Message(name, message) = order else {
        let name =
            &alerts.heartbeat.as_ref().context("this node's bundle has no heartbeat")?.secret;
        return call(outside(Policy::default())?.get(secret(monitor, name)?)).await;
    };
    match destination(monitor, name)? {
        Destination::Mail(to) => {
            let account = to.secret.as_ref().map(|name| secret(monitor, name)).transpose()?;
            mail::send(to, account, &monitor.own.host, message).await
        }
        Destination::Webhook(hook) => {
            let mut body = json!(message);
            // Chat services show this field.
            body["text"] = message.text().into();
            // A redirect would drop the body, and still look like a success.
            call(with_json(outside(Policy::none())?.post(url(monitor, hook)?), &body)).await
        }
        Destination::Snmp(to) => snmp::send(to, secret(monitor, &to.secret)?, message).await,
        Destination::Syslog(address, protocol) => {
            syslog::send(address, *protocol, &monitor.own.host, message).await
        }
    }
}

/// Sends a request. The text of a refusal is dropped, because it may repeat the secret URL.
async fn call(request: RequestBuilder) -> Result<()> {
    text(request).await.map(drop).map_err(|error| match error.downcast() {
        Ok(Refused(status, _)) => anyhow!("the server answers {status}"),
        Err(error) => error,
    })
}

fn url<'a>(monitor: &'a Monitor, hook: &'a Hook) -> Result<&'a str> {
    match hook {
        Hook::Url(url) => Ok(url.as_str()),
        Hook::Secret(name) => secret(monitor, name),
    }
}

fn secret<'a>(monitor: &'a Monitor, name: &SecretName) -> Result<&'a str> {
    Ok(monitor
        .settings
        .secrets
        .get(name)
        .with_context(|| format!("the node bundle lacks the secret {name}"))?
        .reveal())
}
