//! Limits the sockets that are open for each VM, for each tenant, and in total.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use trilith_types::names::VmId;

use crate::data::Client;

/// The purpose of a socket. Each purpose has its own limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Purpose {
    /// A question by UDP that waits for a resolver.
    Question,
    /// A TCP connection from a VM, with at most one connection to a resolver.
    Connection,
    /// A request for user data, in the queue that all VMs share.
    UserData,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Account {
    Vm(VmId),
    Tenant(String),
    Node,
}

/// The numbers of open sockets. Accounts without any have no entry.
#[derive(Debug, Default)]
pub(super) struct Limits(RefCell<BTreeMap<(Purpose, Account), usize>>);

/// The permission for one socket, which is returned on drop.
#[derive(Debug)]
pub(super) struct Permit {
    limits: Rc<Limits>,
    keys: [(Purpose, Account); 3],
}

impl Limits {
    /// Returns `None` if a limit is reached.
    pub(super) fn permit(self: &Rc<Self>, purpose: Purpose, client: Client<'_>) -> Option<Permit> {
        let (vm, vrf) = (client.port.vm.clone(), client.router.vrf.clone());
        let keys = [Account::Vm(vm), Account::Tenant(vrf), Account::Node].map(|it| (purpose, it));
        // The totals leave most ephemeral ports of the node to other programs.
        let limits = match purpose {
            Purpose::Question => [64, 512, 8192],
            Purpose::Connection => [16, 256, 2048],
            Purpose::UserData => [2, 256, 2048],
        };
        let mut counts = self.0.borrow_mut();
        if keys
            .iter()
            .zip(limits)
            .any(|(key, limit)| counts.get(key).is_some_and(|it| *it >= limit))
        {
            return None;
        }
        for key in &keys {
            *counts.entry(key.clone()).or_default() += 1;
        }
        Some(Permit { limits: Rc::clone(self), keys })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut counts = self.limits.0.borrow_mut();
        for key in &self.keys {
            if let Some((key, count @ 2..)) = counts.remove_entry(key) {
                counts.insert(key, count - 1);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::Data;
    use crate::example;

    #[test]
    fn a_vm_at_its_limit_does_not_affect_other_vms() {
        let (data, limits) = (Data::new(example::answers()), Rc::new(Limits::default()));
        let permit = |purpose, address: &str| {
            limits.permit(purpose, data.client("vrf1", address.parse().unwrap()).unwrap())
        };
        let all: Vec<_> = std::iter::from_fn(|| permit(Purpose::Connection, "10.1.0.5")).collect();
        assert_eq!(all.len(), 16);
        assert!(permit(Purpose::Connection, "fd01::5").is_none(), "the same VM");
        assert!(permit(Purpose::Connection, "10.1.0.6").is_some());
        assert!(permit(Purpose::Question, "10.1.0.5").is_some());
        drop(all);
        assert!(limits.0.borrow().is_empty());
    }
}
