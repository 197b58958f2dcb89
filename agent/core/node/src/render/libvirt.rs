//! Renders the configuration of libvirt's monolithic daemon, as packaged in Debian 13, and of QEMU.
//!
//! Coordinators connect only over TLS, with the certificate of their libvirtd, whose subject must be on a list. VMs move
//! between nodes over QEMU's own TLS connections, where each side checks the other.

use std::fmt::Write as _;

use trilith_config::cluster_file::{NetworkName, Role};
use trilith_config::secrets::services::{Entry, LibvirtUse, libvirt_subject};

use super::tls::{self, Names};
use super::{Facts, HEADER};
use crate::ports;
use crate::services::owned::libvirt::{CONFIG, QEMU_CONFIG, QEMU_SECRETS, SECRETS, SLICE, UNIT};
use crate::services::{Desired, DesiredUnit, File, Owner};
use crate::vms::arrival;

/// libvirt on every node. A restart does not affect VMs; QEMU reads its certificates for each connection.
pub fn desired(facts: Facts<'_>) -> Desired {
    let general = &facts.secrets.identity;
    let own = facts.secrets.identity_of(Entry::Libvirt);
    let own = own.as_ref().unwrap_or(general);
    let shown = if facts.secrets.libvirt_use() == LibvirtUse::General { general } else { own };
    let server = Names {
        authority: Some("cacert.pem"),
        certificates: &["servercert.pem"],
        keys: &["serverkey.pem"],
    };
    let client =
        Names { authority: None, certificates: &["clientcert.pem"], keys: &["clientkey.pem"] };
    let of_qemu = Names {
        authority: Some("ca-cert.pem"),
        certificates: &["client-cert.pem", "server-cert.pem"],
        keys: &["client-key.pem", "server-key.pem"],
    };
    let mut desired = tls::apart(own, SECRETS, &Owner::default(), &server);
    desired.add(tls::apart(shown, SECRETS, &Owner::default(), &client));
    let qemu_user = Owner::new("libvirt-qemu", "libvirt-qemu");
    desired.add(tls::apart(general, QEMU_SECRETS, &qemu_user, &of_qemu));
    desired.files.insert(CONFIG.into(), File::new(config(facts)));
    desired.files.insert(QEMU_CONFIG.into(), File::new(qemu(facts)));
    if facts.secrets.libvirt_is_for_coordinators() {
        desired.files.insert(arrival::SWITCH.into(), File::new(HEADER.to_owned()));
    }
    let unit = DesiredUnit::default()
        .restarts_on(CONFIG)
        .restarts_on(QEMU_CONFIG)
        .restarts_on(format!("{SECRETS}/"));
    desired.units.insert(UNIT, unit);
    desired.units.insert(SLICE, DesiredUnit::default().leaves(facts.node.reserve));
    desired
}

/// `libvirtd.conf`.
fn config(facts: Facts<'_>) -> String {
    let mut text = format!(
        "{HEADER}\
# systemd creates the sockets. The read-only one for all users is not started, the other is for root only.
unix_sock_ro_perms = \"0700\"
unix_sock_rw_perms = \"0700\"
auth_unix_ro = \"none\"
auth_unix_rw = \"none\"

listen_tls = 1
listen_tcp = 0
tls_port = \"{port}\"
# Clients are authenticated by their certificates.
auth_tls = \"none\"
tls_no_verify_certificate = 0
tls_priority = \"NORMAL:-VERS-ALL:+VERS-TLS1.3\"
ca_file = \"{SECRETS}/cacert.pem\"
cert_file = \"{SECRETS}/servercert.pem\"
key_file = \"{SECRETS}/serverkey.pem\"
",
        port = ports::LIBVIRT,
    );
    text.push_str("tls_allowed_dn_list = [\n");
    for subject in admitted(facts) {
        let _ = writeln!(text, "  \"{subject}\",");
    }
    text.push_str("]\n\n");
    text.push_str(
        "# The machine ID never changes; serial numbers of boards are not always unique.
host_uuid_source = \"machine-id\"
log_outputs = \"3:journald\"
# Connections to a failed peer are closed after 30 s.
keepalive_interval = 5
keepalive_count = 5
# Each call that waits for the OS of a VM occupies a worker. Workers start on demand.
max_workers = 512
",
    );
    text
}

/// Subjects of the certificates that other nodes may connect with.
///
/// Only root can read the key of libvirtd's own certificate. The key of the general certificate is also readable by the
/// users of QEMU, Postgres, ZooKeeper and rsyslog, so that certificate is listed only while some nodes may have no
/// other one ([`LibvirtUse`]). Nodes that are no coordinators are listed only while some may run a release that migrates its
/// VMs without a coordinator.
fn admitted(facts: Facts<'_>) -> Vec<String> {
    let general = facts.secrets.libvirt_use() != LibvirtUse::Own;
    let all = !facts.secrets.libvirt_is_for_coordinators();
    let nodes = facts.config.nodes.values().filter(|node| all || node.role == Role::Coordinator);
    let subjects = nodes.flat_map(|node| {
        let own = tls::subject(&libvirt_subject(&facts.full_name(node)));
        [Some(own), general.then(|| facts.certificate_subject(node))]
    });
    subjects.flatten().collect()
}

/// `qemu.conf`.
fn qemu(facts: Facts<'_>) -> String {
    let (low, high) = ports::MIGRATION;
    format!(
        "{HEADER}\
# All TLS connections of QEMU use the same certificates and check both sides; plain text is not permitted.
default_tls_x509_cert_dir = \"{QEMU_SECRETS}\"
default_tls_x509_verify = 1
migrate_tls_x509_cert_dir = \"{QEMU_SECRETS}\"
migrate_tls_x509_verify = 1
migrate_tls_force = 1
nbd_tls = 1
nbd_tls_x509_cert_dir = \"{QEMU_SECRETS}\"
chardev_tls = 1
chardev_tls_x509_cert_dir = \"{QEMU_SECRETS}\"
chardev_tls_x509_verify = 1
vnc_tls = 1
vnc_tls_x509_cert_dir = \"{QEMU_SECRETS}\"
vnc_tls_x509_verify = 1
vnc_listen = \"127.0.0.1\"

migration_address = \"{own}\"
migration_host = \"{own}\"
migration_port_min = {low}
migration_port_max = {high}

seccomp_sandbox = 1
max_core = 0
",
        own = facts.own(NetworkName::Cluster),
    )
}
