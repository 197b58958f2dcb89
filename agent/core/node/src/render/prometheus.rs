//! Renders the configuration of Prometheus. Each coordinator stores the metrics of all nodes, independently of the others.

use std::net::SocketAddr;

use serde_json::{Value, json};
use trilith_config::cluster_file::{NetworkName, Node};

use super::tls::{self, Names};
use super::{Facts, HEADER};
use crate::network::desired::address;
use crate::services::owned::prometheus::{SECRETS, UNIT};
use crate::services::{Desired, DesiredUnit, File, Owner};
use crate::{ports, var_space};

/// The seconds between two samples.
pub const INTERVAL: u64 = 15;

/// Prometheus, on coordinators without the witness.
pub fn desired(facts: Facts<'_>) -> Desired {
    if !facts.node.is_full_coordinator() {
        return Desired::default();
    }
    let owner = Owner::new("prometheus", "prometheus");
    let mut desired = tls::apart(&facts.secrets.identity, SECRETS, &owner, &Names::USUAL);
    // JSON is valid YAML.
    let texts = [
        ("prometheus.yml", format!("{:#}", config(facts))),
        ("web.yml", format!("{:#}", web())),
        ("options", options(facts)),
    ];
    for (name, text) in texts {
        desired.files.insert(file(name), File::secret(format!("{HEADER}{text}\n"), owner.clone()));
    }
    desired.units.insert(
        UNIT,
        DesiredUnit::default().restarts_on(format!("{SECRETS}/")).needs(file("web.yml")),
    );
    desired
}

fn file(name: &str) -> String {
    format!("{SECRETS}/{name}")
}

fn config(facts: Facts<'_>) -> Value {
    let target = |node: &Node| {
        let address = SocketAddr::new(address(node, NetworkName::Cluster)?, ports::MONITOR);
        Some(json!({ "targets": [address], "labels": { "instance": node.name } }))
    };
    json!({
        "global": { "scrape_interval": format!("{INTERVAL}s") },
        "scrape_configs": [{
            "job_name": "trilith",
            "scheme": "https",
            "tls_config": { "ca_file": file("authority.pem"), "cert_file": file("node.pem"), "key_file": file("node.key") },
            "static_configs": facts.config.nodes.values().filter_map(target).collect::<Vec<_>>(),
        }],
    })
}

fn web() -> Value {
    json!({ "tls_server_config": {
        "cert_file": file("node.pem"),
        "key_file": file("node.key"),
        "client_ca_file": file("authority.pem"),
        "client_auth_type": "RequireAndVerifyClientCert",
        "min_version": "TLS13",
    }})
}

/// The environment of the unit.
fn options(facts: Facts<'_>) -> String {
    let history = facts.config.settings.history;
    let size = history.metrics_size.bytes().min(var_space::METRICS.of(facts.size.var));
    format!(
        "PORT={}\nKEEP={}s\nSIZE={size}B",
        ports::PROMETHEUS,
        history.metrics.as_duration().as_secs()
    )
}
