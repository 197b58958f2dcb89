//! The stored types of published names.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use trilith_types::names::DomainName;
use trilith_types::problem::Urgency;

use crate::problems::{Cause, Difference};

/// The record `/trilith/vms/dns`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Published {
    /// The zones that may have records of this cluster, each with its problems.
    pub zones: BTreeMap<DomainName, Vec<String>>,
    /// The problems of the chosen networks.
    pub networks: Vec<String>,
}

impl Published {
    /// The problems, for the overview.
    pub fn differences(&self) -> Vec<Difference> {
        let zones = self.zones.iter().map(|(zone, all)| (format!("DNS zone {zone}"), all));
        let difference = |(name, all): (String, &Vec<String>)| {
            let text = format!("{name}: {}", all.join("; "));
            Difference::new(&name, Cause::Networks, &text, "logs --unit trilith-controller")
                .so(Urgency::Risk, "names of VMs may be missing or outdated in the site's DNS")
                .about(all)
                .lasting("", 0)
        };
        let all = zones.chain([("dns.publish".to_owned(), &self.networks)]);
        all.filter(|(_, problems)| !problems.is_empty()).map(difference).collect()
    }
}
