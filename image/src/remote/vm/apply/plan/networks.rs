//! Plans tenants, networks and security groups by changing a copy of their records.

use std::collections::BTreeSet;

use trilith_cluster::networks::api::{ChangeNetwork, GroupRules, NewNetwork};
use trilith_cluster::networks::changes::ObjectChanges as _;
use trilith_cluster::networks::settings::NetworkSettings as _;
use trilith_cluster::records::Refusal;
use trilith_cluster::vms::file::{GroupEntry, NetworkEntry};
use trilith_types::names::{DomainName, NetName, Span};
use trilith_types::networks::rules::{Protocol, Rule};
use trilith_types::networks::{
    DEFAULT_TENANT, Exit, Group, Network, Overlay, Site, SiteTrunk, Target,
};
use trilith_types::vms::{Nic, Spec};

use super::{Planner, Request, losses};
use crate::remote::vm::apply::format::{self, differences};

impl Planner<'_> {
    pub(super) fn networks(&mut self) {
        for (name, (at, entry)) in &self.wanted.networks {
            if let Err(refusal) = self.network(at, name, entry) {
                self.refuse(at, refusal.to_string());
            }
        }
    }

    /// Creates a missing tenant. Returns whether the API accepts the tenant before the first step.
    fn tenant(&mut self, name: Option<&NetName>) -> Result<bool, Refusal> {
        let Some(name) = name.filter(|it| it.as_str() != DEFAULT_TENANT) else { return Ok(true) };
        if !self.records.tenants.contains_key(name) {
            self.records.add_tenant(name)?;
            self.step(name.as_str(), Request::AddTenant);
        }
        Ok(self.state.networks.tenants.contains_key(name))
    }

    fn network(&mut self, at: &str, name: &NetName, entry: &NetworkEntry) -> Result<(), Refusal> {
        let NetworkEntry { tenant, subnets, exit, trunk, vlan, dns, domain, reserved, acl } =
            entry.clone();
        let has_tenant = self.tenant(tenant.as_ref())?;
        let file = Some(self.wanted.name.clone());
        let request = NewNetwork { tenant, subnets, exit, trunk, vlan, dns, domain, file };
        let (reserved, acl) = (Some(reserved), Some(acl));
        let mut change = ChangeNetwork { exit: None, domain: None, reserved, acl };
        // Only the API has the cluster file, so it checks the exit and the trunk.
        let unchecked = if entry.trunk.is_none() { Some(Exit::None) } else { exit };
        let (old, site) = (self.records.networks.remove(name), site(entry));
        self.records.add_network(
            name,
            &NewNetwork { exit: unchecked, ..request.clone() },
            &site,
        )?;
        let bare = format::network(self.records.network_mut(name)?);
        self.records.change_network(name, &change, &site)?;
        let mut now = format::network(self.records.network_mut(name)?);
        let Some(old) = old else {
            let step = self.step(name.as_str(), Request::AddNetwork(request));
            if has_tenant {
                step.probed(at);
            }
            let details = differences("networks", &bare, &now);
            if !details.is_empty() {
                self.step(name.as_str(), Request::ChangeNetwork(change)).details = details;
            }
            return Ok(());
        };
        now.exit = exit.or(old.exit());
        change.exit = exit;
        self.change_network(at, &old, &now, change)
    }

    fn change_network(
        &mut self,
        at: &str,
        old: &Network,
        now: &NetworkEntry,
        mut change: ChangeNetwork,
    ) -> Result<(), Refusal> {
        let (was, first) = (format::network(old), self.plan.steps.len());
        let NetworkEntry { exit, domain, reserved, acl, .. } = was.clone();
        let fixed = NetworkEntry { exit, domain, reserved, acl, ..now.clone() };
        if let Some(difference) = differences("networks", &was, &fixed).first() {
            return Err(Refusal::Wrong(format!(
                "a network cannot get this change ({difference}): create one with another name"
            )));
        }
        if was.domain != now.domain {
            let usual = DomainName::try_from(format!("{}.internal", old.name))?;
            change.domain = Some(now.domain.clone().unwrap_or(usual));
        }
        self.weaken("network", old.name.as_str(), losses::of_acl(&was.acl, &now.acl));
        let details = differences("networks", &was, now);
        if !details.is_empty() {
            let step = self.step(old.name.as_str(), Request::ChangeNetwork(change));
            step.details = details;
            step.probed(at);
        }
        self.guard(at, old.file.as_ref(), first);
        Ok(())
    }

    /// Rules can refer to other groups in a circle, so all new groups begin without rules.
    pub(super) fn groups(&mut self) {
        for (name, (at, entry)) in &self.wanted.groups {
            if let Err(refusal) = self.add_group(at, name, entry) {
                self.refuse(at, refusal.to_string());
            }
        }
        for (name, (at, entry)) in &self.wanted.groups {
            let Some(old) = self.records.groups.get(name).cloned() else { continue };
            if let Err(refusal) = self.change_group(at, &old, entry) {
                self.refuse(at, refusal.to_string());
                self.records.groups.insert(name.clone(), old);
            }
        }
    }

    fn no_rules(&self) -> GroupRules {
        GroupRules { file: Some(self.wanted.name.clone()), ..GroupRules::default() }
    }

    fn add_group(&mut self, at: &str, name: &NetName, entry: &GroupEntry) -> Result<(), Refusal> {
        if !self.records.groups.contains_key(name) {
            self.tenant(entry.tenant.as_ref())?;
            let rules = GroupRules { tenant: entry.tenant.clone(), ..self.no_rules() };
            self.records.put_group(name, &rules)?;
            let probe = Some((at.to_owned(), Request::AddGroup(self.no_rules())));
            self.step(name.as_str(), Request::AddGroup(rules)).probe = probe;
        }
        Ok(())
    }

    fn change_group(&mut self, at: &str, old: &Group, entry: &GroupEntry) -> Result<(), Refusal> {
        let GroupEntry { tenant, inbound, outbound } = entry.clone();
        let outbound =
            outbound.unwrap_or_else(|| vec![Rule { protocol: Protocol::Any, peer: None }]);
        let tenant = tenant.or_else(|| NetName::try_from(DEFAULT_TENANT.to_owned()).ok());
        let new = Group { inbound: inbound.clone(), outbound: outbound.clone(), ..old.clone() };
        let rules = GroupRules { tenant, inbound, outbound, file: old.file.clone() };
        self.records.put_group(&old.name, &rules)?;
        // A new group has no rules until this step, also after an interruption, but no VM uses it yet.
        let is_used = (self.state.vms.values().flat_map(|vm| &vm.spec.nics))
            .any(|nic| nic.groups.contains(&old.name));
        if is_used {
            self.weaken("group", old.name.as_str(), losses::of_group(old, &new));
        }
        if new != *old {
            let first = self.plan.steps.len();
            let details = differences("groups", &format::group(old), &format::group(&new));
            self.step(old.name.as_str(), Request::ChangeGroup(rules)).details = details;
            self.guard(at, old.file.as_ref(), first);
        }
        Ok(())
    }

    pub(super) fn prune_networks(&mut self) {
        for (name, old) in &self.state.networks.networks {
            if self.wanted.networks.contains_key(name) || !self.owns(old.file.as_ref()) {
                continue;
            }
            let vlan = format::network(old).vlan;
            let user = self.card_user(|nic| {
                let mut tagged = nic.unfiltered.iter().flat_map(|it| &it.vlans);
                nic.network == name.as_str() || tagged.any(|it| Some(*it) == vlan)
            });
            if self.prunes("network", name.as_str(), user) {
                self.step(name.as_str(), Request::RemoveNetwork);
            }
        }
        self.prune_groups();
    }

    fn prune_groups(&mut self) {
        let own = self.state.networks.groups.values().filter(|it| self.owns(it.file.as_ref()));
        let left: Vec<&Group> =
            own.filter(|it| !self.wanted.groups.contains_key(&it.name)).collect();
        let mut going: BTreeSet<&NetName> = left.iter().map(|it| &it.name).collect();
        while let Some(used) =
            going.iter().copied().find(|it| self.group_user(it, &going).is_some())
        {
            going.remove(used);
        }
        for group in left {
            let user = self.group_user(&group.name, &going);
            if self.prunes("group", group.name.as_str(), user) && peers(group).next().is_some() {
                let request = Request::ChangeGroup(self.no_rules());
                self.step(group.name.as_str(), request).details.push("remove all rules".into());
            }
        }
        if self.permits.prune {
            for name in going {
                self.step(name.as_str(), Request::RemoveGroup);
            }
        }
    }

    /// An object that needs a group after the groups in `going` are deleted.
    fn group_user(&self, name: &NetName, going: &BTreeSet<&NetName>) -> Option<String> {
        let mut others = self.records.groups.values().filter(|it| !going.contains(&it.name));
        let other = others.find(|it| it.name != *name && peers(it).any(|peer| peer == name));
        let target = Target::Group(name.clone());
        let public = self.records.publics.values().find(|it| it.target == target);
        self.card_user(|nic| nic.groups.contains(name))
            .or_else(|| other.map(|it| format!("the group {}", it.name)))
            .or_else(|| public.map(|it| format!("the public address {}", it.name)))
    }

    /// A VM that has such a card after all steps. VMs in the trash keep their cards.
    fn card_user(&self, is_such: impl Fn(&Nic) -> bool) -> Option<String> {
        let has = |spec: &Spec| spec.nics.iter().any(&is_such);
        let wanted = self.wanted.vms.iter().map(|(name, (_, vm))| (name, &vm.spec));
        let others = self.state.vms.values().filter(|it| !self.wanted.vms.contains_key(&it.name));
        let found = wanted.chain(others.map(|it| (&it.name, &it.spec))).find(|it| has(it.1));
        let deleted = self.state.trash.iter().find(|it| has(&it.spec));
        let deleted = deleted.map(|it| format!("the VM {} in the trash", it.name));
        found.map(|it| format!("the VM {}", it.0)).or(deleted)
    }
}

fn peers(group: &Group) -> impl Iterator<Item = &NetName> {
    group.inbound.iter().chain(&group.outbound).filter_map(Rule::group)
}

/// A site that has the tunnels or the trunk for a network.
fn site(entry: &NetworkEntry) -> Site {
    let vlans = entry.vlan.into_iter().map(|it| Span::new(it.into(), it.into())).collect();
    let trunk = SiteTrunk { vlans, mtu: 1500, functions: 0 };
    Site {
        trunks: entry.trunk.iter().cloned().zip([trunk]).collect(),
        overlay: Some(Overlay { vnis: Span::new(1, u32::MAX), mtu: 1500 }),
        ..Site::default()
    }
}
