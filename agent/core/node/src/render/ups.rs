//! Renders the settings for the UPS: the driver on the node that it is attached to, and the controller's way to it.

use std::collections::BTreeMap;

use trilith_config::cluster_file::ups::{Attached, Ups};
use trilith_types::names::{NutCommand, NutName};

use super::rollout::settings::{UpsEntry, UpsSource};
use super::{Facts, HEADER};
use crate::services::owned::ups::{CONFIG, DRIVER, UNIT};
use crate::services::{Desired, DesiredUnit, File};

/// The drivers that take the delays of the UPS in seconds. The first one is the default.
const USUAL: [&str; 2] = ["usbhid-ups", "nutdrv_qx"];

/// The driver, if the UPS is attached to this node.
pub fn desired(facts: Facts<'_>) -> Desired {
    let mut desired = Desired::default();
    if let Some(own) = facts.config.settings.ups.as_ref().and_then(|ups| attached(facts, ups)) {
        desired.files.insert(CONFIG.into(), File::new(config(own)));
        desired.files.insert(DRIVER.into(), File::new(format!("DRIVER={}\n", driver(own))));
        desired.units.insert(UNIT, DesiredUnit::default().restarts_on(CONFIG).restarts_on(DRIVER));
    }
    desired
}

/// The controller's settings; `None`: this node does not watch a UPS.
pub(super) fn entry(facts: Facts<'_>) -> Option<UpsEntry> {
    let ups = facts.config.settings.ups.as_ref().filter(|_| facts.coordinates())?;
    let source = if let Some(own) = attached(facts, ups) {
        UpsSource::Driver { socket: format!("/run/trilith-ups/{}-ups", driver(own)) }
    } else {
        let server = ups.server.clone()?;
        let password = |secret| facts.secrets.named.get(&secret).cloned();
        let login = server.login.and_then(|(user, secret)| Some((user, password(secret)?)));
        UpsSource::Server { address: server.address, port: server.port, name: server.name, login }
    };
    let command = ups.command.as_ref().map_or("shutdown.return", NutCommand::as_str).to_owned();
    Some(UpsEntry { source, command, after: ups.after, min_charge: ups.min_charge })
}

fn attached<'a>(facts: Facts<'_>, ups: &'a Ups) -> Option<&'a Attached> {
    ups.attached.as_ref().filter(|it| it.node == facts.node.id)
}

fn driver(own: &Attached) -> &str {
    own.driver.as_ref().map_or(USUAL[0], NutName::as_str)
}

/// `ups.conf`. The drivers' own delay of 20 or 30 s would cut the power before the nodes are off.
fn config(own: &Attached) -> String {
    let mut options = BTreeMap::from([("port", "auto")]);
    options.extend(own.options.iter().map(|(key, value)| (key.as_str(), value.as_str())));
    // Most models do not return if their delay for that is the shorter one.
    let off: u32 = options.get("offdelay").and_then(|it| it.parse().ok()).unwrap_or(120);
    let delays = [("offdelay", off), ("ondelay", off.saturating_add(60))]
        .map(|(key, it)| (key, it.to_string()));
    for (key, delay) in delays.iter().filter(|_| USUAL.contains(&driver(own))) {
        options.entry(key).or_insert(delay);
    }
    options.insert("driver", driver(own));
    let line = |(key, value): (&str, &str)| match value {
        "" => format!("{key}\n"),
        value => format!("{key} = \"{value}\"\n"),
    };
    format!("{HEADER}[ups]\n{}", options.into_iter().map(line).collect::<String>())
}
