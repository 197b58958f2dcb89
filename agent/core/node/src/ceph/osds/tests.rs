//! Golden plans.

use trilith_types::yaml;

use super::*;

#[test]
fn golden_plans() {
    trilith_golden::check_plans::<Osds>("osds", 12);
}

/// `plans/disk_commands`: each line of `commands.jsonl`, with its steps or its refusal.
#[test]
fn golden_commands() {
    trilith_golden::check_cases("disk_commands", 3, "steps.txt", |case| {
        let observed = yaml::from_str(case.section("observed.yaml")).unwrap();
        let answer = |line: &str| {
            let (disk, verb) = serde_json::from_str(line).unwrap();
            let ceph = retirement::InCeph { osds: [(9, "x".into())].into(), objection: None };
            let command = command::Command { disk, verb, dry_run: false };
            let lines = match command.plan(&observed, &ceph) {
                Ok((_, steps)) => steps.iter().map(Step::to_string).collect(),
                Err(reason) => vec![format!("! {reason}")],
            };
            [line, "\n  ", &lines.join("\n  "), "\n"].concat()
        };
        case.section("commands.jsonl").lines().map(answer).collect()
    });
}

#[test]
fn overwrite_works_once_for_data_and_for_metadata() {
    let rule = "{disk: {model: BIG}, count: 1, overwrite: [SA, SB], db: [{model: FAST}, 1]}";
    let desired: Desired =
        yaml::from_str(&format!("{{cluster: F, node: 1, rules: [{rule}]}}")).unwrap();
    let disks = "disks:
      sda: {ids: [ata-A], serial: SA, model: BIG, size: 4000}
      sdb: {ids: [ata-B], serial: SB, model: FAST, size: 4000}";
    let mut observed: Observed = yaml::from_str(disks).unwrap();
    // Returns whether each of the two disks may be overwritten.
    let pass = |desired: &Desired, observed: &mut Observed| {
        for step in Osds::plan(desired, observed).steps {
            if let Step::UseUp(names) = step {
                observed.used_up = names;
            } else if let Step::Request { disk, request } = step {
                observed.requests.insert(disk, request);
            }
        }
        let request = &observed.requests["sda"];
        (request.overwrite, request.db_disks["/dev/disk/by-id/ata-B"])
    };
    assert_eq!(pass(&desired, &mut observed), (true, true));
    let record = "{disk: {id: ata-A}, osds: [3], uuids: [U], db: [{id: ata-B}]}";
    observed.records.insert("ata-A".into(), yaml::from_str(record).unwrap());
    assert_eq!(pass(&desired, &mut observed), (false, false));

    // The OSD is gone, and the disks return with other data.
    observed.records.clear();
    observed.outcomes.insert("sda".into(), "foreign it is not blank: ext4".into());
    assert_eq!(pass(&desired, &mut observed), (false, false));
    let problems = Osds::plan(&desired, &observed).problems;
    assert!(problems.iter().any(|it| it.reason.contains("is used up")), "{problems:?}");

    let mut without = desired.clone();
    without.rules[0].overwrite.remove("SA");
    assert_eq!(pass(&without, &mut observed), (false, false));
    assert_eq!(pass(&desired, &mut observed), (true, false));
}
