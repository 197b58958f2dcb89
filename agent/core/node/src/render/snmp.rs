//! Renders the configuration of snmpd: one user of version 3, who may only read. It runs on coordinators, because only
//! their monitors have the alerts and the records of VMs.

use std::fmt::Write as _;
use std::net::IpAddr;

use trilith_config::cluster_file::monitoring::Polling;
use trilith_config::operators;

use super::{Facts, HEADER, bracketed};
use crate::ports::SNMP;
use crate::services::owned::snmp::{CONFIG, UNIT};
use crate::services::{Desired, DesiredUnit, File, Owner};

/// The root of TRILITH-MIB. Trilith has no enterprise number, so it is below `netSnmpPlaypen`, which is free for local use.
pub const ROOT: &str = "1.3.6.1.4.1.8072.9999.9999.7473";

const USER: &str = "Debian-snmp";

/// snmpd, if the cluster file has the section `snmp`.
pub fn desired(facts: Facts<'_>) -> Desired {
    let mut desired = Desired::default();
    if let Some(text) = config(facts) {
        desired.files.insert(CONFIG.into(), File::secret(text, Owner::new(USER, USER)));
        desired.units.insert(UNIT, DesiredUnit::default().restarts_on(CONFIG));
    }
    desired
}

/// The rules of the firewall. Floating addresses stay closed: managers expect one engine at an address.
pub(super) fn rules(facts: Facts<'_>) -> String {
    let (mut text, all) = (String::new(), operators::addresses(facts.node));
    for from in polling(facts).into_iter().flat_map(|it| &it.clients) {
        for own in all.iter().filter(|own| own.is_ipv6() == from.addr().is_ipv6()) {
            let ip = if own.is_ipv6() { "ip6" } else { "ip" };
            let _ =
                writeln!(text, "\t\t{ip} saddr {from} {ip} daddr {own} udp dport {SNMP} accept");
        }
    }
    text
}

fn polling(facts: Facts<'_>) -> Option<&Polling> {
    facts.config.settings.snmp.as_ref().filter(|_| facts.coordinates())
}

fn config(facts: Facts<'_>) -> Option<String> {
    let Polling { user, secret, .. } = polling(facts)?;
    let password = facts.secrets.named.get(secret)?.reveal();
    let password = password.replace('\\', "\\\\").replace('"', "\\\"");
    let endpoint = |own: IpAddr| {
        format!("{}:{}:{SNMP}", if own.is_ipv6() { "udp6" } else { "udp" }, bracketed(own))
    };
    let all: Vec<String> = operators::addresses(facts.node).into_iter().map(endpoint).collect();
    let (all, name, cluster) = (all.join(","), facts.full_name(facts.node), &facts.config.name);
    Some(format!(
        "{HEADER}agentaddress {all}
createUser \"{user}\" SHA-256 \"{password}\" AES
rouser -s usm \"{user}\" priv
sysName {name}
sysDescr Trilith cluster {cluster}
sysObjectID .{ROOT}
dontLogTCPWrappersConnects yes
pass_persist .{ROOT} /usr/lib/trilith/trilith-monitor snmp
"
    ))
}
