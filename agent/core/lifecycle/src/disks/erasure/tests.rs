//! What `wipe` and a reset erase, under each kind of rule.

use trilith_config::cluster_file::DiskSelector;
use trilith_types::subject::Subject as _;

use super::*;
use crate::disks::{Kept, System};
use crate::slots::{Layout, OSD, Part};
use crate::{install, var_disk};

const CLUSTER: &str = "5f5be4a3-1f1c-4c9b-8a53-0c7e7e9a4b11";
/// The edition of the bundle that the node on a disk has had last, and that of a newer medium.
const BEFORE: u64 = 100;
const MEDIUM: u64 = 200;

fn edition(number: u64) -> Edition {
    Edition::next(Edition::default(), number)
}

fn rule(serial: &str) -> DiskSelector {
    DiskSelector { serial: Some(serial.into()), ..DiskSelector::default() }
}

fn used(serial: &str, traces: Traces) -> Candidate {
    let mut disk = Candidate { traces, signatures: ["gpt".into()].into(), ..Candidate::default() };
    disk.block.serial = Some(serial.into());
    disk.block.size = 1 << 40;
    disk
}

fn part() -> Part {
    Part { number: 1, kind: VAR_TYPE.into(), uuid: "u".into(), label: "trilith_1".into() }
}

/// The disk of a node that has had a bundle of this edition.
fn of_node(serial: &str, newest: u64) -> Candidate {
    Candidate { edition: edition(newest), ..used(serial, Traces { osd: false, var: true }) }
}

fn installed(serial: &str, var: Var, newest: u64) -> Candidate {
    let layout = Layout { esp: part(), slots: [(part(), part()), (part(), part())], var: part() };
    let system = System { layout, installed_from: Some("m1".into()), var, told: 0, entries: true };
    Candidate { system: Some(system), ..of_node(serial, newest) }
}

fn kept(var: Var, newest: u64) -> Candidate {
    Candidate { kept: Some(Kept { part: part(), var: Some(var) }), ..of_node("A", newest) }
}

/// The disks that a new medium erases while `wipe` names all of them. A second disk is the mirror.
fn erased_by_installer(disks: &[Candidate], reset: Option<u64>) -> Vec<String> {
    let desired = install::Desired {
        disk: rule("A"),
        mirror: (disks.len() > 1).then(|| rule("B")),
        wipe: ["A".into(), "B".into()].into(),
        reset: reset.map(edition),
        medium: "m2".into(),
        ..install::Desired::default()
    };
    let disks = ["sda", "sdb"].map(String::from).into_iter().zip(disks.iter().cloned()).collect();
    let steps = install::Install::plan(&desired, &install::Observed { disks }).steps;
    let erased = |step| match step {
        install::Step::Partition(disk) | install::Step::Erase(disk) => Some(disk),
        _ => None,
    };
    steps.into_iter().filter_map(erased).collect()
}

fn is_erased_for_var(disk: Candidate, reset: Option<u64>) -> bool {
    let rule = var_disk::Rule {
        disk: rule("A"),
        wipe: ["A".into()].into(),
        reset: reset.map(edition),
        ..var_disk::Rule::default()
    };
    let observed = var_disk::Observed { disks: [("sda".into(), disk)].into() };
    let plan = var_disk::VarDisk::plan(&var_disk::Desired::Rule(rule.into()), &observed);
    plan.steps.contains(&var_disk::Step::Make("sda".into()))
}

/// Each `/var` that is or may be from this cluster.
fn vars() -> [Var; 3] {
    [Var::Ours(Some(String::new())), Var::Others("node 3".into()), Var::Unreadable("locked".into())]
}

#[test]
fn wipe_erases_nothing_that_may_be_from_this_cluster() {
    let mut disks = vec![used("A", Traces { osd: true, var: false })];
    disks.extend(vars().map(|var| installed("A", var, BEFORE)));
    disks.extend(vars().map(|var| kept(var, BEFORE)));
    disks
        .push(Candidate { signatures: [UNREADABLE.into()].into(), ..used("A", Traces::default()) });
    for disk in disks {
        let erased = erased_by_installer(std::slice::from_ref(&disk), None);
        assert!(erased.is_empty(), "{disk:?}");
        let erased = erased_by_installer(&[disk.clone(), used("B", Traces::default())], None);
        assert!(erased.is_empty(), "beside a mirror: {disk:?}");
        assert!(!is_erased_for_var(disk.clone(), None), "{disk:?}");
    }
}

#[test]
fn wipe_erases_other_systems_and_other_clusters() {
    let foreign = || Var::Foreign("another cluster".into());
    assert_eq!(erased_by_installer(&[used("A", Traces::default())], None), ["sda"]);
    let mirror = ["A", "B"].map(|serial| installed(serial, foreign(), BEFORE));
    assert_eq!(erased_by_installer(&mirror, None), ["sdb", "sda"]);
    assert!(is_erased_for_var(kept(foreign(), BEFORE), None));
}

#[test]
fn a_reset_erases_the_node_once() {
    for var in vars() {
        let mirror = |newest| ["A", "B"].map(|serial| installed(serial, var.clone(), newest));
        assert_eq!(erased_by_installer(&mirror(BEFORE)[..1], Some(MEDIUM)), ["sda"], "{var:?}");
        assert_eq!(erased_by_installer(&mirror(BEFORE), Some(MEDIUM)), ["sdb", "sda"], "{var:?}");
        for newest in [MEDIUM, MEDIUM + 1] {
            assert!(erased_by_installer(&mirror(newest)[..1], Some(MEDIUM)).is_empty(), "{var:?}");
            assert!(!is_erased_for_var(kept(var.clone(), newest), Some(MEDIUM)), "{var:?}");
        }
        // The copy to the second disk is incomplete, so that disk shows no edition.
        let halves = [installed("A", var.clone(), MEDIUM), installed("B", var.clone(), 0)];
        assert!(erased_by_installer(&halves, Some(MEDIUM)).is_empty(), "{var:?}");
    }
}

/// A node with `var_disk` boots its medium each time, and only `/var` itself records that the reset was used.
#[test]
fn a_reset_erases_a_disk_for_var_only_if_it_can_read_it() {
    let erased = vars().map(|var| is_erased_for_var(kept(var, BEFORE), Some(MEDIUM)));
    assert_eq!(erased, [true, true, false]);
}

#[test]
fn osds_of_this_cluster_and_each_var_are_traces() {
    let label = |cluster: &str| [OSD_MAGIC, b"\xff\0ceph_fsid$\0\0\0", cluster.as_bytes()].concat();
    let other = CLUSTER.replace('5', "6");
    assert!(Traces::of(CLUSTER, &label(CLUSTER), &[]).osd);
    assert!(Traces::of(CLUSTER, &[], &[(OSD, CLUSTER)]).osd);
    assert!(Traces::of(CLUSTER, &label(&other), &[(OSD, &other)]).is_empty());
    for kind in [VAR_TYPE, MIRROR_TYPE] {
        assert_eq!(Traces::of(CLUSTER, &[], &[(kind, "")]), Traces { osd: false, var: true });
    }
}
