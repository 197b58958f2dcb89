//! The lines of Network UPS Tools (NUT): of a server (RFC 9271), and of the socket of a driver (`sock-protocol.txt`).

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use super::flaws::Flaw;
use super::site::NODES;
use super::ups::Sample;

/// The variables and commands of a UPS, collected from lines.
#[derive(Debug, Default)]
pub struct Dump {
    variables: BTreeMap<String, String>,
    commands: BTreeSet<String>,
    /// Whether `commands` is complete. Some servers refuse that list.
    has_commands: bool,
    is_stale: bool,
}

impl Dump {
    /// Takes over one line. Returns whether it ends a list.
    ///
    /// # Errors
    /// The line is an error of the server.
    pub fn add(&mut self, line: &str) -> Result<bool, String> {
        // The values that matter have no escapes.
        let (head, value) = line.trim_end().split_once('"').unwrap_or((line, ""));
        match head.split_whitespace().collect::<Vec<_>>()[..] {
            ["VAR", _, name] | ["SETINFO", name] => {
                self.variables.insert(name.into(), value.trim_end_matches('"').into());
            }
            ["DELINFO", name] => _ = self.variables.remove(name),
            ["CMD", _, name] | ["ADDCMD", name] => _ = self.commands.insert(name.into()),
            ["DATASTALE"] => self.is_stale = true,
            ["DATAOK"] => self.is_stale = false,
            ["END", "LIST", "CMD", ..] | ["DUMPDONE"] => {
                self.has_commands = true;
                return Ok(true);
            }
            ["END", "LIST", ..] => return Ok(true),
            ["ERR", ..] => return Err(refusal(line)),
            _ => {}
        }
        Ok(false)
    }

    /// Whether the UPS may have a command, which a value can follow. Without the list, only a try would show it.
    pub fn has(&self, command: &str) -> bool {
        let name = command.split(' ').next().unwrap_or_default();
        !self.has_commands || self.commands.contains(name)
    }

    /// The flaws that the UPS reports. `can_cycle`: whether the cluster would make it switch off.
    pub fn flaws(&self, can_cycle: bool) -> BTreeSet<Flaw> {
        let flags = [
            ("RB", Flaw::WornBattery),
            ("BYPASS", Flaw::Bypass),
            ("OVER", Flaw::Overload),
            ("ALARM", Flaw::Alarm),
        ];
        let flagged = flags.into_iter().filter(|it| self.has_flag(it.0)).map(|it| it.1);
        let is_short = self.number("ups.delay.shutdown").is_some_and(|it: u64| it < NODES);
        flagged.chain((can_cycle && is_short).then_some(Flaw::ShortDelay)).collect()
    }

    /// Whether the battery empties although the UPS reports mains power. Some models report a power failure so.
    pub fn discharges(&self) -> bool {
        self.has_flag("DISCHRG") && !["OB", "CAL", "CHRG"].iter().any(|it| self.has_flag(it))
    }

    fn has_flag(&self, flag: &str) -> bool {
        self.variables
            .get("ups.status")
            .is_some_and(|all| all.split_whitespace().any(|it| it == flag))
    }

    /// The whole part of a variable.
    fn number<T: FromStr>(&self, name: &str) -> Option<T> {
        self.variables.get(name)?.split('.').next()?.parse().ok()
    }

    /// The state of the UPS.
    ///
    /// # Errors
    /// It is not known.
    pub fn sample(&self) -> Result<Sample, String> {
        if self.is_stale {
            return Err(refusal("ERR DATA-STALE"));
        }
        let has = |flag| self.has_flag(flag);
        if !has("OL") && !has("OB") && !has("FSD") {
            return Err("it reports neither mains power nor the battery".into());
        }
        Ok(Sample {
            // A calibration empties the battery on purpose, and returns to the mains by itself.
            is_on_battery: has("OB") && !has("CAL"),
            is_low: has("LB"),
            is_forced: has("FSD"),
            runtime: self.number("battery.runtime"),
            charge: self.number("battery.charge"),
        })
    }
}

/// The answer of a server that is not `OK`, as text for people.
pub fn refusal(line: &str) -> String {
    match line.split_whitespace().nth(1).unwrap_or_default() {
        "UNKNOWN-UPS" => "the server has no UPS of this name: correct `ups.server.name`".into(),
        "DATA-STALE" | "DRIVER-NOT-CONNECTED" => "its driver has lost it: check the cable".into(),
        "ACCESS-DENIED" => "access is denied: check the password, and `upsd.users` there".into(),
        _ => format!("the answer is {:.80}", format!("{:?}", line.trim_end())),
    }
}

/// The line that sends a password; `None`: it would be more than one line.
pub fn password(text: &str) -> Option<String> {
    let escaped = text.replace('\\', "\\\\").replace('"', "\\\"").replace('#', "\\#");
    (!text.contains(char::is_control)).then(|| format!("PASSWORD \"{escaped}\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Dump, String> {
        let mut dump = Dump::default();
        let ends = text.lines().map(|line| dump.add(line)).collect::<Result<Vec<_>, _>>()?;
        assert_eq!(ends.last(), Some(&true));
        Ok(dump)
    }

    #[test]
    fn a_server_and_a_driver_give_the_same_sample() {
        let server = "BEGIN LIST VAR a\nVAR a battery.charge \"87.5\"\nVAR a battery.runtime \"600\"\n\
                      VAR a ups.status \"OB DISCHRG LB\"\nEND LIST VAR a\nCMD a load.off\nEND LIST CMD a";
        let driver = "PONG\nDATASTALE\nSETINFO ups.status \"OL\"\nSETINFO battery.charge \"87\"\n\
                      SETINFO battery.runtime \"600\"\nSETINFO ups.status \"LB OB\"\nADDCMD load.off\nDATAOK\nDUMPDONE";
        let (runtime, charge) = (Some(600), Some(87));
        let expected =
            Sample { is_on_battery: true, is_low: true, is_forced: false, runtime, charge };
        for dump in [server, driver].map(|text| read(text).unwrap()) {
            assert_eq!(dump.sample(), Ok(expected));
            assert!(dump.has("load.off") && !dump.has("shutdown.return"));
        }
    }

    #[test]
    fn old_or_missing_values_are_no_sample() {
        for text in [
            "SETINFO ups.status \"OL\"\nDATASTALE\nDUMPDONE",
            "SETINFO ups.status \"WAIT\"\nDATAOK\nDUMPDONE",
            "ERR UNKNOWN-UPS",
        ] {
            assert!(read(text).and_then(|dump| dump.sample()).is_err(), "{text}");
        }
    }

    #[test]
    fn a_calibration_is_no_power_failure() {
        let dump = read("SETINFO ups.status \"CAL OB LB\"\nDUMPDONE").unwrap();
        assert!(!dump.sample().unwrap().is_on_battery);
    }

    #[test]
    fn a_password_stays_one_word_of_one_line() {
        assert_eq!(password(r#"a "b" \c#"#).unwrap(), r#"PASSWORD "a \"b\" \\c\#""#);
        assert_eq!(password("a\nFSD ups"), None);
    }
}
