//! Units and files that the agent owns. It stops no other unit, and removes no other file.
//!
//! The list is static, so that an agent that was restarted or replaced still finds the units and files that the cluster
//! file no longer needs. **A service that is added to the node must be added here**; a test fails if a node needs a
//! unit or a file that is not listed.

use super::names::{Template, UnitName};

/// Single units.
pub const UNITS: &[UnitName] = &[
    api::UNIT,
    ssh::UNIT,
    ceph::KEYS_UNIT,
    chrony::UNIT,
    firewall::UNIT,
    frr::UNIT,
    host::UNIT,
    journal::JOURNALD_UNIT,
    journal::RSYSLOG_UNIT,
    keeper::UNIT,
    libvirt::SLICE,
    libvirt::UNIT,
    monitor::UNIT,
    networks::UNIT,
    patroni::UNIT,
    prometheus::UNIT,
    rollout::UNIT,
    snmp::UNIT,
    ups::UNIT,
    var::UNIT,
    zookeeper::UNIT,
];

/// Templates, all of whose instances the agent owns.
pub const TEMPLATES: &[Template] = &[ceph::MANAGER, ceph::MONITOR, ceph::OSD, ceph::DISK];

/// Single files.
pub const FILES: &[&str] = &[
    ssh::AUTHORIZED_KEYS,
    ceph::CONFIG,
    ceph::LOGIN,
    chrony::CONFIG,
    firewall::CONFIG,
    frr::CONFIG,
    frr::DAEMONS,
    host::HOSTNAME,
    host::HOSTS,
    host::RESOLVER,
    journal::JOURNALD,
    journal::RSYSLOG,
    libvirt::CONFIG,
    libvirt::QEMU_CONFIG,
    ups::CONFIG,
    ups::DRIVER,
    zookeeper::CONFIG,
    zookeeper::ENVIRONMENT,
];

/// Folders that contain only files of the agent: all other files in them are removed. Secrets are in
/// `/run/trilith/<service>`, with one folder for each user that may read them.
pub const FOLDERS: &[&str] = &[
    api::KITS,
    api::SECRETS,
    backups::SECRETS,
    ceph::AGENT_SECRETS,
    ceph::SECRETS,
    journal::SECRETS,
    keeper::SECRETS,
    libvirt::QEMU_SECRETS,
    libvirt::SECRETS,
    monitor::SECRETS,
    networks::SECRETS,
    patroni::SECRETS,
    prometheus::SECRETS,
    snmp::SECRETS,
    ssh::SECRETS,
    rollout::SECRETS,
    var::MIRROR,
    var::SECRETS,
    zookeeper::SECRETS,
];

/// Folder of the marks. A unit with a file of its name in this folder runs with an outdated configuration.
pub const PENDING: &str = "/run/trilith/pending";

/// Parent of the folders of secrets, one for each service.
pub const SECRETS: &str = "/run/trilith/";

/// Whether the agent starts and stops this unit.
pub fn is_unit(name: &UnitName) -> bool {
    let template = name.template();
    UNITS.contains(name) || template.is_some_and(|(template, _)| TEMPLATES.contains(&template))
}

/// Whether the agent may remove this file.
pub fn is_file(path: &str) -> bool {
    let folder = path.rsplit_once('/').map(|(folder, _)| folder);
    FILES.contains(&path) || folder.is_some_and(|folder| FOLDERS.contains(&folder))
}

/// The API for VMs.
pub mod api {
    use super::UnitName;

    /// The unit, on every node.
    pub const UNIT: UnitName = UnitName::fixed("trilith-api.service");

    /// The folder of its settings, its certificate and, on coordinators, its key for Ceph.
    pub const SECRETS: &str = "/run/trilith/api";

    /// The folder of the recovery kit. It is apart, because each change in [`SECRETS`] restarts the API.
    pub const KITS: &str = "/run/trilith/recovery";

    /// The recovery kit, in JSON.
    pub const KIT: &str = "/run/trilith/recovery/kit.json";
}

/// Ceph.
pub mod ceph {
    use super::{Template, UnitName};

    /// The unit that makes encrypted OSDs need [`NODE_KEY`].
    pub const KEYS_UNIT: UnitName = UnitName::fixed("trilith-osd-keys.service");

    /// The node's part of the passphrases of its encrypted OSDs.
    pub const NODE_KEY: &str = "/run/trilith/agent/osd.key";

    /// The monitors, named after their nodes.
    pub const MONITOR: Template = Template::fixed("ceph-mon@.service");

    /// The managers, named after their nodes.
    pub const MANAGER: Template = Template::fixed("ceph-mgr@.service");

    /// The OSDs, named by number.
    pub const OSD: Template = Template::fixed("ceph-osd@.service");

    /// The units that start the OSD on a disk, and create it before if needed; named after the disk.
    pub const DISK: Template = Template::fixed("trilith-osd@.service");

    /// The configuration of all Ceph programs.
    pub const CONFIG: &str = "/etc/ceph/ceph.conf";

    /// The user that VMs get when they move, for `trilith-drain`.
    pub const LOGIN: &str = "/etc/ceph/vms.json";

    /// The folder of the daemons' keyrings, for the user `ceph`.
    pub const SECRETS: &str = "/run/trilith/ceph";

    /// The folder of the agent's keyrings, for root only.
    pub const AGENT_SECRETS: &str = "/run/trilith/agent";
}

/// The encryption and the mirror of `/var`.
pub mod var {
    use super::UnitName;

    /// The unit, on nodes with a recovery key.
    pub const UNIT: UnitName = UnitName::fixed("trilith-var-encryption.service");

    /// The folder of the key, for root only.
    pub const SECRETS: &str = "/run/trilith/var";

    /// The folder of the request for a mirror.
    pub const MIRROR: &str = "/run/trilith/mirror";
}

/// The driver of a UPS.
pub mod ups {
    use super::UnitName;

    /// The unit, on the node that the UPS is attached to.
    pub const UNIT: UnitName = UnitName::fixed("trilith-ups.service");

    /// The configuration of the driver.
    pub const CONFIG: &str = "/etc/nut/ups.conf";

    /// The name of the driver, for the unit.
    pub const DRIVER: &str = "/etc/nut/driver.env";
}

/// chrony.
pub mod chrony {
    use super::UnitName;

    /// The unit, on every node.
    pub const UNIT: UnitName = UnitName::fixed("chrony.service");

    /// The configuration.
    pub const CONFIG: &str = "/etc/chrony/chrony.conf";
}

/// nftables.
pub mod firewall {
    use super::UnitName;

    /// The unit, on every node. The image starts it early, with rules that accept no connections.
    pub const UNIT: UnitName = UnitName::fixed("nftables.service");

    /// The rules.
    pub const CONFIG: &str = "/etc/nftables.conf";
}

/// FRR.
pub mod frr {
    use super::UnitName;

    /// The unit, on every node.
    pub const UNIT: UnitName = UnitName::fixed("frr.service");

    /// The configuration of all daemons, including passwords.
    pub const CONFIG: &str = "/etc/frr/frr.conf";

    /// The list of daemons to start.
    pub const DAEMONS: &str = "/etc/frr/daemons";
}

/// The host's names.
pub mod host {
    use super::UnitName;

    /// The unit that sets the host name, on every node.
    pub const UNIT: UnitName = UnitName::fixed("trilith-hostname.service");

    /// The host name.
    pub const HOSTNAME: &str = "/etc/hostname";

    /// The names of all nodes.
    pub const HOSTS: &str = "/etc/hosts";

    /// The DNS servers.
    pub const RESOLVER: &str = "/etc/resolv.conf";
}

/// The journal and its forwarding.
pub mod journal {
    use super::UnitName;

    /// The journal's unit, which belongs to systemd. The agent only restarts it.
    pub const JOURNALD_UNIT: UnitName = UnitName::fixed("systemd-journald.service");

    /// The unit that forwards the journal to a log server, if there is one.
    pub const RSYSLOG_UNIT: UnitName = UnitName::fixed("rsyslog.service");

    /// journald's drop-in with the size limits.
    pub const JOURNALD: &str = "/etc/systemd/journald.conf.d/60-trilith.conf";

    /// rsyslog's configuration.
    pub const RSYSLOG: &str = "/etc/rsyslog.conf";

    /// The folder of the certificate that the node presents to the log server.
    pub const SECRETS: &str = "/run/trilith/rsyslog";
}

/// libvirt and QEMU.
pub mod libvirt {
    use super::UnitName;

    /// The slice of all VMs, into which systemd-machined and libvirt put them.
    pub const SLICE: UnitName = UnitName::fixed("machine.slice");

    /// The unit, on every node. It starts its sockets as well.
    pub const UNIT: UnitName = UnitName::fixed("libvirtd.service");

    /// The daemon's configuration.
    pub const CONFIG: &str = "/etc/libvirt/libvirtd.conf";

    /// The configuration of libvirt's QEMU driver.
    pub const QEMU_CONFIG: &str = "/etc/libvirt/qemu.conf";

    /// The folder of QEMU's certificates, with the file names that QEMU expects.
    pub const QEMU_SECRETS: &str = "/run/trilith/qemu";

    /// The folder of the daemon's certificates, with the file names that libvirt's clients expect (`pkipath=` of a
    /// URI).
    pub const SECRETS: &str = "/run/trilith/libvirt";
}

/// Backups.
pub mod backups {
    /// The folder of the settings.
    pub const SECRETS: &str = "/run/trilith/backup";

    /// The targets with their keys, in JSON.
    pub const SETTINGS: &str = "/run/trilith/backup/targets.json";
}

/// The monitor.
pub mod monitor {
    use super::UnitName;

    /// The unit, on every node.
    pub const UNIT: UnitName = UnitName::fixed("trilith-monitor.service");
    /// The folder of its settings, its copy of the node's certificate and, on coordinators, its key for Ceph.
    pub const SECRETS: &str = "/run/trilith/monitor";
}

/// snmpd.
pub mod snmp {
    use super::UnitName;

    /// The unit, on coordinators of a cluster with the section `snmp`.
    pub const UNIT: UnitName = UnitName::fixed("trilith-snmp.service");
    /// The folder of its configuration.
    pub const SECRETS: &str = "/run/trilith/snmp";
    /// The configuration, including the password.
    pub const CONFIG: &str = "/run/trilith/snmp/snmpd.conf";
}

/// Prometheus.
pub mod prometheus {
    use super::UnitName;

    /// The unit, on coordinators.
    pub const UNIT: UnitName = UnitName::fixed("prometheus.service");
    /// The folder of its configuration and its copy of the node's certificate.
    pub const SECRETS: &str = "/run/trilith/prometheus";
}

/// The networks of VMs.
pub mod networks {
    use super::UnitName;

    /// The unit, on every node. It starts the responder as well.
    pub const UNIT: UnitName = UnitName::fixed("trilith-network.service");
    /// The folder of its settings and its copy of the node's certificate.
    pub const SECRETS: &str = "/run/trilith/network";
}

/// Patroni.
pub mod patroni {
    use super::UnitName;

    /// The unit, on coordinators.
    pub const UNIT: UnitName = UnitName::fixed("patroni.service");

    /// The folder of the configuration, including passwords, and of the certificates.
    pub const SECRETS: &str = "/run/trilith/patroni";
}

/// SSH.
pub mod ssh {
    use super::UnitName;

    /// The SSH server: it runs on a node whose cluster file has at least one key.
    pub const UNIT: UnitName = UnitName::fixed("ssh.service");

    /// The keys that can log in as root (`AuthorizedKeysFile` in the image's sshd configuration).
    pub const AUTHORIZED_KEYS: &str = "/run/trilith/authorized_keys";

    /// The folder of the host key.
    pub const SECRETS: &str = "/run/trilith/ssh";
}

/// The keeper.
pub mod keeper {
    use super::UnitName;

    /// The unit, on every node.
    pub const UNIT: UnitName = UnitName::fixed("trilith-keeper.service");

    /// The folder of its settings and its copy of the node's certificate.
    pub const SECRETS: &str = "/run/trilith/keeper";
}

/// The rollout controller.
pub mod rollout {
    use super::UnitName;

    /// The unit, on every node.
    pub const UNIT: UnitName = UnitName::fixed("trilith-controller.service");

    /// The folder of its settings and its copy of the node's certificate.
    pub const SECRETS: &str = "/run/trilith/controller";
}

/// ZooKeeper.
pub mod zookeeper {
    use super::UnitName;

    /// The unit, on coordinators.
    pub const UNIT: UnitName = UnitName::fixed("zookeeper.service");

    /// The configuration.
    pub const CONFIG: &str = "/etc/zookeeper/zoo.cfg";

    /// Environment of the unit, with values from the cluster file.
    pub const ENVIRONMENT: &str = "/etc/zookeeper/java.env";

    /// The folder of its certificates.
    pub const SECRETS: &str = "/run/trilith/zookeeper";
}
