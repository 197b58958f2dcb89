//! The [findings](trilith_node::ceph::pools::health) among Ceph's health checks, with the disks that they are about and a remedy.

use std::collections::{BTreeMap, BTreeSet};

use trilith_node::ceph::osds::Osds;
use trilith_node::ceph::pools::Pools;
use trilith_node::ceph::pools::health::DAMAGE;
use trilith_types::problem::Urgency;
use trilith_types::status::State;
use trilith_types::status::values::{Ceph, Finding, Osd};
use trilith_types::subject::Subject as _;

use super::progress::RolloutState;
use super::{Answers, Asked, Overview};
use crate::problems::{Attention, Cause};

/// The checks that name OSDs whose own disk is slow.
const SLOW_DISK: [&str; 2] = ["BLOCK_DEVICE_STALLED_READ_ALERT", "BLUESTORE_SLOW_OP_ALERT"];

/// The checks that follow from OSDs that are away. The cluster sets flags of its own for these.
const SYMPTOMS: [&str; 9] = [
    "OSD_FLAGS",
    "OSD_SLOW_PING_TIME_BACK",
    "OSD_SLOW_PING_TIME_FRONT",
    "PG_DEGRADED",
    "PG_NOT_DEEP_SCRUBBED",
    "PG_NOT_SCRUBBED",
    "PG_SLOW_SNAP_TRIMMING",
    "SLOW_OPS",
    "TOO_FEW_OSDS",
];

/// One problem for each disk that Ceph blames, and one for each other finding.
pub(super) fn problems(answers: &Answers, overview: &Overview) -> Vec<Attention> {
    let Some(ceph) = answers.nodes.values().find_map(report) else { return Vec::new() };
    let is_explained = ceph.osds.of < ceph.osds_in
        || answers.has_known_storage_fault()
        || overview.rollout.state == RolloutState::Running;
    let is_slow = SLOW_DISK.iter().any(|name| ceph.findings.contains_key(*name));
    let mut all: BTreeMap<String, Attention> = BTreeMap::new();
    for (name, finding) in &ceph.findings {
        if (is_explained && SYMPTOMS.contains(&name.as_str())) || (is_slow && name == "SLOW_OPS") {
            continue;
        }
        let mut found = of_disks(answers, ceph, name, finding);
        if found.is_empty() {
            found.push(of_cluster(name, finding));
        }
        for problem in found {
            all.entry(problem.id.clone()).or_insert(problem);
        }
    }
    all.into_values().collect()
}

/// One problem for each OSD that is down and unknown to its node, as after the replacement of a server. It lasts after Ceph has
/// restored the copies.
pub(super) fn lost_osds(answers: &Answers) -> Vec<Attention> {
    let Some(ceph) = answers.nodes.values().find_map(report) else { return Vec::new() };
    let problem = |(osd, node): (&String, &String)| {
        let number: u32 = osd.strip_prefix("osd.")?.parse().ok()?;
        let (id, asked) = answers.nodes.iter().find(|(_, it)| it.name.as_str() == node.as_str())?;
        let is_settled =
            matches!(asked.status()?.subjects.get(Osds::NAME)?.state, State::Converged);
        let is_starting = answers.observed.vitals.get(id).is_some_and(|it| it.starting);
        if !is_settled || is_starting || find(answers, number).is_some() {
            return None;
        }
        let values = asked.status()?.values(Osds::NAME);
        let lost = if values.is_some_and(|it| it.leaving_osds.contains(&number)) {
            let text = format!("{node}: {osd} is down, and is being removed");
            let help = answers.command(&format!("node {node} status"));
            Attention::new(osd, Urgency::Later, Cause::Disk, text, help)
        } else {
            let text = format!("{node}: {osd} is down, and no disk of the node has it");
            let replace = answers.command(&format!("node {node} disk replace {osd}"));
            let help = format!("connect its disk; if that is lost: {replace}");
            Attention::new(osd, Urgency::Risk, Cause::Disk, text, help)
        };
        Some(lost.on([&asked.name]).so("Ceph has less space, and may lack copies"))
    };
    ceph.down_osds.iter().filter_map(problem).collect()
}

fn report(asked: &Asked) -> Option<&Ceph> {
    asked.status()?.values(Pools::NAME)?.ceph.as_ref()
}

/// The problems of the disks that a finding names. If most OSDs are slow, the load is the cause, and no disk.
fn of_disks(answers: &Answers, ceph: &Ceph, name: &str, finding: &Finding) -> Vec<Attention> {
    let is_damaged = DAMAGE.contains(&name);
    let is_slow = SLOW_DISK.contains(&name) && 2 * finding.details.len() as u64 <= ceph.osds.all;
    let of_disk = |detail: &String| {
        let number = detail.split_whitespace().find_map(|it| it.strip_prefix("osd.")?.parse().ok());
        let (asked, Osd { disk, serial, number, state: _ }) = find(answers, number?)?;
        let node = &asked.name;
        let serial = serial.as_ref().unwrap_or(disk);
        let disk = format!("{node}: the disk {serial} ({disk}, osd.{number})");
        let replace = answers.command(&format!("node {node} disk replace {serial}"));
        let id = format!("disk {serial} {node}");
        let problem = if is_slow {
            Attention::new(&id, Urgency::Risk, Cause::Disk, format!("{disk} is slow"), replace)
                .so("it slows down all VMs")
        } else {
            let text = format!("{disk} has returned damaged data, which Ceph has repaired");
            let help = format!("if it happens again: {replace}; else a reboot of {node} ends this");
            // The detail has the number of repairs, so each further one is sent again.
            Attention::new(&id, Urgency::Later, Cause::Disk, text, help).about([detail])
        };
        Some(problem.on([node]))
    };
    finding.details.iter().filter(|_| is_damaged || is_slow).filter_map(of_disk).collect()
}

fn find(answers: &Answers, number: u32) -> Option<(&Asked, &Osd)> {
    answers.nodes.values().find_map(|asked| {
        let osds = &asked.status()?.values(Osds::NAME)?.osds;
        Some((asked, osds.iter().find(|osd| osd.number == number)?))
    })
}

fn of_cluster(name: &str, Finding { summary, details }: &Finding) -> Attention {
    let run = |commands: BTreeSet<String>| {
        format!("on a coordinator: {}", Vec::from_iter(commands).join("; "))
    };
    let lines = || details.iter().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let unmaintained = "Ceph does not repair or check all data by itself";
    let (consequence, help) = match name {
        "OSDMAP_FLAGS" => {
            let flags = summary.split(' ').next().unwrap_or_default().split(',');
            (unmaintained, run(flags.map(|flag| format!("ceph osd unset {flag}")).collect()))
        }
        "OSD_FLAGS" => {
            let unset = |words: Vec<&str>| match words[..] {
                [.., who, "has", "flags", flags] => format!("ceph osd unset-group {flags} {who}"),
                _ => "ceph health detail".into(),
            };
            (unmaintained, run(lines().map(unset).collect()))
        }
        "PG_DAMAGED" => {
            let repair = |words: Vec<&str>| Some(format!("ceph pg repair {}", words.get(1)?));
            let help = run(lines().filter_map(repair).take(3).collect());
            ("some blocks may be unreadable", format!("{help}; if that fails, restore the VMs"))
        }
        "PG_DEGRADED" | "TOO_FEW_OSDS" => (
            "some data lacks copies",
            "unless the number falls, give each copy a node with OSDs and free space".into(),
        ),
        "OSD_SLOW_PING_TIME_BACK" | "OSD_SLOW_PING_TIME_FRONT" => {
            ("the disks of VMs are slow", "check the cables and switches of Ceph's networks".into())
        }
        _ if name == "SLOW_OPS" || SLOW_DISK.contains(&name) => {
            ("the disks of VMs are slow", "lower the load of the busiest VMs, or add disks".into())
        }
        _ => ("storage may be slow or less safe", run(["ceph health detail".to_owned()].into())),
    };
    let text = format!("Ceph: {name}: {summary}");
    let mut problem =
        Attention::new(&format!("ceph {name}"), Urgency::Risk, Cause::Subject, text, help);
    for detail in details {
        problem.relate(detail.trim().to_owned());
    }
    problem.so(consequence)
}

#[cfg(test)]
mod tests {
    use super::super::tests::sample;

    /// The text and the help of each problem of a cluster with these findings.
    fn problems(more: &str, findings: &str) -> Vec<String> {
        let all = sample(&format!("{{nodes: 3, {more} findings: {{{findings}}}}}")).attention;
        all.iter().map(|it| format!("{} => {}", it.text, it.help)).collect()
    }

    #[test]
    fn a_slow_disk_is_one_problem_with_its_node_and_serial_number() {
        let findings = "SLOW_OPS: {summary: 9 slow ops}, \
            BLUESTORE_SLOW_OP_ALERT: {details: [' osd.2 observed slow operation indications']}, \
            BLOCK_DEVICE_STALLED_READ_ALERT: {details: [' osd.2 observed stalled read']}";
        let expected = "n2: the disk S2 (sda, osd.2) is slow => trilith node n2 disk replace S2";
        assert_eq!(problems("", findings), [expected]);
    }

    #[test]
    fn no_disk_is_blamed_if_most_are_slow() {
        let all = problems("", "BLUESTORE_SLOW_OP_ALERT: {details: [osd.1, osd.2, osd.3, osd.4]}");
        assert!(all.len() == 1 && all[0].ends_with("or add disks"), "{all:?}");
    }

    #[test]
    fn a_forgotten_flag_gets_the_command_that_removes_it() {
        let all = problems("", "OSDMAP_FLAGS: {summary: 'noout,noscrub flag(s) set'}");
        assert!(all[0].ends_with("ceph osd unset noout; ceph osd unset noscrub"), "{all:?}");
        let own = "OSD_FLAGS: {details: [host n2 has flags noout]}";
        assert!(problems("", own)[0].ends_with("ceph osd unset-group noout n2"));
        let away = problems("silent: {2: gone},", own);
        assert!(away.len() == 1 && away[0].starts_with("n2 does not answer"), "{away:?}");
    }

    #[test]
    fn missing_copies_are_a_problem_although_all_osds_are_up() {
        let all = problems("", "PG_DEGRADED: {summary: 3 pgs undersized}");
        assert!(all[0].starts_with("Ceph: PG_DEGRADED: 3 pgs undersized"), "{all:?}");
    }

    #[test]
    fn a_lost_osd_is_named_with_its_node_also_after_the_recovery() {
        let expected = "n3: osd.7 is down, and no disk of the node has it => \
            connect its disk; if that is lost: trilith node n3 disk replace osd.7";
        for state in ["active+undersized+degraded", "active+clean"] {
            let case = format!("down: 1, down_osds: {{osd.7: n3}}, groups: {{{state}: 9}},");
            assert_eq!(problems(&case, ""), [expected]);
        }
    }

    #[test]
    fn an_osd_that_is_being_removed_needs_no_further_command() {
        let all = problems("down: 1, down_osds: {osd.7: n3}, leaving: [7],", "");
        assert_eq!(all, ["n3: osd.7 is down, and is being removed => trilith node n3 status"]);
    }

    #[test]
    fn an_osd_is_not_lost_if_its_node_has_it_or_is_silent() {
        for case in ["down_osds: {osd.3: n3},", "down_osds: {osd.7: n3}, silent: {3: gone},"] {
            let all = problems(&format!("down: 1, {case}"), "").concat();
            assert!(!all.contains("disk replace"), "{all}");
        }
    }
}
