use super::*;

const SENSORS: &str = "\
Temp             | 0Eh | ok  |  3.1 | 42 degrees C
Temp             | 0Fh | unc |  3.2 | 88 degrees C
Fan1             | 30h | lcr |  7.1 | 0 RPM
Fan2             | 31h | ns  |  7.1 | Disabled
PS1              | 62h | ok  | 10.1 | Presence detected
PS2              | 63h | ok  | 10.2 | Presence detected, Power Supply AC lost
Disk 0           | 70h | ok  | 26.1 | Predictive Failure Deasserted
DIMM A           | 71h | ok  | 32.1 | Correctable ECC
Watchdog         | 00h | ok  | 35.1 |
ECC Corr Err     | 01h | ok  | 34.6 | Presence Detected, Configuration Error
no sensor
";

fn sensors() -> Vec<Component> {
    bmc::sensors(SENSORS).into_iter().map(|it| it.component).collect()
}

#[test]
fn sensors_are_judged_by_their_limits_and_states() {
    assert_eq!(
        lines(&condensed(&sensors())),
        [
            "FAILED   fan          Fan1 (30h)  0 RPM, beyond its limit",
            "FAILED   power        PS2 (63h)   Presence detected, Power Supply AC lost",
            "WARNING  temperature  Temp (0Fh)  88 degrees C, beyond its limit",
            "healthy  power        1 checked",
            "healthy  sensor       3 checked",
            "healthy  temperature  1 checked",
        ]
    );
}

#[test]
fn only_asserted_faults_are_events() {
    let log = "   1 |  Pre-Init  |0000016314| Power Supply PS1 | Failure detected | Asserted
   2 |  Pre-Init  |0000016314| Power Supply PS1 | Failure detected | Deasserted
   3 |  Pre-Init  |0000016314| Temperature Inlet | Upper Critical going high | Asserted | Reading 90 > Threshold 80 degrees C
   4 | 12/01/26 | 10:00:00 UTC | Event Logging Disabled SEL | Log area reset/cleared | Asserted
   5 | OEM record df | 040000
   6 | 12/01/26 | 10:00:01 UTC | Battery CMOS | Failed () | Asserted
   7 | 12/01/26 | 10:00:02 UTC | Memory #0x87 | Correctable ECC () | Asserted";
    let names: Vec<String> = bmc::events(log).into_iter().map(|it| it.component.name).collect();
    assert_eq!(names, ["Power Supply PS1", "Temperature Inlet", "Battery CMOS"]);
    assert!(bmc::is_full("Entries          : 512\nFree Space       : 0 bytes \n"));
    assert!(!bmc::is_full("Entries          : 502\nFree Space       : 160 bytes \n"));
    assert!(!bmc::is_full("Entries          : 0\nFree Space       : 0 bytes \n"));
}

#[test]
fn raid_members_include_silent_disks_but_no_empty_bays() {
    let text = r#"{"smartctl":{"argv":["smartctl","--device","megaraid,0","/dev/bus/0"]},"device":{"name":"/dev/bus/0"},"serial_number":"A","smart_status":{"passed":false}}

{"smartctl":{"argv":["smartctl","--device","megaraid,1","/dev/bus/0"]}}
{"smartctl":{"argv":["smartctl","--device","cciss,9","/dev/sg0"]}}
"#;
    assert_eq!(raid::members(text), None);
    let all = raid::members(&format!("{text}end\n")).unwrap();
    let found: Vec<_> = all
        .iter()
        .map(|it| (it.name.as_str(), it.block.label_serial(), it.health.as_ref().unwrap().passed))
        .collect();
    assert_eq!(
        found,
        [("bus/0 -d megaraid,0", Some("A"), Some(false)), ("bus/0 -d megaraid,1", None, None)]
    );
}

#[test]
fn a_condition_of_a_later_release_is_unknown() {
    assert_eq!(serde_json::from_str::<Condition>(r#""melting""#).unwrap(), Condition::Unknown);
}
