//! Renders the configuration of Patroni 4 with Postgres: one leader, elected through ZooKeeper, and replicas on
//! the other coordinators.
//!
//! Postgres and Patroni's REST API accept only TLS, on the cluster network. A connection needs a certificate of the
//! cluster and a SCRAM password; on the node itself, only the user `postgres` and root can connect through the Unix
//! socket.

use aws_lc_rs::digest::{Context, SHA256};
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use trilith_config::cluster_file::{NetworkName, Postgres};
use trilith_config::secrets::services::Entry;
use trilith_config::secrets::{self, Identity, Secret};

use super::tls::{self, Names};
use super::{Facts, HEADER, before_others, bracketed};
use crate::patroni::{Account, PERMIT};
use crate::services::owned::patroni::{SECRETS, UNIT};
use crate::services::{Checker, Desired, DesiredUnit, File, Owner};
use crate::{ports, var_space};

/// Folder of the database. The folder above it is a link to that of the major version ([`trilith_lifecycle::versions`]).
pub const DATA: &str = "/run/trilith-versions/postgresql-data/main";
/// Link to the folder of Postgres' programs in that version.
pub const PROGRAMS: &str = "/run/trilith-versions/postgresql-bin";
/// Folder of Postgres' Unix socket and Patroni's password file (`RuntimeDirectory=` of the unit).
pub const RUNTIME: &str = "/run/patroni";
/// Root of Patroni's tree in ZooKeeper.
pub const NAMESPACE: &str = "/patroni/";

/// Patroni on a coordinator; nothing on a witness or on other nodes. It starts after ZooKeeper has a
/// quorum, and reloads all changes while it runs.
pub fn desired(facts: Facts<'_>) -> Desired {
    let (Some(accounts), Some(keeper)) =
        (&facts.secrets.postgres, &facts.secrets.zookeeper.patroni)
    else {
        return Desired::default();
    };
    if facts.node.witness {
        return Desired::default();
    }
    let owner = Owner::new("postgres", "postgres");
    let mut desired = tls::apart(&facts.secrets.identity, SECRETS, &owner, &Names::USUAL);
    let towards_zookeeper =
        Names { authority: None, certificates: &["zookeeper.pem"], keys: &["zookeeper.key"] };
    let common = facts.secrets.identity_of(Entry::Patroni);
    let identity = common.as_ref().unwrap_or(&facts.secrets.identity);
    desired.add(tls::apart(identity, SECRETS, &owner, &towards_zookeeper));
    let text = config(facts, accounts, keeper);
    let checked = File::secret(text, owner).checked_by(Checker::Patroni);
    desired.files.insert(file("patroni.yml"), checked);
    let unit = DesiredUnit::default()
        .reloads_on(format!("{SECRETS}/"))
        .needs(PERMIT)
        .limited(before_others());
    desired.units.insert(UNIT, unit);
    desired
}

/// Renders `patroni.yml` as JSON, which is valid YAML, so that no quoting code is needed.
fn config(facts: Facts<'_>, accounts: &secrets::Postgres, zookeeper: &Secret) -> String {
    let value = json!({
        "scope": facts.config.name,
        "namespace": NAMESPACE,
        "name": facts.node.name,
        "log": { "level": "INFO", "format": "%(levelname)s: %(message)s" },
        "restapi": rest(facts),
        "ctl": {
            "cacert": file("authority.pem"),
            "certfile": file("node.pem"),
            "keyfile": file("node.key"),
            "keyfile_password": edition(&facts.secrets.identity),
            "insecure": false,
        },
        "zookeeper": keeper(facts, zookeeper),
        "bootstrap": {
            "dcs": dynamic(&facts.config.settings.postgres),
            "initdb": [
                { "encoding": "UTF8" },
                { "locale": "C.UTF-8" },
                "data-checksums",
                { "auth-local": "peer" },
                { "auth-host": "scram-sha-256" },
            ],
        },
        "postgresql": postgres(facts, accounts),
        // systemd uses the hardware watchdog. Patroni relies on its lease in ZooKeeper.
        "watchdog": { "mode": "off" },
    });
    format!("{HEADER}{value:#}\n")
}

/// Replaces the ZooKeeper servers by one port that refuses connections at once, for Patroni's configuration check. The
/// check connects to every server without a time-out, but a configuration is valid even if no server is reachable.
pub fn without_servers(text: &str) -> Option<String> {
    let mut value: Value = serde_json::from_str(text.strip_prefix(HEADER)?).ok()?;
    *value.pointer_mut("/zookeeper/hosts")? = json!([REFUSES]);
    Some(format!("{value:#}"))
}

/// A port without a service (RFC 6335: reserved for the TCP port multiplexer, which is not in use).
const REFUSES: &str = "127.0.0.1:1";

fn file(name: &str) -> String {
    format!("{SECRETS}/{name}")
}

/// A value that changes with the certificate or the authority. It is set as the password of the key, which is not
/// encrypted, so the value is never used as a password.
///
/// Patroni's API reads its files again only if one of its settings has changed. It notices a new certificate in the
/// same file only when nothing else has changed, and a new authority never (4.0.7, `Patroni.reload_config`,
/// `RestApiServer.reload_local_certificate`).
fn edition(identity: &Identity) -> String {
    let mut hash = Context::new(&SHA256);
    hash.update(identity.authority.as_bytes());
    hash.update(identity.certificate.as_bytes());
    BASE64_STANDARD.encode(&hash.finish().as_ref()[..12])
}

fn rest(facts: Facts<'_>) -> Value {
    let listen = format!("{}:{}", bracketed(facts.own(NetworkName::Cluster)), ports::PATRONI);
    let coordinators = facts.coordinators(NetworkName::Cluster);
    let coordinators: Vec<String> = coordinators.map(|(_, address)| address.to_string()).collect();
    json!({
        "listen": listen,
        "connect_address": listen,
        "cafile": file("authority.pem"),
        "certfile": file("node.pem"),
        "keyfile": file("node.key"),
        "keyfile_password": edition(&facts.secrets.identity),
        "verify_client": "required",
        // Hosts that may change anything through the API. A certificate alone is not enough: operators have one for
        // read access.
        "allowlist": coordinators,
    })
}

/// Patroni's connection to ZooKeeper, and the access lists of its entries there.
///
/// Patroni sets the access list of an entry when it creates it, and never changes it. So all coordinators present one
/// common certificate, whose subject stays the same when the coordinators or the domain change. The subjects of the
/// coordinators' own certificates are listed as well, for nodes whose release or bundle does not have the common one
/// yet. They can be removed once no such release can be upgraded from.
fn keeper(facts: Facts<'_>, password: &Secret) -> Value {
    let common = facts.secrets.identity_of(Entry::Patroni);
    let common = common.and_then(|identity| identity.common_name());
    let nodes = facts.config.coordinator_nodes().map(|node| facts.certificate_subject(node));
    let owners: serde_json::Map<String, Value> = nodes
        .chain(common.as_deref().map(tls::subject))
        .map(|subject| (subject, json!(["ALL"])))
        .collect();
    json!({
        "hosts": facts.zookeeper_servers(),
        "use_ssl": true,
        "verify": true,
        "cacert": file("authority.pem"),
        "cert": file("zookeeper.pem"),
        "key": file("zookeeper.key"),
        "auth_data": { "digest": format!("patroni:{}", password.reveal()) },
        "set_acls": owners,
    })
}

/// The configuration that all members share. Patroni stores it in ZooKeeper when the database is created; afterwards
/// the agent updates it there when the cluster file changes.
pub fn dynamic(postgres: &Postgres) -> Value {
    let patroni = &postgres.patroni;
    json!({
        "ttl": patroni.ttl.as_duration().as_secs(),
        "loop_wait": patroni.loop_wait.as_duration().as_secs(),
        "retry_timeout": patroni.retry_timeout.as_duration().as_secs(),
        "maximum_lag_on_failover": patroni.max_lag.bytes(),
        "synchronous_mode": patroni.synchronous,
        // Without any replica left, the leader continues alone instead of refusing writes.
        "synchronous_mode_strict": false,
        "postgresql": {
            "use_pg_rewind": true,
            "use_slots": true,
            // These must be the same on all members, so Patroni reads them only from the shared configuration.
            "parameters": {
                "max_connections": postgres.max_connections,
                "max_prepared_transactions": 0,
                "max_locks_per_transaction": 64,
                "max_worker_processes": 8,
                "wal_level": "replica",
                "wal_log_hints": "on",
                "max_wal_senders": 10,
                "max_replication_slots": 10,
                "hot_standby": "on",
            },
        },
    })
}

/// The seconds for which the leader of two servers waits for its replica. If they lose each other, the witness excludes
/// one of them after about 15 s, and a replica answers at least every 10 s. A leader that has dropped its replica before
/// its own exclusion has no successor: Patroni elects only a member that has every commit.
const UNTIL_EXCLUDED: u64 = 30;

fn postgres(facts: Facts<'_>, accounts: &secrets::Postgres) -> Value {
    let settings = &facts.config.settings.postgres;
    let own = facts.own(NetworkName::Cluster);
    // The time after which a silent member is dropped usually equals Patroni's time-out for ZooKeeper: commits no longer wait
    // for it, nor does a leader that must stop (its shutdown waits for every replica; the default of 60 s is longer
    // than any lease).
    let silence = settings.patroni.retry_timeout.as_duration().as_secs();
    let is_witnessed = settings.patroni.synchronous && facts.config.pair().is_some();
    let replica_silence = if is_witnessed { silence.max(UNTIL_EXCLUDED) } else { silence };
    json!({
        "listen": format!("{}:{}", bracketed(own), settings.port),
        "connect_address": format!("{}:{}", bracketed(own), settings.port),
        "data_dir": DATA,
        "bin_dir": PROGRAMS,
        "pgpass": format!("{RUNTIME}/pgpass"),
        "use_unix_socket": true,
        "use_unix_socket_repl": false,
        // If commits wait for a replica, commits that exist only on a failed leader were never confirmed to a client,
        // and it may start again as a copy of the new leader. Otherwise a person must decide.
        "remove_data_directory_on_rewind_failure": settings.patroni.synchronous,
        "remove_data_directory_on_diverged_timelines": settings.patroni.synchronous,
        "authentication": {
            "superuser": account(Account::Postgres, &accounts.superuser),
            "replication": account(Account::Replicator, &accounts.replication),
            "rewind": account(Account::Rewinder, &accounts.rewind),
        },
        "parameters": {
            "shared_buffers": format!("{}kB", settings.shared_buffers.bytes() >> 10),
            "unix_socket_directories": RUNTIME,
            "unix_socket_permissions": "0700",
            "password_encryption": "scram-sha-256",
            "wal_sender_timeout": format!("{replica_silence}s"),
            "wal_receiver_timeout": format!("{silence}s"),
            "ssl": "on",
            "ssl_ca_file": file("authority.pem"),
            "ssl_cert_file": file("node.pem"),
            "ssl_key_file": file("node.key"),
            "ssl_min_protocol_version": "TLSv1.3",
            // A query that needs more temporary space fails instead of filling /var.
            "temp_file_limit": format!("{}kB", var_space::POSTGRES_TEMPORARY.of(facts.size.var) >> 10),
            "logging_collector": "off",
            "log_destination": "stderr",
            "log_line_prefix": "%q%u@%d ",
        },
        "pg_hba": access(facts),
        "pg_ident": LOCAL,
    })
}

/// Settings for connections to another member: its certificate must match its address, and the password is never sent.
///
/// `channel_binding` keeps its default: Patroni uses the superuser's account also through the Unix socket, where there
/// is no channel to bind to.
fn account(account: Account, password: &Secret) -> Value {
    json!({
        "username": account.name(),
        "password": password.reveal(),
        "sslmode": "verify-full",
        "sslrootcert": file("authority.pem"),
        "sslcert": file("node.pem"),
        "sslkey": file("node.key"),
    })
}

/// The passwords of Postgres' accounts.
pub(crate) fn accounts(accounts: &secrets::Postgres) -> [(Account, Secret); 4] {
    let secrets::Postgres { superuser, replication, rewind } = accounts;
    [
        (Account::Postgres, superuser.clone()),
        (Account::Replicator, replication.clone()),
        (Account::Rewinder, rewind.clone()),
        (Account::History, history_password(accounts)),
    ]
}

/// The password of [`Account::History`]. It is derived from that of the superuser, so older bundles have it too, and it is
/// replaced together with that one.
pub(super) fn history_password(accounts: &secrets::Postgres) -> Secret {
    let key = hmac::Key::new(hmac::HMAC_SHA256, accounts.superuser.reveal().as_bytes());
    BASE64_STANDARD.encode(hmac::sign(&key, b"trilith history")).into()
}

/// Users of this node that may connect as `postgres` through the Unix socket (`pg_ident.conf`): `postgres` itself and
/// root, for the agent.
const LOCAL: [&str; 2] = ["node postgres postgres", "node root postgres"];

/// Renders `pg_hba.conf`. Other connections are refused.
fn access(facts: Facts<'_>) -> Vec<String> {
    let mut lines = vec![
        "local all postgres peer map=node".to_owned(),
        "local replication postgres peer".to_owned(),
    ];
    let subnets =
        facts.config.networks.get(NetworkName::Cluster).into_iter().flat_map(|net| &net.subnets);
    for subnet in subnets.map(|subnet| subnet.net) {
        lines.push(format!(
            "hostssl replication replicator {subnet} scram-sha-256 clientcert=verify-ca"
        ));
        lines.push(format!("hostssl all all {subnet} scram-sha-256 clientcert=verify-ca"));
    }
    lines
}
