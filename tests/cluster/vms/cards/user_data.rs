//! Tests the way of user data from the command line through Ceph to the metadata service, with the real units.
//!
//! The host's kernel may lack VRFs. So the test writes the data of the responder, and the node's loopback link is the VRF.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::json;
use trilith_node::vm_networks::answers::{FILE, METADATA, USER_DATA_SOCKET};
use trilith_tests::api::trilith;
use trilith_tests::lab::{Container, Lab};

use crate::vms::{SOON, vm};

const TEXT: &str = "#!/bin/sh\n# a secret";

/// Gives user data to a VM that is in no managed network, and requests it on a node.
pub(super) fn is_served(lab: &Lab, node: &Container<'_>, name: &str) -> Result<()> {
    let folder = lab.scratch()?;
    let file = folder.path().join("user-data");
    fs::write(&file, TEXT)?;
    trilith(lab, &format!("vm seed {name} --yes --user-data {}", file.display()))?;
    let id = vm(lab, name)?.id.to_string();
    node.until("the metadata service has the user data", SOON, || {
        let answer = request(node, &id)?;
        let journal = "journalctl -n 20 -u trilith-responder -u 'trilith-user-data*'";
        ensure!(answer.trim_end().ends_with(TEXT), "{answer}\n{}", node.shell(journal)?);
        Ok(())
    })?;
    let answer = node.shell(&format!(
        r#"python3 -c "from socket import *
s = socket(AF_UNIX); s.connect('{USER_DATA_SOCKET}'); s.send(b'{id}\n'); print(s.makefile().read())""#
    ))?;
    ensure!(answer.trim() == "null", "the socket serves a VM without a port: {answer}");
    Ok(())
}

/// The HTTP answer, while the VM has a port on the loopback link. The client is bound to that link, so it stays in the node.
fn request(node: &Container<'_>, id: &str) -> Result<String> {
    let port = json!({
        "index": 1, "vm": id, "name": "any", "keys": [], "card": 0, "mac": "52:54:00:00:00:01",
        "mtu": 1500, "dns": [], "addresses": [{"address": "127.0.0.9/8", "is_default": false}],
        "router": {"mac": "02:74:72:00:00:07", "vrf": "lo", "domain": "front.internal"},
        "user_data": true,
    });
    let tenant = json!({"index": 1, "names": {}, "subnets": []});
    let answers = json!({"resolvers": [], "tenants": {"lo": tenant}, "ports": {"lo": port}});
    node.shell(&format!(
        r#"set -e; umask 022; cp {FILE} {FILE}.real; ip address add {METADATA}/32 dev lo scope host
trap 'mv {FILE}.real {FILE}; ip address delete {METADATA}/32 dev lo' EXIT
echo '{answers}' >{FILE}.test; mv {FILE}.test {FILE}
timeout 20 sh -c 'until ss -Hltn sport = :80 | grep -q lo; do sleep 0.1; done' || echo nothing listens
python3 -c "from socket import *
s = socket(); s.settimeout(70); s.setsockopt(SOL_SOCKET, SO_BINDTODEVICE, b'lo'); s.bind(('127.0.0.9', 0))
s.connect(('{METADATA}', 80)); s.send(b'GET /openstack/latest/user_data HTTP/1.0\r\n\r\n')
print(s.makefile().read())" 2>&1 || true"#
    ))
}
