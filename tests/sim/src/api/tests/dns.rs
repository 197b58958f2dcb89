//! The names of VMs in the site's DNS.

use trilith_cluster::records::Key;
use trilith_types::yaml;

use super::*;
use crate::power::dns::with;

const PUBLISH: &str = "
server: {address: 10.9.1.2, port: 53, key: trilith, algorithm: hmac-sha256, secret: dns}
zones: [example.net, 20.10.in-addr.arpa]
networks: {front: example.net}
inherit: []";

/// Waits until the zones have only the names of these VMs: a forward and a reverse one, each with its mark.
async fn published(vms: &[&str]) {
    until(async || {
        let zones = with(|server| server.zones.clone());
        let names: BTreeSet<String> = zones.into_values().flatten().map(|(name, _)| name).collect();
        let has_all = vms.iter().all(|vm| names.contains(&format!("{vm}.example.net")));
        if has_all && names.len() == 4 * vms.len() { Ok(()) } else { Err(format!("{names:?}")) }
    })
    .await;
}

async fn is_reported(problem: &str) {
    until(async || {
        let (_, text) = headline(id(4)).await?;
        text.contains(problem).then_some(()).ok_or(text)
    })
    .await;
}

fn leader() -> Option<NodeId> {
    serde_json::from_slice(&zookeeper::entry(&Key::lock().path())?).ok()
}

#[test]
fn a_new_leader_removes_the_name_of_a_vm_that_was_deleted_during_an_outage() {
    let mut config = cluster::config(4);
    config.settings.dns = Some(yaml::from_str(PUBLISH).unwrap());
    let main = async || {
        cluster::start().await.unwrap();
        is_reported("there is no network front").await;
        let network = json!({"subnets": [{"net": "10.20.0.0/24"}]});
        let answer =
            request(id(1), "PUT", "/v1/networks/front", Some(network), None).await.unwrap();
        assert_eq!(answer.0, 200, "{answer:?}");
        for name in ["one", "two"] {
            let mut body = small_vm(name, MEMORY);
            body["power"] = json!("off");
            body["spec"]["nics"] = json!([{"network": "front"}]);
            change("POST", "/v1/vms", Some(body)).await;
        }
        published(&["one", "two"]).await;

        with(|server| server.is_silent = true);
        is_reported("cannot publish to 10.9.1.2").await;
        change("DELETE", "/v1/vms/one", None).await;
        let former = world().server(leader().unwrap());
        former.power_off();
        with(|server| server.is_silent = false);
        published(&["two"]).await;
        former.power_on();
        all_is_well().await;

        // The server loses its data.
        with(|server| server.zones.clear());
        published(&["two"]).await;
        world().violations.with(|all| all.clone())
    };
    let violations = simulate(config, 11, main).unwrap();
    assert!(violations.is_empty(), "{violations:?}");
}
