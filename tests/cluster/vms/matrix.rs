//! Tests each certificate, token and account against each service of a coordinator. The connections come from another
//! coordinator's addresses, so that the services decide, and not the firewall.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use trilith_config::operators;
use trilith_tests::command::run;
use trilith_tests::lab::{Container, Lab};
use trilith_tests::quorums::address;

use super::trilith;

/// The services that accept each certificate or token. ZooKeeper and Postgres ask for an account afterwards.
const SERVICES: &str = "\
nobody:
stranger:
token: api
viewer: api operators
owner: api operators
hypervisor: agents leases zookeeper patroni postgres
hypervisor's API: agents leases zookeeper patroni postgres
hypervisor's libvirt: agents leases zookeeper patroni postgres
coordinator's libvirt: agents zookeeper patroni postgres libvirt
";

/// The entries in ZooKeeper that each account may read (r) and write (w), with the certificate of the hypervisor n4.
const ACCOUNTS: &str = "\
none: vms/nodes/4=rw
trilith: upgrade=rw vms/nodes/4=rw
reader: vms/records=r vms/tokens=r vms/revoked=r vms/volumes=r vms/nodes/1=r vms/nodes/4=rw
records: vms/records=rw vms/tokens=rw vms/revoked=rw vms/volumes=rw vms/nodes/1=rw vms/nodes/4=rw
";

/// The rights of the keys of Ceph that every node has: the status, the disks of VMs, the keys, the pool of the managers.
const KEYS: &str = "\
libvirt: status disks
trilith: status manager
";

pub(super) fn each_credential_opens_only_its_services(lab: &Lab) -> Result<()> {
    for (found, expected) in
        [(services(lab)?, SERVICES), (accounts(lab)?, ACCOUNTS), (keys(lab)?, KEYS)]
    {
        ensure!(found == expected, "found:\n{found}expected:\n{expected}");
    }
    Ok(())
}

fn services(lab: &Lab) -> Result<String> {
    let (folder, server) = (lab.scratch()?, lab.node("n1")?);
    let (at, identity) = (folder.path().display(), lab.cluster().identity());
    trilith(lab, &format!("token create matrix --role owner --yes --for 1h --output {at}/token"))?;
    for (name, right) in [("viewer", ""), ("owner", " --admin")] {
        let options = format!("--output {at}/{name} --identity {}{right}", identity.display());
        trilith(lab, &format!("cluster operator --name {name} {options}"))?;
    }
    for (name, node, files) in [
        ("hypervisor", "n4", "controller/node.*"),
        ("hypervisor's API", "n4", "api/node.*"),
        ("hypervisor's libvirt", "n4", "libvirt/client*"),
        ("coordinator's libvirt", "n2", "libvirt/client*"),
    ] {
        fs::write(
            folder.path().join(name),
            lab.node(node)?.shell(&format!("cat /run/trilith/{files}"))?,
        )?;
    }
    let stranger = "openssl req -x509 -newkey ed25519 -noenc -subj /CN=admin -keyout - 2>/dev/null";
    fs::write(folder.path().join("stranger"), server.shell(stranger)?)?;
    let names: Vec<_> = SERVICES.lines().filter_map(|line| line.split(':').next()).collect();
    let found = services_of(lab, folder.path(), &names)?;
    trilith(lab, "token revoke matrix").map(|_| found)
}

/// The services of n1 that accept the credentials in these files of a folder, with a line for each file.
pub(crate) fn services_of(lab: &Lab, folder: &Path, names: &[&str]) -> Result<String> {
    let server = lab.node("n1")?;
    let upstream = operators::addresses(server.config()?).first().copied().context("no address")?;
    let mut probe = lab.enter_network(&lab.node("n2")?)?;
    probe.args(["python3", "-c", include_str!("matrix/services.py")]).arg(folder);
    probe.args([upstream.to_string(), address(&server)?.to_string()]);
    run(probe.args(names))
}

fn accounts(lab: &Lab) -> Result<String> {
    let settings = lab.node("n1")?.shell("cat /run/trilith/controller/settings.json")?;
    accounts_of(&lab.node("n4")?, &settings)
}

/// The entries in ZooKeeper that the accounts in a controller's settings open, with the certificate of this node.
pub(crate) fn accounts_of(node: &Container<'_>, settings: &str) -> Result<String> {
    let root = node.root()?;
    fs::write(root.join("run/matrix.py"), include_str!("matrix/accounts.py"))?;
    fs::write(root.join("run/trilith/matrix.json"), settings)?;
    node.shell("python3 /run/matrix.py /run/trilith/matrix.json && rm /run/matrix.py /run/trilith/matrix.json")
}

fn keys(lab: &Lab) -> Result<String> {
    lab.node("n4")?.shell(
        r#"for key in libvirt trilith; do
            may() { what=$1; shift; timeout 30 "$@" --id "$key" >/dev/null 2>&1 && printf ' %s' "$what"; }
            printf '%s:' "$key"
            may status ceph status; may disks rbd ls machines; may keys ceph auth ls; may manager rados --pool .mgr ls
            echo
        done"#,
    )
}
