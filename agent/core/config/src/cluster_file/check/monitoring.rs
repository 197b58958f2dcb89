//! Checks the sections `alerts` and `history`.

use trilith_types::names::{ByteSize, Period};
use trilith_types::problem::Urgency;

use super::{Check, given_or, items};
use crate::cluster_file::LogProtocol;
use crate::cluster_file::given::{Given, Table};
use crate::cluster_file::monitoring::{
    Alerts, Destination, Heartbeat, History, Hook, HookFormat, Mail, MailEncryption, Receiver,
    Snmp, Webhook,
};
use crate::cluster_file::problem::error;
use crate::cluster_file::raw::{RawFile, RawHook, RawMail, RawReceiver};
use crate::cluster_file::spots::Spot;

const DAY: u32 = 86_400;
/// The smallest space for metrics. Prometheus needs some segments of its write-ahead log.
const SMALLEST: ByteSize = ByteSize::mib(128);

pub(super) fn alerts(check: Check<'_>, file: &RawFile) -> Alerts {
    let usual = Alerts::default();
    let Some(raw) = file.alerts.get() else { return usual };
    let receivers =
        raw.receivers.get().into_iter().flat_map(Table::entries).filter_map(|(name, it)| {
            let (raw, spot) = it.at()?;
            let urgency = given_or(&raw.urgency, Urgency::Later);
            Some((name.clone(), Receiver { urgency, destination: destination(check, raw, spot)? }))
        });
    Alerts {
        receivers: receivers.collect(),
        wait: period(check, &raw.wait, [10, 3600], usual.wait),
        repeat: period(check, &raw.repeat, [60, 30 * DAY], usual.repeat),
        heartbeat: raw.heartbeat.at().filter(|it| !it.0.is_empty()).and_then(|(raw, spot)| {
            let every = period(check, &raw.every, [10, DAY], Period::seconds(300));
            Some(Heartbeat {
                secret: check.need(&raw.secret, spot, "secret", "write `secret: NAME`")?,
                every,
            })
        }),
    }
}

pub(super) fn history(check: Check<'_>, file: &RawFile) -> History {
    let usual = History::default();
    let Some(raw) = file.history.get() else { return usual };
    if let Some((_, spot)) = raw.metrics_size.at().filter(|it| it.0.bytes() < SMALLEST.bytes()) {
        check.tell(
            error(spot, format!("this size is at least {SMALLEST}"))
                .help("write a size such as 4GiB"),
        );
    }
    History {
        metrics: period(check, &raw.metrics, [DAY, 365 * DAY], usual.metrics),
        metrics_size: given_or(&raw.metrics_size, usual.metrics_size),
        events: period(check, &raw.events, [DAY, 365 * DAY], usual.events),
    }
}

fn destination(check: Check<'_>, raw: &RawReceiver, spot: Spot) -> Option<Destination> {
    match [
        raw.mail.is_absent(),
        raw.webhook.is_absent(),
        raw.snmp.is_absent(),
        raw.syslog.is_absent(),
    ] {
        [false, true, true, true] => mail(check, raw.mail.at()?).map(Destination::Mail),
        [true, false, true, true] => webhook(check, raw.webhook.at()?).map(Destination::Webhook),
        [true, true, false, true] => {
            let (raw, spot) = raw.snmp.at()?;
            let server =
                check.need(&raw.server, spot, "server", "write `server: nms.example.net:162`");
            let secret = check.need(&raw.secret, spot, "secret", "write `secret: NAME`");
            Some(Destination::Snmp(Snmp {
                server: server?,
                user: raw.user.get().cloned(),
                secret: secret?,
            }))
        }
        [true, true, true, false] => {
            let (raw, spot) = raw.syslog.at()?;
            let address = check.need(
                &raw.address,
                spot,
                "address",
                "write `address: logs.example.net:6514`",
            )?;
            Some(Destination::Syslog(address, given_or(&raw.protocol, LogProtocol::SyslogTls)))
        }
        _ => {
            let reason = "a receiver has exactly one of `mail`, `webhook`, `snmp` and `syslog`";
            check.tell(error(spot, reason).help("write a receiver for each"));
            None
        }
    }
}

fn mail(check: Check<'_>, (raw, spot): (&RawMail, Spot)) -> Option<Mail> {
    let server = check.need(&raw.server, spot, "server", "write `server: mail.example.net:587`");
    let from = check.need(&raw.from, spot, "from", "write `from: cloud@example.net`");
    if raw.to.is_absent() || raw.to.get().is_some_and(Vec::is_empty) {
        check.tell(error(spot, "the mail has no recipient").help("write `to: [ops@example.net]`"));
    }
    if let (Some((MailEncryption::None, spot)), Some(_)) = (raw.encryption.at(), raw.secret.get()) {
        check.tell(
            error(spot, "the password would be sent in plain text")
                .help("remove `encryption` or `secret`"),
        );
    }
    if let Some((url, spot)) = raw.oauth.at()
        && (raw.secret.is_absent() || !url.as_str().starts_with("https://"))
    {
        let help = "write `oauth: https://…` and `secret: NAME`";
        check.tell(error(spot, "a token needs HTTPS and the secret of a client").help(help));
    }
    let server = server?;
    let usual = if server.port == 465 { MailEncryption::Tls } else { MailEncryption::Starttls };
    let to = items(&raw.to).map(|(address, _)| address.clone()).collect();
    Some(Mail {
        server,
        encryption: given_or(&raw.encryption, usual),
        secret: raw.secret.get().cloned(),
        oauth: raw.oauth.get().cloned(),
        from: from?,
        to,
    })
}

fn webhook(check: Check<'_>, (raw, spot): (&RawHook, Spot)) -> Option<Webhook> {
    let RawHook { url, secret, format, auth_secret: token } = raw;
    if format.get() == Some(&HookFormat::Pagerduty) && token.is_absent() {
        check
            .tell(error(spot, "this format needs a routing key").help("write `auth_secret: NAME`"));
    }
    if url.is_absent() == secret.is_absent() {
        let help = "write `secret: NAME` for a URL with a key in it, otherwise `url: https://…`";
        check.tell(error(spot, "this needs exactly one of `url` and `secret`").help(help));
    }
    let hook =
        url.get().cloned().map(Hook::Url).or_else(|| secret.get().cloned().map(Hook::Secret))?;
    Some(Webhook { hook, format: format.get().copied(), token: token.get().cloned() })
}

/// A time within limits, which are in seconds.
pub(super) fn period(
    check: Check<'_>,
    given: &Given<Period>,
    limits: [u32; 2],
    usual: Period,
) -> Period {
    let [least, most] = limits.map(Period::seconds);
    let fits = |it: &Period| (least.as_duration()..=most.as_duration()).contains(&it.as_duration());
    if let Some((_, spot)) = given.at().filter(|it| !fits(it.0)) {
        check.tell(
            error(spot, format!("this time is from {least} to {most}"))
                .help(format!("write a time such as {usual}")),
        );
    }
    given_or(given, usual)
}
