//! A PDU with two outlets and the variables of an older model of APC: `snmpd` of the package of that name.

use anyhow::Result;

use super::{PASSWORD, Simulator, USER};
use crate::lab::Lab;

/// Its address.
pub const ADDRESS: &str = "10.30.0.251";
/// The table of the outlets. Column 3 has the power, and column 4 the label.
const TABLE: &str = ".1.3.6.1.4.1.318.1.1.4.4.2.1";
/// Reads and sets the power for `snmpd`: 1 is on, and 2 is off.
const POWER: &str = r#"#!/bin/sh
cd "$(dirname "$0")" && outlet=${2##*.}
case $1 in
    -g) printf '%s\ninteger\n%s\n' "$2" "$(cat "$outlet")" ;;
    -s) echo "$4" >"$outlet" && printf '%s=%s ' "$outlet" "$4" >>commands ;;
esac
"#;

/// The running PDU.
pub struct Pdu(Simulator);

impl Pdu {
    /// Starts a PDU whose outlets are on, and have these labels.
    pub fn start(lab: &Lab, [first, second]: [&str; 2]) -> Result<Self> {
        let settings = format!(
            "createUser {USER} SHA {PASSWORD} AES\nrwuser {USER} priv\npass {TABLE}.3 ./power\n\
             override {TABLE}.4.1 octet_str \"{first}\"\noverride {TABLE}.4.2 octet_str \"{second}\"\n"
        );
        let files = [
            ("settings", settings.as_str()),
            ("power", POWER),
            ("1", "1"),
            ("2", "1"),
            ("commands", ""),
        ];
        let command = format!(
            "MIBS= SNMP_PERSISTENT_DIR=$PWD exec snmpd -f -Lf log -C -c settings udp:{ADDRESS}:161"
        );
        Simulator::start(lab, ADDRESS, &files, &command).map(Self)
    }

    /// All commands so far, such as `1=2 ` for switching outlet 1 off.
    pub fn commands(&self) -> Result<String> {
        self.0.read("commands")
    }
}
