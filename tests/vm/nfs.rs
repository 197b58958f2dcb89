//! Backups on an NFS share, which needs the image's kernel. One emulated node has no Ceph, so the test gives the orders of the
//! API itself, and stores files.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use trilith_cluster::backups::orders::SOCKET;
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::command::run;
use trilith_tests::network::Network;
use trilith_tests::node::Node;
use trilith_tests::targets::Server;

/// Gives an order, and returns the last reply.
fn order(node: &Node<'_>, order: &Value) -> Result<String> {
    order_as(node, "first", order)
}

/// The same for the installation with this ID.
fn order_as(node: &Node<'_>, installation: &str, order: &Value) -> Result<String> {
    let client = format!(
        "import socket,sys; s=socket.socket(socket.AF_UNIX); s.connect('{SOCKET}'); s.sendall(sys.stdin.buffer.read()); print(list(s.makefile())[-1])"
    );
    node.ssh(&format!("echo '{}' | python3 -c \"{client}\"", json!(["nas", order, installation])))
}

#[test]
fn a_node_stores_verifies_and_deletes_backups_on_a_share() -> Result<()> {
    let (network, folder) = (Network::isolate()?, tempfile::tempdir_in(artifact::target())?);
    let cluster = Cluster::sample(&artifact::cluster("homelab.yaml"))?;
    cluster
        .edit(|file| file["backups"]["targets"]["nas"]["nfs"] = "10.10.0.254:/backups".into())?;
    let node = Node::boot(&network, &cluster, 1)?;
    fs::set_permissions(&folder, Permissions::from_mode(0o755))?;
    let _server = Server::nfs(folder.path())?;
    node.wait_booted()?;
    // These services would take the processor.
    node.ssh("systemctl stop trilithd; systemctl stop --no-block zookeeper patroni 'ceph-*'; systemctl start trilith-api")?;
    let store = |time: u64| json!({"Store": [{"series": "_files", "created": time, "job": "a"}, {"greeting": "aGVsbG8="}]});
    let refused = order(&node, &store(1))?;
    ensure!(refused.contains("cannot write format: Permission denied"), "{refused}");
    chown(&folder, Some(436), None)?;
    for work in [
        json!("TakeOver"),
        store(1),
        store(2),
        json!({"Delete": "_files.1.1.a"}),
        json!({"Verify": 3}),
    ] {
        let reply: Value = serde_json::from_str(&order(&node, &work)?)?;
        reply.get("Done").with_context(|| format!("{work}: {reply}"))?;
    }
    let refused = order_as(&node, "second", &store(3))?;
    ensure!(refused.contains("take-over"), "{refused}");
    ensure!(
        !node.ssh("cat /proc/mounts")?.contains("nfs4")
            && !folder.path().join("home/data/_files/1").exists()
    );
    run(cluster
        .operate(&["backup", "key", "--output=key"])?
        .arg("--identity")
        .arg(cluster.identity())
        .current_dir(&folder))?;
    let mut open = Command::new(artifact::program("trilith")?);
    run(open
        .args("backup open home --key key extract _files out".split(' '))
        .current_dir(&folder))?;
    ensure!(fs::read(folder.path().join("out/greeting"))? == b"hello");
    Ok(())
}
