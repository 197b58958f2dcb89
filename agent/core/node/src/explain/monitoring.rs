//! Explains the sections `alerts`, `snmp` and `history`.

use trilith_config::cluster_file::Config;
use trilith_config::cluster_file::monitoring::{Alerts, Destination, History, Polling, Snmp};

use super::{Fact, Section, fact, list, section, setting};
use crate::render::monitor::snmp_engine;

pub(super) fn monitoring(config: &Config) -> Section {
    let Alerts { wait, repeat, receivers, heartbeat } = &config.settings.alerts;
    let History { metrics, metrics_size, events } = &config.settings.history;
    let (alerts, history) = (Alerts::default(), History::default());
    let mut facts = vec![
        setting("alerts wait", wait, &alerts.wait),
        setting("alerts repeat", repeat, &alerts.repeat),
    ];
    if receivers.is_empty() {
        facts.push(fact("alerts to", "nobody", "no receiver is given"));
    }
    facts.extend(receivers.iter().map(|(name, it)| {
        let value = match &it.destination {
            Destination::Mail(mail) => format!("{} through {}", list(&mail.to, ""), mail.server),
            Destination::Webhook(webhook) => webhook.hook.to_string(),
            Destination::Snmp(Snmp { server, user: None, .. }) => format!("{server} by SNMP 2c"),
            Destination::Snmp(Snmp { server, user: Some(user), .. }) => {
                format!("{server} by SNMP 3, user {user}, engine ID {}", snmp_engine(&config.name))
            }
            Destination::Syslog(address, _) => format!("{address} by syslog"),
        };
        fact(
            format!("alerts to {name}"),
            value,
            format!("those with the urgency `{}` or a higher one", it.urgency),
        )
    }));
    facts.extend(heartbeat.iter().map(|it| {
        fact(
            "heartbeat",
            format!("the URL in the secret {}, every {}", it.secret, it.every),
            "given",
        )
    }));
    facts.extend(config.settings.snmp.as_ref().map(polling));
    facts.push(setting("metrics kept", metrics, &history.metrics));
    facts.push(setting("metrics at most", metrics_size, &history.metrics_size));
    facts.push(setting("events kept", events, &history.events));
    section("monitoring", facts)
}

fn polling(Polling { clients, user, secret }: &Polling) -> Fact {
    let value = format!("from {}, user {user}, secret {secret}", list(clients, ""));
    fact("SNMP polling", value, "given; only coordinators answer")
}
