//! Changes of the cluster file that destroy data, or lower redundancy or protection. They need a confirmation.
//!
//! The rules compare the values that are in effect, so they also see a key that is removed or inherited.

mod nodes; // disks, fencing and links of single nodes
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt;

use serde::Serialize;
use trilith_config::cluster_file::monitoring::{Destination, MailEncryption, Receiver};
use trilith_config::cluster_file::ups::Ups;
use trilith_config::cluster_file::{
    Config, FailureDomain, LogProtocol, NetworkName, Settings, VmNetworks,
};
use trilith_types::backups::{Schedule, Target};
use trilith_types::names::Span;

use crate::shutdown::ups::NO_COMMAND;

pub use nodes::of_installation;

/// A change that needs a confirmation.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Loss {
    /// The key of the cluster file.
    pub key: String,
    /// The consequence of its change.
    pub consequence: String,
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.key, self.consequence)
    }
}

/// The losses when the cluster file `after` replaces `before`.
pub fn between(before: &Config, after: &Config) -> Vec<Loss> {
    let (mut all, old, new) = (Losses::default(), &before.settings, &after.settings);
    all.copies(old, after);
    all.availability(before, after);
    all.backups(old, new);
    all.history(old, new);
    all.alerts(old, new);
    all.declined(old, new);
    all.vm_networks(&old.vm_networks, &new.vm_networks);
    all.nfs_servers(before, after);
    all.outside(old, new);
    all.0.extend(nodes::between(before, after));
    all.0
}

#[derive(Default)]
struct Losses(Vec<Loss>);

impl Losses {
    fn add(&mut self, applies: bool, key: &str, consequence: &str) {
        self.0.extend(applies.then(|| Loss { key: key.into(), consequence: consequence.into() }));
    }

    /// Runs rules whose keys are below this one.
    fn below(&mut self, key: &str, rules: impl FnOnce(&mut Self)) {
        let mut inner = Self::default();
        rules(&mut inner);
        let prefixed = |loss: Loss| Loss { key: format!("{key}{}", loss.key), ..loss };
        self.0.extend(inner.0.into_iter().map(prefixed));
    }

    fn copies(&mut self, old: &Settings, after: &Config) {
        let new = &after.settings;
        let (was, is) = (old.ceph.pool, new.ceph.pool);
        let effect = match is.size {
            1 => "one lost disk loses data",
            _ => "fewer disks can be lost without a loss of data",
        };
        let copies = format!("Ceph keeps {} of {} copies: {effect}", is.size, was.size);
        self.add(is.size < was.size, "ceph.pool.size", &copies);
        let writes = "Ceph accepts writes with fewer copies, which a further failure can lose";
        self.add(is.min_size < was.min_size, "ceph.pool.min_size", writes);
        let stop = format!(
            "all disks of VMs stop until their data has {0} copies: first apply `size: {0}` with `min_size: {1}`",
            is.min_size, was.size
        );
        self.add(is.min_size > was.size, "ceph.pool.min_size", &stop);
        let (was, is) = (&old.ceph.failure_domain, &new.ceph.failure_domain);
        let shares_nodes = *is == FailureDomain::Osd && !after.keeps_four_copies();
        let is_narrower = was != is && (shares_nodes || matches!(was, FailureDomain::Label(_)));
        let together = format!("one {was} can have all copies of some data");
        self.add(is_narrower, "ceph.failure_domain", &together);
        let (was, is) = (old.postgres.patroni, new.postgres.patroni);
        let commits = "a failure of the Postgres leader can lose more commits";
        self.add(was.synchronous && !is.synchronous, "postgres.patroni.synchronous", commits);
        self.add(is.max_lag > was.max_lag, "postgres.patroni.max_lag", commits);
    }

    fn availability(&mut self, before: &Config, after: &Config) {
        let (old, new) = (&before.settings, &after.settings);
        let fewer = after.full_coordinators().count() < before.full_coordinators().count()
            || after.coordinators.len() < before.coordinators.len();
        self.add(fewer, "coordinators", "the records and databases have fewer copies");
        let room = "the VMs of a failed node may find no room on the others";
        self.add(new.survive < old.survive, "vms.survive", room);
        let (was, is) = (old.availability, new.availability);
        let stay = "the VMs of a failed node no longer start elsewhere by themselves";
        self.add(was.fencing && !is.fencing, "availability.fencing", stay);
        let cut = "a server that restarts slowly, as in a firmware update, loses its power sooner";
        self.add(is.boot_time < was.boot_time, "availability.boot_time", cut);
        let blackout = "a power failure ends VMs and nodes without a shutdown";
        self.add(old.ups.is_some() && new.ups.is_none(), "ups", blackout);
        if let Some((was, is)) = old.ups.as_ref().zip(new.ups.as_ref()) {
            let commands = |ups: &Ups| ups.attached.is_some() || ups.secret().is_some();
            let stay_on = "the nodes stay on until the battery is empty";
            self.add(commands(was) && !commands(is), "ups.server.user", stay_on);
            let is_none =
                |ups: &Ups| ups.command.as_ref().is_some_and(|it| it.as_str() == NO_COMMAND);
            self.add(commands(was) && !is_none(was) && is_none(is), "ups.command", stay_on);
            let early = "VMs start with less charge for the next power failure";
            self.add(is.min_charge < was.min_charge, "ups.min_charge", early);
        }
        for name in NetworkName::ALL {
            let count = |config: &Config| {
                let own = config.networks.get(name).filter(|network| network.name == name)?;
                Some(own.subnets.iter().filter_map(|subnet| subnet.floating).count())
            };
            let is_gone = count(before).zip(count(after)).is_some_and(|(was, is)| is < was);
            let silent = "a floating address no longer answers";
            self.add(is_gone, &format!("networks.{name}"), silent);
        }
    }

    fn backups(&mut self, old: &Settings, new: &Settings) {
        let (old, new) = (&old.backups, &new.backups);
        for (name, was) in old.targets.iter().filter(|(_, target)| !target.is_read_only()) {
            let is = new.targets.get(name);
            self.below(&format!("backups.targets.{name}"), |all| all.target(was, is));
        }
        for (name, was) in &old.schedules {
            let is = new.schedules.get(name);
            self.below(&format!("backups.schedules.{name}"), |all| all.schedule(was, is));
        }
    }

    fn target(&mut self, was: &Target, is: Option<&Target>) {
        let place = was.location.to_string();
        let Some(is) = is.filter(|target| target.location.to_string() == place) else {
            let gone = format!("the cluster no longer writes or restores the backups on {place}");
            return self.add(true, "", &gone);
        };
        self.add(is.is_read_only(), "", "the target is only read, and gets no more backups");
        let is_rarer = is.verify.unwrap_or(u64::MAX) > was.verify.unwrap_or(u64::MAX);
        self.add(is_rarer, ".verify", "damaged backups are found later, or never");
    }

    fn schedule(&mut self, was: &Schedule, is: Option<&Schedule>) {
        let Some(is) = is else {
            return self.add(true, "", "its VMs get no more backups from this schedule");
        };
        let mut numbers = was.keep.numbers().into_iter().zip(is.keep.numbers());
        let deleted = "the next run deletes older backups for good";
        self.add(numbers.any(|((_, was), (_, is))| is < was), ".keep", deleted);
        let only_last = is.keep.daily == 0 && is.keep.weekly == 0 && is.keep.monthly == 0;
        let span = |it: &Schedule| it.every * u64::from(it.keep.last.max(1));
        let is_shorter = is.every < was.every && only_last && span(is) < span(was);
        self.add(is_shorter, ".every", "the backups that `keep.last` keeps reach back less far");
        self.add(is.every > was.every, ".every", "a restore can lack more of the last changes");
        self.add(is.to != was.to, ".to", &format!("{} gets no more backups from it", was.to));
        let left_out = "VMs without the new labels get no more backups from this schedule";
        self.add(!is.includes(&was.labels), ".labels", left_out);
        self.add(was.prove && !is.prove, ".prove", "restores are no longer tested");
    }

    fn history(&mut self, old: &Settings, new: &Settings) {
        let (was, is) = (old.history, new.history);
        let metrics = "older metrics are deleted for good";
        self.add(is.metrics < was.metrics, "history.metrics", metrics);
        self.add(is.metrics_size < was.metrics_size, "history.metrics_size", metrics);
        let events = "older tasks, requests and alerts are deleted for good";
        self.add(is.events < was.events, "history.events", events);
        let (was, is) = (&old.logging, &new.logging);
        self.add(is.keep < was.keep, "logging.keep", "older logs are deleted for good");
        let local = "the logs of a node are lost with it";
        self.add(was.remote.is_some() && is.remote.is_none(), "logging.remote", local);
        if let Some((was, is)) = was.remote.as_ref().zip(is.remote.as_ref()) {
            let is_plain = was.protocol == LogProtocol::SyslogTls && is.protocol != was.protocol;
            self.add(is_plain, "logging.remote.protocol", "logs are sent without encryption");
        }
    }

    fn alerts(&mut self, old: &Settings, new: &Settings) {
        let (old, new) = (&old.alerts, &new.alerts);
        for (name, was) in &old.receivers {
            let is = new.receivers.get(name);
            self.below(&format!("alerts.receivers.{name}"), |all| all.receiver(was, is));
        }
        let silent = "an outage of the whole cluster is no longer reported";
        self.add(old.heartbeat.is_some() && new.heartbeat.is_none(), "alerts.heartbeat", silent);
    }

    fn receiver(&mut self, was: &Receiver, is: Option<&Receiver>) {
        let Some(is) = is else { return self.add(true, "", "it gets no more alerts") };
        // The most urgent value is the first.
        let fewer = format!("it no longer gets alerts of the urgency `{}`", was.urgency);
        self.add(is.urgency < was.urgency, ".urgency", &fewer);
        let is_plain = is_encrypted(&was.destination) && !is_encrypted(&is.destination);
        self.add(is_plain, "", "alerts are sent without encryption");
        if let (Destination::Mail(was), Destination::Mail(is)) = (&was.destination, &is.destination)
        {
            for address in &was.to {
                let gone = format!("{address} gets no more alerts");
                self.add(!is.to.contains(address), ".mail.to", &gone);
            }
        }
    }

    fn declined(&mut self, old: &Settings, new: &Settings) {
        let (was, is) = (&old.declined, &new.declined);
        let is_wider = is.backups.as_ref().is_some_and(|labels| was.needs_backup(labels));
        self.add(is_wider, "backups", "the status no longer reports some VMs without a backup");
        let silent = "the status no longer reports that alerts reach no person";
        self.add(!was.receivers && is.receivers, "alerts.receivers", silent);
        let unnoticed =
            "the status no longer reports that an outage of the whole cluster raises no alert";
        self.add(!was.heartbeat && is.heartbeat, "alerts.heartbeat", unnoticed);
    }

    fn vm_networks(&mut self, old: &VmNetworks, new: &VmNetworks) {
        let covers = |all: &[Span], span: &Span| {
            span.all().all(|number| all.iter().any(|it| it.contains(number)))
        };
        let cut = "VMs in networks that depend on it lose their connections";
        for (name, was) in &old.trunks {
            let stays = new.trunks.get(name).is_some_and(|is| {
                is.virtual_functions >= was.virtual_functions
                    && was.vlans.iter().all(|span| covers(&is.vlans, span))
            });
            self.add(!stays, &format!("vm_networks.trunks.{name}"), cut);
        }
        self.add(!covers(&[new.vnis], &old.vnis), "vm_networks.vnis", cut);
        let stays = old.routed.iter().all(|was| new.routed.iter().any(|is| is.contains(was)));
        self.add(!stays, "vm_networks.routed", cut);
        self.add(old.nat && !new.nat, "vm_networks.nat", cut);
    }

    /// Names the NFS servers from which the nodes begin to keep VMs, because they have backups.
    fn nfs_servers(&mut self, before: &Config, after: &Config) {
        let blocked = before.site().nfs;
        let servers = after.site().nfs.into_iter().filter(|it| !blocked.contains(it));
        let consequences = servers.map(|server| match server.prefix_len() {
            0 => "lose their NFS mounts from all servers: name the target's server by its address"
                .to_owned(),
            _ => format!("can no longer mount NFS from {}, or have that address", server.addr()),
        });
        for consequence in consequences.collect::<BTreeSet<String>>() {
            let vms =
                "VMs behind NAT, and those on `upstream` without the label `trilith.router=on`,";
            self.add(true, "backups.targets", &format!("{vms} {consequence}"));
        }
    }

    /// Compares the settings for routers, DNS, releases and sign-ins.
    fn outside(&mut self, old: &Settings, new: &Settings) {
        for was in old.frr.iter().flat_map(|frr| &frr.peers) {
            let mut peers = new.frr.iter().flat_map(|frr| &frr.peers);
            let (is, router) = (peers.find(|peer| peer.address == was.address), was.address);
            self.add(is.is_none(), "frr.peers", &format!("{router} loses its routes to VMs"));
            let is_open = was.secret.is_some() && is.is_some_and(|peer| peer.secret.is_none());
            self.add(is_open, "frr.peers", &format!("the session with {router} has no password"));
        }
        if let Some(is) = &new.dns {
            let was = old.dns.as_ref();
            for (name, domain) in was.iter().flat_map(|dns| &dns.networks) {
                let (key, stays) = ("dns.publish.networks", is.networks.get(name) == Some(domain));
                self.add(!stays, key, &format!("the names of the VMs of {name} leave {domain}"));
            }
            let moves = was.is_some_and(|it| it.server.address != is.server.address);
            let left = "if this is another server, the present one keeps outdated records";
            self.add(moves, "dns.publish.server", left);
            for id in &is.inherit {
                let is_new = was.is_none_or(|dns| !dns.inherit.contains(id));
                let taken = format!("records of the installation {id} are changed or deleted");
                self.add(is_new, "dns.publish.inherit", &taken);
            }
        }
        let updates = old.update.as_ref().zip(new.update.as_ref());
        let keys = "the nodes accept the releases of other keys, and not those of the present ones";
        self.add(updates.is_some_and(|(was, is)| was.trust != is.trust), "update.trust", keys);
        let has_oidc = |it: &Settings| it.api.as_ref().is_some_and(|api| api.oidc.is_some());
        let locked_out = "the people of the provider can no longer sign in";
        self.add(has_oidc(old) && !has_oidc(new), "api.oidc", locked_out);
    }
}

/// Whether the cluster file lets a receiver use encryption. The URL of a webhook may be a secret.
fn is_encrypted(destination: &Destination) -> bool {
    match destination {
        Destination::Mail(mail) => mail.encryption != MailEncryption::None,
        Destination::Webhook(webhook) => !webhook.hook.to_string().starts_with("http://"),
        Destination::Snmp(snmp) => snmp.user.is_some(),
        Destination::Syslog(_, protocol) => *protocol == LogProtocol::SyslogTls,
    }
}
