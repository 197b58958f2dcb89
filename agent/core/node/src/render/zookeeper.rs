//! Renders the configuration of ZooKeeper 3.9: an ensemble of the coordinators, with the node IDs as server numbers.
//!
//! Members and clients connect only over TLS and with a certificate of the cluster. Entries belong to the accounts that
//! created them. A server never forms an ensemble by itself (`db.autocreate=false`): without data it joins the others,
//! unless the agent creates a file `initialize` in its data directory.

use std::fmt::Write as _;

use trilith_config::cluster_file::NetworkName;

use super::tls::{self, Names};
use super::{Facts, HEADER, PERMITS, before_others, bracketed};
use crate::quorum::restart_lock;
use crate::services::owned::zookeeper::{CONFIG, ENVIRONMENT, SECRETS, UNIT};
use crate::services::{Desired, DesiredUnit, File, OnChange, Owner};
use crate::{ports, var_space};

/// Data directory of ZooKeeper.
pub const DATA: &str = "/var/lib/zookeeper";
/// Minimum and maximum session time-out of clients in milliseconds, for any tick. Clients that request no time-out,
/// such as the agents, get the minimum.
const SESSIONS: (u128, u128) = (4000, 40_000);

/// ZooKeeper on a coordinator; nothing on other nodes.
///
/// It starts after the subject `zookeeper` has checked its data directory, and restarts for a changed file when this
/// node holds the restart lock.
pub fn desired(facts: Facts<'_>) -> Desired {
    if !facts.coordinates() {
        return Desired::default();
    }
    let owner = Owner::new("zookeeper", "zookeeper");
    let identity = &facts.secrets.identity;
    let names = Names { authority: Some("authority.pem"), certificates: &[], keys: &[] };
    let mut desired = tls::apart(identity, SECRETS, &owner, &names);
    let node = File::secret(tls::key_and_certificate(identity), owner);
    desired.files.insert(format!("{SECRETS}/node.pem"), node);
    desired.files.insert(CONFIG.into(), File::new(config(facts)));
    desired.files.insert(ENVIRONMENT.into(), File::new(environment(facts)));
    // If each restart pauses the ensemble because servers are lost, a common restart pauses it only once.
    let lost = facts.secrets.lost();
    let together = !lost.is_empty() && facts.config.spare_coordinators(&lost) == Some(0);
    let unit = DesiredUnit::default()
        .restarts_on(CONFIG)
        .restarts_on(ENVIRONMENT)
        .reads(
            format!("{SECRETS}/"),
            if together { OnChange::RestartAtOnce } else { OnChange::Restart },
        )
        .needs(format!("{PERMITS}/zookeeper"))
        .asks(restart_lock::permit("zookeeper"))
        .limited(before_others());
    desired.units.insert(UNIT, unit);
    desired
}

/// Renders `zoo.cfg`.
fn config(facts: Facts<'_>) -> String {
    let settings = &facts.config.settings.zookeeper;
    let own = facts.own(NetworkName::Cluster);
    let tick = settings.tick.as_duration().as_millis();
    let (shortest, longest) = sessions(facts);
    let mut text = format!(
        "{HEADER}\
tickTime={tick}
initLimit={init}
syncLimit={sync}
maxClientCnxns={connections}
minSessionTimeout={shortest}
maxSessionTimeout={longest}
dataDir={DATA}
autopurge.snapRetainCount=3
autopurge.purgeInterval=1
snapSizeLimitInKb={log}

# A server without data waits for the others; only the agent permits it to form an ensemble.
db.autocreate=false
# The members are the coordinators of the cluster file.
reconfigEnabled=false
# A single coordinator is an ensemble of one: the same code, ports and TLS.
standaloneEnabled=false
admin.enableServer=false
4lw.commands.whitelist=srvr,mntr
# At this limit, ZooKeeper 3.9 can misread a login and log a part of it. Each server gets only a share of the limit.
globalOutstandingLimit=100000

# Closing a TLS connection to a failed machine takes 10 s, which would delay the next election.
learner.closeSocketAsync=true
leader.closeSocketAsync=true
# A server that finds no others repeats its search every 5 s, instead of up to once a minute.
fastleader.maxNotificationInterval=5000
# A follower tries five times to reach a new leader. If that one is slower, two servers wait for each other until initLimit.
leaderConnectDelayDuringRetryMs=400

# TLS only: there is no clientPort.
secureClientPort={client}
secureClientPortAddress={own}
serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
sslQuorum=true
",
        log = var_space::ZOOKEEPER_LOG.of(facts.size.var) >> 10,
        init = settings.init_limit,
        sync = settings.sync_limit,
        connections = settings.max_connections,
        client = ports::ZOOKEEPER,
    );
    text.push_str(&tls("ssl"));
    text.push_str(&tls("ssl.quorum"));
    // Clients are authenticated by their certificate, from any address; for members, the address must match as well.
    text.push_str("ssl.clientHostnameVerification=false\nssl.quorum.hostnameVerification=true\n\n");
    text.push_str(&servers(facts));
    text
}

/// Lets the second of two servers join.
///
/// A server follows a leader only if a majority confirms it. Of two servers, the leader alone is no majority, so that
/// the other one could never join. The oracle is a file for this case (`QuorumOracleMaj`). If it does not contain `1`,
/// a server follows the leader at once, and the leader still needs both servers for each write. Two coordinators exist
/// only while `trilith apply` changes their list.
const ORACLE: &str = "oraclePath=/dev/null\n";

/// The members of the ensemble.
fn servers(facts: Facts<'_>) -> String {
    let mut text = String::new();
    for (node, address) in facts.coordinators(NetworkName::Cluster) {
        let (quorum, election) = (ports::ZOOKEEPER_QUORUM, ports::ZOOKEEPER_ELECTION);
        let address = bracketed(address);
        let _ = writeln!(text, "server.{}={address}:{quorum}:{election}", node.id);
    }
    if facts.config.coordinators.len() == 2 {
        text.push_str(ORACLE);
    }
    text
}

/// Minimum and maximum session time-out in milliseconds.
///
/// ZooKeeper's defaults are 2 and 20 ticks. A short tick must not shorten sessions, above all Patroni's lease.
fn sessions(facts: Facts<'_>) -> (u128, u128) {
    let tick = facts.config.settings.zookeeper.tick.as_duration().as_millis();
    let ttl = facts.config.settings.postgres.patroni.ttl.as_duration().as_millis();
    let (shortest, longest) = SESSIONS;
    (shortest.max(2 * tick), longest.max(20 * tick).max(ttl))
}

/// TLS settings, the same for clients (`ssl`) and members (`ssl.quorum`).
fn tls(prefix: &str) -> String {
    format!(
        "{prefix}.keyStore.location={SECRETS}/node.pem
{prefix}.keyStore.type=PEM
{prefix}.trustStore.location={SECRETS}/authority.pem
{prefix}.trustStore.type=PEM
{prefix}.clientAuth=need
{prefix}.protocol=TLSv1.3
{prefix}.enabledProtocols=TLSv1.3
"
    )
}

/// Environment of the unit, which starts Java.
fn environment(facts: Facts<'_>) -> String {
    let heap = facts.config.settings.zookeeper.heap.bytes() >> 20;
    format!("{HEADER}HEAP_MIB={heap}\n")
}
