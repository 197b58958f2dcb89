//! Renders the configuration of the journal: its size, and the log server that receives it.
//!
//! The journal is stored on `/var`. If the cluster file names a log server, rsyslog reads the journal and forwards it:
//! it supports syslog over UDP, TCP and TLS, and queues entries that the server cannot accept yet.

use trilith_config::cluster_file::{LogProtocol, LogRemote};
use trilith_types::names::Host;

use super::tls::{self, Names};
use super::{Facts, HEADER};
use crate::services::owned::journal::{JOURNALD, JOURNALD_UNIT, RSYSLOG, RSYSLOG_UNIT, SECRETS};
use crate::services::{Desired, DesiredUnit, File, Owner};
use crate::var_space;

/// The public certificate authorities (Debian's `ca-certificates`).
const AUTHORITIES: &str = "/etc/ssl/certs/ca-certificates.crt";

/// The journal on every node, and rsyslog if the cluster file names a log server.
pub fn desired(facts: Facts<'_>) -> Desired {
    let mut desired = Desired::default();
    desired.files.insert(JOURNALD.into(), File::new(journald(facts)));
    desired.units.insert(JOURNALD_UNIT, DesiredUnit::default().restarts_on(JOURNALD));
    if let Some(remote) = &facts.config.settings.logging.remote {
        desired.add(sent(facts, remote));
    }
    desired
}

fn sent(facts: Facts<'_>, remote: &LogRemote) -> Desired {
    let mut desired = Desired::default();
    let mut unit = DesiredUnit::default().restarts_on(RSYSLOG);
    if remote.protocol == LogProtocol::SyslogTls {
        let names = Names { authority: None, certificates: &["node.pem"], keys: &["node.key"] };
        let owner = Owner::new("rsyslog", "rsyslog");
        desired = tls::apart(&facts.secrets.identity, SECRETS, &owner, &names);
        unit = unit.restarts_on(format!("{SECRETS}/"));
    }
    desired.files.insert(RSYSLOG.into(), File::new(rsyslog(facts, remote)));
    desired.units.insert(RSYSLOG_UNIT, unit);
    desired
}

/// The drop-in for journald.
fn journald(facts: Facts<'_>) -> String {
    let keep =
        facts.config.settings.logging.keep.bytes().min(var_space::JOURNAL.of(facts.size.var));
    let free = var_space::FREE.of(facts.size.var);
    format!("{HEADER}[Journal]\nSystemMaxUse={keep}\nSystemKeepFree={free}\n")
}

/// `rsyslog.conf`.
fn rsyslog(facts: Facts<'_>, remote: &LogRemote) -> String {
    let LogRemote { address, protocol } = remote;
    let (transport, extra) = match protocol {
        LogProtocol::SyslogTls => ("tcp", encrypted(&address.host)),
        LogProtocol::SyslogTcp => ("tcp", String::new()),
        LogProtocol::SyslogUdp => ("udp", String::new()),
    };
    let framing = match protocol {
        LogProtocol::SyslogUdp => "",
        LogProtocol::SyslogTls | LogProtocol::SyslogTcp => {
            "\n  TCP_Framing=\"octet-counted\" KeepAlive=\"on\""
        }
    };
    format!(
        "{HEADER}\
global(workDirectory=\"/var/spool/rsyslog\" localHostname=\"{name}\")
# The read position is saved, so that a restart neither loses nor repeats entries.
module(load=\"imjournal\" StateFile=\"imjournal.state\" FileCreateMode=\"0600\" Ratelimit.Interval=\"0\")

action(type=\"omfwd\"
  target=\"{host}\" port=\"{port}\" protocol=\"{transport}\" template=\"RSYSLOG_SyslogProtocol23Format\"{framing}{extra}
  # An unreachable server is retried for ever; meanwhile entries are queued on disk up to this size.
  action.resumeRetryCount=\"-1\" action.resumeInterval=\"5\" action.resumeIntervalMax=\"60\"
  queue.type=\"LinkedList\" queue.filename=\"remote\" queue.maxDiskSpace=\"{queue}\" queue.saveOnShutdown=\"on\")
",
        queue = var_space::LOG_QUEUE.of(facts.size.var),
        name = facts.full_name(facts.node),
        host = address.host,
        port = address.port,
    )
}

/// TLS settings. The log server must have a certificate for its name from an authority in Debian's `ca-certificates`,
/// or from one that a site adds to its image; the node presents its own certificate.
fn encrypted(host: &Host) -> String {
    format!(
        "
  StreamDriver=\"gtls\" StreamDriverMode=\"1\" StreamDriverAuthMode=\"x509/name\" StreamDriverPermittedPeers=\"{host}\"
  StreamDriver.CAFile=\"{AUTHORITIES}\"
  StreamDriver.CertFile=\"{SECRETS}/node.pem\" StreamDriver.KeyFile=\"{SECRETS}/node.key\""
    )
}
