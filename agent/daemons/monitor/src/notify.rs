//! Sends messages to the receivers of alerts, and calls the dead man's switch.
//!
//! The leader decides. If it cannot reach a receiver, another coordinator sends for it.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use futures_util::future::{join_all, try_join_all};
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE};
use reqwest::redirect::Policy;
use reqwest::{RequestBuilder, Url};
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};
use trilith_cluster::alerts::api::{Deliveries, Delivery};
use trilith_cluster::alerts::messages::Message;
use trilith_cluster::alerts::webhooks::recognise;
use trilith_cluster::problems::line;
use trilith_config::cluster_file::LogProtocol;
use trilith_config::cluster_file::monitoring::{Destination, Hook, HookFormat, Mail, Webhook};
use trilith_types::names::{ReceiverName, SecretName};

use crate::client::{Refused, SLOW, json, outside, text};
use crate::lead;
use crate::monitor::{Monitor, every, now};

mod mail; // SMTP
mod snmp; // traps
mod syslog; // RFC 5424

/// The time limit of one message.
const LIMIT: Duration = Duration::from_secs(15);
/// The pause after a failure.
const AGAIN: Duration = Duration::from_secs(15);
/// The pause after a refused login. Many servers lock an account after a few of them.
const AFTER_DENIAL: Duration = Duration::from_mins(20);

/// The result of a message that was sent: why some of its recipients have not got it.
pub(crate) type Sent = Option<String>;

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
        timer.reset_after(if mail::is_denied(&error) { AFTER_DENIAL } else { AGAIN });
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
    let error =
        relay(monitor, &Order::Message(name.clone(), Message::new(&overview, notices.clone())))
            .await?;
    note(monitor, vec![Delivery { receiver: name.to_string(), error }]);
    monitor.state().copied.ledger.delivered(name, &notices, now());
    lead::share(monitor).await;
    for notice in notices {
        info!("sent to {name}: {notice}");
    }
    Ok(())
}

/// Keeps the results of messages for the overview, until the next message to the same receiver.
pub(crate) fn note(monitor: &Monitor, results: Vec<Delivery>) {
    let missed = &mut monitor.state().missed;
    for Delivery { receiver, error } in results {
        missed.remove(&receiver);
        missed.extend(error.map(|it| (receiver, line(&it))));
    }
}

/// Checks that a receiver accepts connections, if it uses TCP.
async fn knock(monitor: &Monitor, name: &ReceiverName) -> Result<()> {
    let server = match destination(monitor, name)? {
        Destination::Snmp(_) | Destination::Syslog(_, LogProtocol::SyslogUdp) => return Ok(()),
        Destination::Mail(Mail { server, .. }) | Destination::Syslog(server, _) => {
            server.to_string()
        }
        Destination::Webhook(Webhook { hook, .. }) => {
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
            next = Instant::now() + result.map_or(AGAIN, |_| heartbeat.every.as_duration());
        }
    }
}

/// Sends a test message from this node to every receiver.
pub(crate) async fn test(monitor: &Monitor) -> Result<Deliveries> {
    let message = &Message::test(&monitor.overview()?, now());
    let tests = monitor.settings.alerts.receivers.keys().map(|name| async move {
        let sent = send(monitor, &Order::Message(name.clone(), message.clone())).await;
        let error = sent.unwrap_or_else(|it| Some(format!("{it:#}")));
        Delivery { receiver: name.to_string(), error: error.as_deref().map(line) }
    });
    let results = join_all(tests).await;
    // Any coordinator may lead later. One that does not answer learns the state from its next message.
    let copies: Vec<_> = monitor
        .coordinators()
        .into_iter()
        .map(|id| monitor.post(id, "/tested", &results).send())
        .collect();
    join_all(copies).await;
    Ok(Deliveries { results })
}

/// Lets the first coordinator send that can. Those without the upstream network come last, because UDP reports no failure.
async fn relay(monitor: &Monitor, order: &Order) -> Result<Sent> {
    let mut all = monitor.coordinators();
    all.retain(|id| !monitor.is_away(*id));
    all.sort_by_key(|id| {
        monitor.state().copied.observed.vitals.get(id).is_none_or(|it| !it.unreached.is_empty())
    });
    let mut failure = None;
    for id in all {
        // Release 0.3 names the recipients only if there is a query.
        match json(monitor.post(id, "/send?recipients", order).timeout(SLOW)).await {
            Err(error) if !mail::is_denied(&error) => failure = failure.or(Some(error)),
            result => return result,
        }
    }
    Err(failure.unwrap_or_else(|| anyhow!("no coordinator answers")))
}

/// Sends from this node.
pub(crate) async fn send(monitor: &Monitor, order: &Order) -> Result<Sent> {
    timeout(LIMIT, Box::pin(transmit(monitor, order)))
        .await
        .map_err(|_| anyhow!("no answer within {} s", LIMIT.as_secs()))?
}

async fn transmit(monitor: &Monitor, order: &Order) -> Result<Sent> {
    let alerts = &monitor.settings.alerts;
    let Order::Message(name, message) = order else {
        let name =
            &alerts.heartbeat.as_ref().context("this node's bundle has no heartbeat")?.secret;
        return call(outside(Policy::default())?.get(secret(monitor, name)?)).await.map(|()| None);
    };
    match destination(monitor, name)? {
        Destination::Mail(to) => {
            let account = to.secret.as_ref().map(|name| secret(monitor, name)).transpose()?;
            return mail::send(to, account, &monitor.own.host, message).await;
        }
        Destination::Webhook(to) => post(monitor, to, message).await?,
        Destination::Snmp(to) => snmp::send(to, secret(monitor, &to.secret)?, message).await?,
        Destination::Syslog(address, protocol) => {
            syslog::send(address, *protocol, &monitor.own.host, message).await?;
        }
    }
    Ok(None)
}

async fn post(monitor: &Monitor, to: &Webhook, message: &Message) -> Result<()> {
    let url = Url::parse(url(monitor, &to.hook)?)?;
    let format =
        to.format.unwrap_or_else(|| recognise(url.host_str().unwrap_or_default(), url.path()));
    let token = to.token.as_ref().map(|name| secret(monitor, name)).transpose()?;
    let kind =
        if format == HookFormat::Text { "text/plain; charset=utf-8" } else { "application/json" };
    // A redirect would drop the body, and still look like a success.
    let client = outside(Policy::none())?;
    let requests = message.bodies(format, token, now()).into_iter().map(|body| {
        let request = client.post(url.clone()).header(CONTENT_TYPE, kind).body(body);
        call(match token.filter(|_| format != HookFormat::Pagerduty) {
            Some(whole) if whole.contains(' ') => request.header(AUTHORIZATION, whole.as_bytes()),
            Some(token) => request.bearer_auth(token),
            None => request,
        })
    });
    try_join_all(requests).await.map(drop)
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
