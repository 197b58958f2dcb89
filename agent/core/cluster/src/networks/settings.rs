//! Changes the domain, the reserved addresses and the ACL of a network. Only releases with format 8 know them.

use std::net::IpAddr;

use trilith_node::vm_networks::answers::DOMAIN;
use trilith_types::names::{DomainName, NetName};
use trilith_types::networks::addresses::is_host;
use trilith_types::networks::{Exit, Network, Records, Reservation, Site};

use super::api::{ChangeNetwork, NewAclRule};
use super::changes::MOST_RULES;
use crate::networks::changes::ObjectChanges as _;
use crate::records::Refusal::{self, Conflict, Missing, Wrong};

/// Maximum of reserved addresses in a network. They are part of its record.
const MOST_RESERVED: usize = 1000;
/// The longest domain. With the name of a VM, it must fit into the smallest answer of DHCP.
const LONGEST_DOMAIN: usize = 72;

/// The settings of the networks in the records.
#[easy_ext::ext(NetworkSettings)]
pub impl Records {
    /// The settings that a network has unless a request names others.
    fn usual_settings(&self, name: &NetName, site: &Site) -> ChangeNetwork {
        let mut subnets = self.networks.get(name).into_iter().flat_map(|it| &it.subnets);
        let has_nat = site.nat && subnets.any(|it| site.has_gateway(it.net.addr()));
        ChangeNetwork {
            exit: Some(if has_nat { Exit::Nat } else { Exit::None }),
            domain: format!("{name}.{DOMAIN}").try_into().ok(),
            reserved: Some(Vec::new()),
            acl: Some(Vec::new()),
        }
    }

    /// Replaces the settings of a network that a request has.
    fn change_network(
        &mut self,
        name: &NetName,
        change: &ChangeNetwork,
        site: &Site,
    ) -> Result<(), Refusal> {
        let ChangeNetwork { exit, domain, reserved, acl } = change;
        exit.map_or(Ok(()), |exit| self.set_exit(name, exit, site))?;
        let network = self.network_mut(name)?;
        network.set_domain(domain.as_ref())?;
        if let Some(rules) = acl {
            network.acl.clear();
            for rule in rules {
                network.add_rule(&NewAclRule { rule: rule.clone(), before: None })?;
            }
        }
        let Some(mut new) = reserved.clone() else { return Ok(()) };
        network.reserved.retain(|it| new.contains(it));
        new.retain(|it| !network.reserved.contains(it));
        new.into_iter().try_for_each(|it| self.reserve(name, it))
    }

    /// Finds a network, to change it.
    fn network_mut(&mut self, name: &NetName) -> Result<&mut Network, Refusal> {
        self.networks.get_mut(name).ok_or_else(|| Missing("network", name.to_string()))
    }

    /// Reserves an address. A repetition changes nothing.
    fn reserve(&mut self, name: &NetName, new: Reservation) -> Result<(), Refusal> {
        let Reservation { address, mac } = new;
        let ports = self.ports.values().filter(|it| it.network == *name);
        let mut others: Vec<_> = ports
            .filter_map(|it| {
                Some(Reservation { address: it.address_like(address)?, mac: Some(it.mac) })
            })
            .collect();
        let network = self.network_mut(name)?;
        if !network.subnets.iter().any(|it| is_host(it.net, address) && it.gateway != Some(address))
        {
            return Err(Wrong(format!("{address} is no address for a VM in the network {name}")));
        }
        others
            .extend(network.reserved.iter().filter(|it| it.address.is_ipv4() == address.is_ipv4()));
        others.retain(|it| *it != new);
        if others.iter().any(|it| it.address == address) {
            return Err(Conflict(format!(
                "{address} is in use or reserved: see `trilith network show {name}`"
            )));
        }
        if let Some(other) = others.iter().find(|it| mac.is_some() && it.mac == mac) {
            return Err(Conflict(format!(
                "this card has {} already: change its port, or release that address",
                other.address
            )));
        }
        network.reserved.retain(|it| *it != new);
        if network.reserved.len() >= MOST_RESERVED {
            return Err(Conflict(format!(
                "a network has room for {MOST_RESERVED} reserved addresses: release another one first"
            )));
        }
        network.reserved.push(new);
        network.reserved.sort_by_key(|it| it.address);
        Ok(())
    }
}

/// Changes the settings of one network.
#[easy_ext::ext(SettingChanges)]
pub impl Network {
    /// Ends a reservation. A port that has the address keeps it.
    fn release(&mut self, address: IpAddr) -> Result<(), Refusal> {
        let found = self.reserved.extract_if(.., |it| it.address == address).next();
        found.map(drop).ok_or_else(|| Missing("reservation of", address.to_string()))
    }

    /// Sets the DNS domain; `None` changes nothing.
    fn set_domain(&mut self, domain: Option<&DomainName>) -> Result<(), Refusal> {
        let Some(domain) = domain else { return Ok(()) };
        require_managed(self, "your DNS server has its names")?;
        let network =
            domain.as_str().strip_suffix(&format!(".{DOMAIN}")).filter(|it| !it.contains('.'));
        if network.is_some_and(|it| it != self.name.as_str()) {
            return Err(Wrong(format!(
                "{domain} is reserved for the network of that name: choose another domain"
            )));
        }
        if domain.as_str().len() > LONGEST_DOMAIN {
            return Err(Wrong(format!(
                "the domain of a network has at most {LONGEST_DOMAIN} characters"
            )));
        }
        self.domain = network.is_none().then(|| domain.clone());
        Ok(())
    }

    /// Adds a rule to the ACL.
    fn add_rule(&mut self, NewAclRule { rule, before }: &NewAclRule) -> Result<(), Refusal> {
        require_managed(self, "filter at your router, or use security groups")?;
        if let Some(net) = rule.from.into_iter().chain(rule.to).find(|it| *it != it.trunc()) {
            return Err(Wrong(format!("{net} has host bits; write {}", net.trunc())));
        }
        if rule
            .from
            .zip(rule.to)
            .is_some_and(|(from, to)| from.addr().is_ipv4() != to.addr().is_ipv4())
        {
            return Err(Wrong("both prefixes of a rule must have the same address family".into()));
        }
        if position(self, &rule.name).is_ok() {
            return Err(Conflict(format!(
                "there is a rule {} already: choose another name",
                rule.name
            )));
        }
        if self.rules(rule.direction).count() >= MOST_RULES {
            return Err(Conflict(format!(
                "an ACL has at most {MOST_RULES} rules in each direction"
            )));
        }
        let at = before.as_ref().map_or(Ok(self.acl.len()), |it| position(self, it))?;
        self.acl.insert(at, rule.clone());
        Ok(())
    }

    /// Removes a rule from the ACL.
    fn remove_rule(&mut self, name: &NetName) -> Result<(), Refusal> {
        position(self, name).map(|at| drop(self.acl.remove(at)))
    }
}

fn position(network: &Network, rule: &NetName) -> Result<usize, Refusal> {
    network
        .acl
        .iter()
        .position(|it| it.name == *rule)
        .ok_or_else(|| Missing("rule", rule.to_string()))
}

fn require_managed(network: &Network, advice: &str) -> Result<(), Refusal> {
    network
        .is_managed()
        .then_some(())
        .ok_or_else(|| Wrong(format!("{} is bridged: {advice}", network.name)))
}
