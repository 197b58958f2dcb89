//! The secrets of a coordinator, and the services that they open. They are tried from another coordinator, and passwords
//! with its certificate, so that neither the firewall nor TLS hides a secret that is still valid.

use std::fs;

use anyhow::{Result, ensure};
use tempfile::TempDir;
use trilith_tests::lab::Lab;
use trilith_tests::quorums::PATIENCE;

use crate::restart_lock::{OWN, logs_in_by, password_of_replicas};
use crate::vms::matrix::{accounts_of, services_of};

/// The certificates, with their files in /run/trilith.
const CERTIFICATES: [(&str, &str); 4] = [
    ("node", "controller/node.*"),
    ("api", "api/node.*"),
    ("libvirt", "libvirt/client*"),
    ("patroni", "patroni/zookeeper.*"),
];

/// Prints the entities of a keyring that the monitor of n1 accepts. Any error other than a refusal fails. With all monitors, a
/// refused client would wait for the lost one. Only the libraries of the monitor know the type of the daemons' keys.
const CEPH: &str = r#"nsenter --mount --target "$(pgrep -x ceph-mon)" python3 -c '
import re, rados
settings = {"keyring": "/run/loot", "mon_host": "v2:10.30.1.1:3300", "client_mount_timeout": "30"}
for name in re.findall(r"^\[(.+)\]", open("/run/loot").read(), re.M):
    try:
        with rados.Rados(name=name, conffile="/etc/ceph/ceph.conf", conf=settings):
            print(name, flush=True)
    except rados.PermissionDeniedError:
        pass
'"#;

/// The secrets that a server has, with the store of its monitor.
pub(super) struct Loot {
    certificates: TempDir,
    /// The controller's settings, with the accounts in ZooKeeper.
    settings: String,
    keyring: String,
    postgres: String,
}

impl Loot {
    /// Copies the secrets, and checks that they work.
    pub(super) fn take(lab: &Lab, name: &str) -> Result<Self> {
        let (node, certificates) = (lab.node(name)?, lab.scratch()?);
        for (name, files) in CERTIFICATES {
            fs::write(
                certificates.path().join(name),
                node.shell(&format!("cat /run/trilith/{files}"))?,
            )?;
        }
        let loot = Self {
            certificates,
            settings: node.shell("cat /run/trilith/controller/settings.json")?,
            keyring: node.shell("ceph auth export && cat /var/lib/ceph/mon/*/keyring")?,
            postgres: password_of_replicas(&node)?,
        };
        let open = loot.opens(lab)?;
        let some = "agents zookeeper patroni libvirt upgrade=rw vms/records=rw mon. client.libvirt osd.0 replicator";
        ensure!(some.split(' ').all(|it| open.contains(&it.to_owned())), "{open:?}");
        Ok(loot)
    }

    /// Checks that no secret works, and that the journals have none of Ceph's new keys.
    pub(super) fn opens_nothing(&self, lab: &Lab) -> Result<()> {
        let node = lab.node("n1")?;
        // A service that is away proves nothing.
        node.until("Postgres takes the new password", PATIENCE, || {
            logs_in_by(lab, &node, &password_of_replicas(&node)?, OWN)
        })?;
        let open = self.opens(lab)?;
        ensure!(open.is_empty(), "still open: {open:?}");
        let keys = node.shell("ceph auth export | sed -n 's/.*key = //p'")?;
        ensure!(!keys.is_empty(), "Ceph has shown no keys");
        let journal = node.shell("journalctl --output cat --all | tr -cd '[:print:]'")?;
        ensure!(!keys.lines().any(|key| journal.contains(key)), "the journal has a key");
        Ok(())
    }

    fn opens(&self, lab: &Lab) -> Result<Vec<String>> {
        let node = lab.node("n2")?;
        fs::write(node.root()?.join("run/loot"), &self.keyring)?;
        let mut open = services_of(lab, self.certificates.path(), &CERTIFICATES.map(|it| it.0))?;
        open += &accounts_of(&node, &self.settings)?;
        open += &node.shell(CEPH)?;
        open += logs_in_by(lab, &node, &self.postgres, OWN).map_or("", |()| "replicator");
        Ok(open.split_whitespace().filter(|it| !it.ends_with(':')).map(str::to_owned).collect())
    }
}
