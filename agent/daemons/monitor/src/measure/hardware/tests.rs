use super::*;
use crate::measure::tests::tree;

#[test]
fn corrected_errors_count_for_a_day_and_uncorrected_ones_at_once() {
    let mut faults = Faults::default();
    let mut check = |corrected: &str, uncorrected: &str, hour: u64| {
        let root = tree(&[
            ("sys/devices/system/edac/mc/uevent", ""),
            ("sys/devices/system/edac/mc/mc0/ce_count", corrected),
            ("sys/devices/system/edac/mc/mc0/ue_count", uncorrected),
            ("sys/devices/system/edac/mc/mc0/dimm0/dimm_ce_count", "0\n"),
            ("sys/devices/system/edac/mc/mc0/dimm1/dimm_ce_count", corrected),
            ("sys/devices/system/edac/mc/mc0/dimm1/dimm_label", "A2\n"),
        ]);
        let it = memory(root.path(), &mut Samples::default(), &mut faults, hour * HOUR).remove(0);
        format!("{:?}: {}", it.condition, it.detail)
    };
    assert_eq!(check("2\n", "0\n", 0), "Healthy: 2 corrected errors in a day, most in A2");
    assert_eq!(check("12\n", "0\n", 1), "Warning: 12 corrected errors in a day, most in A2");
    // The node has booted again.
    assert_eq!(check("1\n", "0\n", 2), "Warning: 13 corrected errors in a day, most in A2");
    assert_eq!(check("1\n", "0\n", 26), "Healthy: 0 corrected errors in a day, most in A2");
    assert_eq!(check("1\n", "2\n", 27), "Failed: 2 uncorrected errors");
}

#[test]
fn only_new_events_count_and_only_for_a_day() {
    let line = |number: u8| {
        format!(
            "{number} | 01/01/20 | 10:00:00 UTC | Power Supply PS1 | Failure detected | Asserted\n"
        )
    };
    let mut faults = Faults::default();
    let mut check = |numbers: &[u8], now: u64| {
        let text: String = numbers.iter().copied().map(line).collect();
        let root = tree(&[("run/trilith-bmc/events", text.as_str())]);
        events(root.path(), &mut Samples::default(), &mut faults, now).len()
    };
    assert_eq!([check(&[1], 0), check(&[], 1), check(&[1], 2)], [0, 0, 0]);
    assert_eq!(
        [check(&[1, 2, 3], 3), check(&[1, 2, 3], DAY), check(&[1, 2, 3], DAY + 3)],
        [1, 1, 0]
    );
    assert_eq!([check(&[4], DAY + 4), check(&[], DAY + 5)], [1, 0]);
}

#[test]
fn a_silent_bmc_is_a_problem_and_a_missing_one_is_not() {
    let mut all = Samples::default();
    assert!(sensors(tree(&[]).path(), &mut all, now()).is_empty());
    assert_eq!(all.text("n1"), "");
    let root = tree(&[("run/trilith-bmc/sensors", "Inlet | 01h | ok  |  7.1 | 42 degrees C\n")]);
    assert_eq!(sensors(root.path(), &mut all, now())[0].condition, Condition::Healthy);
    assert!(
        all.text("n1").contains("trilith_bmc_celsius{node=\"n1\",sensor=\"Inlet (01h)\"} 42\n")
    );
    assert_eq!(sensors(root.path(), &mut all, now() + 2 * SILENT)[0].condition, Condition::Warning);
}

#[test]
fn an_unreadable_log_is_unknown_and_a_name_in_latin_1_hides_no_sensor() {
    let root = tree(&[("run/trilith-bmc/unread", "")]);
    let line = b"Inlet \xb0C | 01h | ucr |  7.1 | 60 degrees C\n";
    std::fs::write(root.path().join("run/trilith-bmc/sensors"), line).unwrap();
    let found = sensors(root.path(), &mut Samples::default(), now());
    let conditions: Vec<Condition> = found.iter().map(|it| it.condition).collect();
    assert_eq!(conditions, [Condition::Unknown, Condition::Failed]);
}

#[test]
fn a_log_that_stays_unreadable_or_is_full_is_a_problem() {
    let root = tree(&[
        ("run/trilith-bmc/sensors", ""),
        ("run/trilith-bmc/events", ""),
        ("run/trilith-bmc/log", "Entries          : 512\nFree Space       : 0 bytes \n"),
    ]);
    let unread = std::fs::File::create(root.path().join("run/trilith-bmc/unread")).unwrap();
    unread.set_modified(UNIX_EPOCH).unwrap();
    let mut all = Samples::default();
    let mut found = sensors(root.path(), &mut all, now());
    found.extend(events(root.path(), &mut all, &mut Faults::default(), now()));
    assert_eq!(found.len(), 2);
    assert!(found.iter().all(|it| it.condition.is_bad() && it.detail.contains("sel clear")));
}
