//! The members of load balancers among the copies of a VM.

use super::{Records, Target};
use crate::names::NetName;
use crate::vms::Spec;

impl Spec {
    /// Keeps a copy out of the load balancers of its origin, whose clients would get old data. It stays in the security
    /// groups, because a port without any passes all connections.
    pub fn leave_balancers_of(&mut self, origin: &Self, networks: &Records) {
        let is_balanced = |group: &NetName| {
            origin.nics.iter().any(|it| it.groups.contains(group))
                && networks.publics.values().any(|it| it.target == Target::Group(group.clone()))
        };
        for nic in &mut self.nics {
            nic.no_balancer |= nic.groups.iter().any(is_balanced);
        }
    }
}
