//! The reasons why a UPS with mains power would not protect the site at the next failure.

use trilith_types::problem::Urgency;
use trilith_types::status::text::span;

use super::site::{NODES, duration};
use super::ups::{Reading, STEADY};
use crate::problems::{Cause, Difference};
pub use crate::records::stored::shutdown::Flaw;
use crate::vms::Vm;

impl Flaw {
    /// The flaw and its remedy, as they continue "the UPS".
    pub fn text(self) -> String {
        let decline = "or decline with `command: none`";
        match self {
            Self::WornBattery => "has a worn battery: replace it".into(),
            Self::Bypass => "bypasses its battery: end the bypass at the device".into(),
            Self::Overload => "is overloaded: connect fewer devices to it".into(),
            Self::Alarm => "has an alarm: read it at the device".into(),
            Self::NoCommand => format!(
                "does not offer `ups.command`: write one that it has, such as `shutdown.reboot 1` for APC's Back-UPS, {decline}"
            ),
            Self::NoUser => {
                format!("takes no command without `ups.server.user`: add a user, {decline}")
            }
            Self::ShortDelay => format!(
                "would switch off before the nodes are off: set its `offdelay` (`ups.delay.shutdown`) to at least {NODES} s"
            ),
            Self::Other => "has a flaw that a newer release reports".into(),
        }
    }

    /// Whether it keeps a coordinator from sending `ups.command`.
    pub(super) fn blocks_command(self) -> bool {
        matches!(self, Self::NoCommand | Self::NoUser)
    }
}

/// The flaws of a UPS, and a battery that would not outlast the shutdown of these VMs.
pub fn differences<'a>(ups: &Reading, vms: impl Iterator<Item = &'a Vm>) -> Vec<Difference> {
    let new = |finding: &str, text: &str, consequence| {
        let text = format!("the UPS {text}");
        let it = Difference::new("UPS flaws", Cause::Availability, &text, "cluster availability");
        it.so(Urgency::Risk, consequence).about([finding]).lasting(finding, 0)
    };
    let flaw = |it: &Flaw| {
        let consequence = if it.blocks_command() {
            "after a power failure, the nodes stay on until the battery is empty"
        } else {
            "a power failure may cut the nodes off before they have shut down"
        };
        new(&format!("{it:?}"), &it.text(), consequence)
    };
    let needed = STEADY + duration(vms.filter(|vm| vm.place.start.is_some()));
    let short = ups.full_runtime.filter(|it| *it < needed).map(|runtime| {
        let text = format!(
            "lasts {} with a full battery, and the shutdown may take {}: use a larger battery, or give VMs a shorter \
             `--shutdown-timeout`",
            span(runtime),
            span(needed)
        );
        new("runtime", &text, "a power failure may cut VMs off before they have shut down")
    });
    ups.flaws.iter().map(flaw).chain(short).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::nut::Dump;
    use super::super::ups::{Supply, Watch};
    use super::*;
    use crate::vms::decision::tests::started;
    use trilith_types::vms::Power;

    const LOGIN: &str = r#"["trilith", "secret"]"#;

    /// The reading after these answers, which come a minute apart. Each has a status, a charge and further lines.
    fn read(command: &str, login: &str, answers: &[(&str, u8, &str)]) -> Reading {
        let login: serde_json::Value = login.parse().unwrap();
        let server = json!({"address": "192.0.2.9", "port": 1, "name": "a", "login": login});
        let settings = json!({"source": {"server": server}, "command": command, "min_charge": 20});
        let (settings, mut watch) = (serde_json::from_value(settings).unwrap(), Watch::default());
        let mut last = None;
        for (now, (status, charge, more)) in (0..).step_by(60).zip(answers) {
            let mut dump = Dump::default();
            let text = format!(
                "VAR a ups.status \"{status}\"\nVAR a battery.charge \"{charge}\"\nCMD a shutdown.reboot\n{more}"
            );
            for line in text.lines() {
                dump.add(line).unwrap();
            }
            last = watch.read(&Ok(dump), &settings, now);
        }
        last.unwrap()
    }

    /// The texts of the problems while one VM runs.
    fn problems(ups: &Reading) -> String {
        let all = differences(ups, [started(Power::On)].iter());
        all.iter()
            .map(|it| json!(it)["problem"]["text"].as_str().unwrap().to_owned() + "\n")
            .collect()
    }

    #[test]
    fn a_ups_that_cannot_protect_the_site_is_a_problem() {
        let runtime = "VAR a battery.runtime \"200\"";
        for (status, charge, more, expected) in [
            ("OL", 100, "VAR a ups.delay.shutdown \"120\"", &[][..]),
            ("OL RB", 100, "", &["worn battery"]),
            ("ALARM OL BYPASS OVER", 100, "", &["bypasses", "overloaded", "alarm"]),
            ("OL", 100, "VAR a ups.delay.shutdown \"20\"", &["offdelay"]),
            (
                "OL",
                100,
                runtime,
                &["lasts 3 min 20 s with a full battery, and the shutdown may take 4 min"],
            ),
            ("OL CHRG", 60, runtime, &[]),
        ] {
            let ups = read("shutdown.reboot 1", LOGIN, &[(status, charge, more)]);
            let found = problems(&ups);
            assert!(ups.can_cycle && ups.supply == Supply::Mains, "{ups:?}");
            assert_eq!(found.lines().count(), expected.len(), "{status}: {found}");
            assert!(expected.iter().all(|it| found.contains(it)), "{status}: {found}");
        }
    }

    #[test]
    fn a_missing_command_is_a_problem_until_it_is_declined() {
        let listed = [("OL", 100, "END LIST CMD a")];
        for (command, login, expected) in [
            ("shutdown.return", LOGIN, Some(Flaw::NoCommand)),
            ("shutdown.reboot", "null", Some(Flaw::NoUser)),
            ("none", LOGIN, None),
            ("none", "null", None),
        ] {
            let ups = read(command, login, &listed);
            assert!(!ups.can_cycle && ups.flaws.first().copied() == expected, "{ups:?}");
        }
        // The server has refused the list of commands.
        let ups = read("shutdown.return", LOGIN, &[("OL", 100, "")]);
        assert!(ups.can_cycle && ups.flaws.is_empty(), "{ups:?}");
    }

    #[test]
    fn a_battery_that_empties_with_alleged_mains_power_is_a_failure() {
        for (status, charges, supply) in [
            ("OL DISCHRG", [100, 95, 90], Supply::Battery),
            ("OL DISCHRG LB", [20, 15, 10], Supply::Critical),
            ("OL DISCHRG", [100, 100, 99], Supply::Mains),
            ("OL DISCHRG LB", [100, 100, 100], Supply::Charging),
            ("OL DISCHRG CAL", [100, 95, 90], Supply::Mains),
        ] {
            let answers = charges.map(|it| (status, it, "VAR a battery.runtime \"900\""));
            assert_eq!(read("none", LOGIN, &answers).supply, supply, "{status} {charges:?}");
        }
    }
}
