//! SNMP polling. The monitor of a coordinator writes all objects into a file, and snmpd asks `trilith-monitor snmp` for
//! them. So snmpd gets no key of the cluster, and no request waits for another node.

use std::fs;
use std::io::{self, BufRead, Write};
use std::path::Path;
use std::time::{Duration, SystemTime};

use futures_util::future::join_all;
use trilith_types::names::NodeId;

use crate::monitor::{Monitor, every, now};
use crate::{client, files};
use objects::Objects;
use readings::Readings;

mod objects; // values, indexes and their order
mod readings; // sensors and pools, from the metrics of nodes
mod tables; // the objects of the MIB
#[cfg(test)]
mod tests;

/// The objects, in JSON.
const FILE: &str = "/run/trilith-monitor/snmp.json";
/// Exists while `trilith-snmp.service` runs.
const WANTED: &str = "/run/trilith-snmp";
/// The seconds between two versions of the file.
const PERIOD: u64 = 10;
/// The age from which the file no longer counts.
const STALE: Duration = Duration::from_secs(3 * PERIOD);

/// Writes the objects until the program ends.
pub(crate) async fn publish(monitor: &Monitor) {
    let (mut timer, mut measured) = (every(PERIOD), Vec::new());
    for turn in (0..3).cycle() {
        timer.tick().await;
        if !Path::new(WANTED).exists() {
            measured.clear();
            continue;
        }
        if turn == 0 || measured.is_empty() {
            measured = join_all(monitor.settings.nodes.keys().map(|id| ask(monitor, *id))).await;
        }
        let all = tables::all(&monitor.state(), &measured, now());
        files::store(FILE, &all).await;
    }
}

/// A node that does not answer has no readings.
async fn ask(monitor: &Monitor, id: NodeId) -> (NodeId, Readings) {
    let text = client::text(monitor.get(id, "/metrics")).await.unwrap_or_default();
    (id, Readings::parse(&text))
}

/// Answers snmpd on standard input and output, until snmpd ends.
pub(crate) fn serve() -> io::Result<()> {
    answer(FILE, io::stdin().lock(), io::stdout().lock())
}

/// Implements `pass_persist` of snmpd.conf(5). snmpd itself refuses writes.
fn answer(path: &str, input: impl BufRead, mut output: impl Write) -> io::Result<()> {
    let (mut lines, mut loaded, mut all) = (input.lines(), None, tables::unknown());
    while let Some(command) = lines.next().transpose()? {
        let reply = match command.as_str() {
            "PING" => "PONG\n".to_owned(),
            "get" | "getnext" => {
                let name = lines.next().transpose()?.unwrap_or_default();
                let version = version(path);
                if version != loaded {
                    let read: Option<Objects> = version.and_then(|_| files::load(path));
                    (loaded, all) = (version, read.unwrap_or_else(tables::unknown));
                }
                let found = if command == "get" { all.get(&name) } else { all.after(&name) };
                found.unwrap_or_else(|| "NONE\n".to_owned())
            }
            _ => break,
        };
        output.write_all(reply.as_bytes())?;
        output.flush()?;
    }
    Ok(())
}

/// The time of the file; `None`: it is missing or stale. After a step of the clock, that time can be in the future.
fn version(path: &str) -> Option<SystemTime> {
    let written = fs::metadata(path).ok()?.modified().ok()?;
    (written.elapsed().unwrap_or_else(|it| it.duration()) < STALE).then_some(written)
}
