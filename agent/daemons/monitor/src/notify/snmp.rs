//! Sends one trap for each alert, with Net-SNMP's `snmptrap`. `docs/monitoring/TRILITH-MIB.txt` describes the objects.

use std::fs;

use anyhow::Result;
use trilith_cluster::alerts::messages::{Event, Message, Notice};
use trilith_config::cluster_file::monitoring::Snmp;
use trilith_node::render::monitor::snmp_engine;
use trilith_node::render::snmp::ROOT;
use trilith_types::names::hex;

use crate::monitor::now;
use crate::program::{output, program};

/// The longest text of an object, in bytes (`SnmpAdminString`).
const TEXT: usize = 255;
/// The seconds after which the engine counts another boot. All coordinators are one engine, whose time must never go back
/// (RFC 3414, 2.2), so both numbers follow from the clock.
const ERA: u64 = 1 << 30;

pub(super) async fn send(to: &Snmp, secret: &str, message: &Message) -> Result<()> {
    // The secret must not be on the command line. The unit has a /tmp of its own, in memory.
    let folder = tempfile::tempdir()?;
    let settings = match &to.user {
        None => format!("defVersion 2c\ndefCommunity {secret}\n"),
        Some(user) => format!(
            "defVersion 3\ndefSecurityName {user}\ndefSecurityLevel authPriv\ndefAuthType SHA-256\ndefPrivType AES\n\
             defPassphrase {secret}\n"
        ),
    };
    fs::write(folder.path().join("snmp.conf"), settings)?;
    let transport = if to.server.host.to_string().contains(':') { "udp6" } else { "udp" };
    for Notice { event, problem, .. } in &message.alerts {
        let mut command = program("/usr/bin/snmptrap");
        command
            .env("SNMPCONFPATH", folder.path())
            .env("SNMP_PERSISTENT_DIR", folder.path())
            .env("MIBS", "");
        command.args([
            "-e",
            &snmp_engine(&message.cluster),
            "-Z",
            &format!("{},{}", now() / ERA, now() % ERA),
        ]);
        let trap = format!("{ROOT}.0.{}", if *event == Event::Ended { 2 } else { 1 });
        command.args([&format!("{transport}:{}", to.server), "", &trap]);
        let (cluster, event, urgency) =
            (message.cluster.to_string(), event.to_string(), problem.urgency.to_string());
        let objects = [
            &cluster,
            &problem.id,
            &event,
            &urgency,
            &problem.text,
            &problem.consequence,
            &problem.help,
        ];
        for (number, text) in (1..).zip(objects) {
            // In hexadecimal, no text can be taken for an option.
            command.args([
                &format!("{ROOT}.1.{number}.0"),
                "x",
                &hex(&text.as_bytes()[..text.floor_char_boundary(TEXT)]),
            ]);
        }
        output(&mut command).await?;
    }
    Ok(())
}
