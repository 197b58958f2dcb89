//! Keeps `dns.publish` in the cluster file until its records are gone. Without it, the cluster could not remove them.

use anyhow::Result;
use trilith_cluster::networks::api::NetworkList;
use trilith_config::cluster_file::dns::Publish;
use trilith_endpoints as endpoints;

use super::Change;
use crate::remote::api::Api;

impl Change<'_> {
    /// Why `dns.publish` cannot be removed yet.
    pub(super) fn dns_refusal(&self) -> Option<String> {
        let nodes = self.present.values().filter(|_| self.after.settings.dns.is_none());
        let files =
            nodes.filter_map(|node| Some((&*node.config, node.config.settings.dns.as_ref()?)));
        let (before, publish) = files.max_by_key(|(_, publish)| publish.networks.len())?;
        refusal(publish, || {
            let mut present = self.cluster.clone();
            present.config.clone_from(before);
            Api::new(present, self.operator.clone())?.get(&endpoints::list_networks())
        })
    }
}

fn refusal(publish: &Publish, read: impl FnOnce() -> Result<NetworkList>) -> Option<String> {
    let reason = if publish.networks.is_empty() {
        match read().map(|list| list.published_zones) {
            Ok(zones) if zones.is_empty() => return None,
            Ok(zones) => format!(
                "records of VMs are still in {}: try again in a minute, or see `trilith status`",
                zones.join(", ")
            ),
            Err(error) => format!("cannot check whether the records of VMs are gone: {error:#}"),
        }
    } else {
        "the records of VMs would stay: remove only `dns.publish.networks`, apply, and then \
         remove the rest"
            .to_owned()
    };
    Some(format!("dns.publish: {reason}. If the server is gone for good, add --leave-dns-records"))
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn section_stays_until_no_zone_has_records() {
        let mut publish: Publish = from_value(json!({
            "server": {"address": "192.0.2.53", "port": 53, "key": "k", "algorithm": "hmac-sha256", "secret": "s"},
            "zones": ["example.net"], "networks": {"front": "example.net"}, "inherit": [],
        }))
        .unwrap();
        let clean = || Ok(NetworkList::default());
        assert!(refusal(&publish, clean).unwrap().contains("remove only `dns.publish.networks`"));
        publish.networks.clear();
        let left =
            NetworkList { published_zones: vec!["example.net".into()], ..NetworkList::default() };
        assert!(refusal(&publish, || Ok(left)).unwrap().contains("still in example.net"));
        assert!(refusal(&publish, || anyhow::bail!("no answer")).unwrap().contains("no answer"));
        assert_eq!(refusal(&publish, clean), None);
    }
}
