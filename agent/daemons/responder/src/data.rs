//! The content of the file, with an index that finds the port of a source address.

use std::collections::BTreeMap;
use std::net::IpAddr;

use trilith_node::vm_networks::answers::{Answers, Port, Router, Tenant};

/// The [`Answers`] and their index.
#[derive(Debug, Default)]
pub(crate) struct Data {
    pub(crate) answers: Answers,
    /// The names of the ports, by VRF and address.
    owners: BTreeMap<String, BTreeMap<IpAddr, String>>,
}

/// The sender of a request to a socket of a tenant.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Client<'a> {
    pub(crate) port: &'a Port,
    pub(crate) router: &'a Router,
    pub(crate) tenant: &'a Tenant,
}

impl Data {
    pub(crate) fn new(answers: Answers) -> Self {
        let mut owners = BTreeMap::<_, BTreeMap<_, _>>::new();
        for (name, port) in &answers.ports {
            let Some(router) = &port.router else { continue };
            let addresses = port.addresses.iter().map(|it| (it.address.addr(), name.clone()));
            owners.entry(router.vrf.clone()).or_default().extend(addresses);
        }
        Self { answers, owners }
    }

    /// Finds the port on this node that has the address in the VRF. IPv4 addresses may be mapped to IPv6.
    pub(crate) fn client(&self, vrf: &str, address: IpAddr) -> Option<Client<'_>> {
        let port = self.answers.ports.get(self.owners.get(vrf)?.get(&address.to_canonical())?)?;
        Some(Client { port, router: port.router.as_ref()?, tenant: self.answers.tenants.get(vrf)? })
    }

    /// The tenant of a port in a managed network.
    pub(crate) fn tenant(&self, port: &Port) -> Option<&Tenant> {
        self.answers.tenants.get(&port.router.as_ref()?.vrf)
    }
}
