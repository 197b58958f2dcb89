//! Plans for disks that are added, fail and return.

use proptest::prelude::*;
use trilith_types::yaml;

use super::*;
use crate::boot::{MIRROR_TYPE, ROOT_TYPE};
use crate::slots::{EMPTY, ESP, Part, TREE};

const SIZE: u64 = 100 << 30;

fn running() -> RootHash {
    RootHash::of_command_line(&format!("roothash={}{}", "a".repeat(32), "b".repeat(32))).unwrap()
}

fn desired() -> Desired {
    yaml::from_str("{disk: {serial: A}, mirror: {model: Small}}").unwrap()
}

fn new(serial: &str) -> Disk {
    let about = format!("block: {{serial: {serial}, model: Small, size: {SIZE}}}");
    Disk { about: yaml::from_str(&about).unwrap(), sector: 512, ..Disk::default() }
}

/// A disk with the partitions of the mirror.
fn own(serial: &str, member: Option<Member>, has_release: bool) -> Disk {
    let kinds = [ESP, ROOT_TYPE, TREE, ROOT_TYPE, TREE, MIRROR_TYPE];
    let part = |(number, kind): (u32, &str)| {
        let (uuid, label) = match number {
            2 if has_release => (running().data(), "trilith_1"),
            3 if has_release => (running().tree(), "trilith_1"),
            _ => (format!("{serial}{number}"), EMPTY),
        };
        Part { number, kind: kind.into(), uuid, label: label.into() }
    };
    let parts: Vec<Part> = (1..).zip(kinds).map(part).collect();
    Disk { layout: Layout::of(&parts), used: SIZE, member, ..new(serial) }
}

fn whole(serial: &str) -> Disk {
    own(serial, Some(Member::InSync), true)
}

fn machine(disks: impl IntoIterator<Item = Disk>) -> Observed {
    let disks = ('a'..).map(|letter| format!("sd{letter}")).zip(disks).collect();
    Observed {
        primary: "sda".into(),
        running: running(),
        proven: true,
        disks,
        detached: false,
        used_up: BTreeSet::new(),
    }
}

fn last_step(observed: &Observed) -> String {
    plan(Some(&desired()), observed).0.last().unwrap().to_string()
}

#[test]
fn a_blank_disk_becomes_the_mirror() {
    let recovering = Some(Member::Recovering(3));
    for (second, step) in [
        (new("B"), "divide sdb into partitions"),
        (own("B", None, false), "add sdb to the array"),
        (own("B", recovering, false), "copy the release to slot A on sdb"),
        (own("B", recovering, true), "copy loader and kernel to sdb"),
    ] {
        let observed = machine([whole("A"), second]);
        assert_eq!(last_step(&observed), step);
        let (steps, state) = plan(Some(&desired()), &observed);
        assert!(steps.contains(&Step::BootEntries(None)) && !state.text.starts_with("complete"));
    }
    let (steps, state) = plan(None, &machine([whole("A"), whole("B")]));
    assert_eq!(steps[0].to_string(), "read the root from sda or sdb");
    assert_eq!(steps[1..3], [Step::MarkSole(None), Step::BootEntries(Some("sdb".into()))]);
    assert!(state.text.starts_with("complete"));
}

#[test]
fn each_obstacle_is_explained() {
    let (mut small, mut full) = (new("B"), new("B"));
    small.about.block.size -= 1;
    full.about.signatures.insert("ext4".into());
    for (others, words) in [
        (vec![], "insert a blank disk"),
        (vec![own("A", None, true)], "insert a blank disk"),
        (vec![own("B", Some(Member::Faulty), true)], "B) has failed"),
        (vec![small], "too small"),
        (vec![full], "wipe: [\"B\"]"),
        (vec![Disk { sector: 4096, ..new("B") }], "sectors of 512"),
        (vec![new("B"), new("C")], "2 disks fit"),
    ] {
        let (steps, state) = plan(Some(&desired()), &machine([vec![whole("A")], others].concat()));
        assert_eq!(steps.last(), Some(&Step::BootEntries(None)));
        assert!(state.is_problem && state.text.contains(words), "{state:?}");
    }
}

#[test]
fn wipe_does_not_erase_an_osd_or_a_var_for_the_mirror() {
    let desired = Desired { wipe: ["B".into()].into(), ..desired() };
    for (osd, var) in [(true, false), (false, true), (false, false)] {
        let mut second = new("B");
        second.about.signatures.insert("gpt".into());
        second.about.traces = crate::disks::erasure::Traces { osd, var };
        let (steps, state) = plan(Some(&desired), &machine([whole("A"), second]));
        assert_eq!(steps.contains(&Step::Partition("sdb".into())), !(osd || var), "{state:?}");
    }
}

#[test]
fn wipe_erases_a_disk_once() {
    let named = Desired { wipe: ["B".into()].into(), ..desired() };
    let steps = plan(Some(&named), &machine([whole("A"), whole("B")])).0;
    assert!(steps.contains(&Step::UseUp(named.wipe.clone())));
    let mut returned = new("B");
    returned.about.signatures.insert("ext4".into());
    let observed = Observed { used_up: named.wipe.clone(), ..machine([whole("A"), returned]) };
    let (steps, state) = plan(Some(&named), &observed);
    assert_eq!(steps.last(), Some(&Step::BootEntries(None)));
    assert!(state.text.contains("is used up"), "{state:?}");
    // Only a cluster file without the name forgets it. At a boot, there are no rules at first.
    let forget = Step::UseUp(BTreeSet::new());
    assert!(plan(Some(&desired()), &observed).0.contains(&forget));
    assert!(!plan(None, &observed).0.contains(&forget));
}

#[test]
fn a_disk_that_has_dropped_out_does_not_boot_alone() {
    for member in [None, Some(Member::Faulty), Some(Member::Recovering(99))] {
        let steps = plan(None, &machine([whole("A"), own("B", member, true)])).0;
        assert!(steps.contains(&Step::MarkSole(Some("sda".into()))), "{member:?}");
    }
    let mark = sole_mark("array", "A6");
    assert!(is_outdated(&mark, "array", &["b6".into()]));
    assert!(!is_outdated(&mark, "array", &["a6".into()]));
    assert!(!is_outdated(&mark, "array", &["b6".into(), "a6".into()]));
    // After a new installation, and on another mainboard.
    assert!(!is_outdated(&mark, "other", &["b6".into()]));
    assert!(!is_outdated("", "array", &["b6".into()]));
}

#[test]
fn an_outdated_disk_may_boot_if_the_osds_are_lost_without_it() {
    let degraded = machine([whole("A"), own("B", Some(Member::Faulty), true)]);
    for (is_irreplaceable, mark) in [(false, Some("sda".to_owned())), (true, None)] {
        let desired = Desired { is_irreplaceable, ..desired() };
        assert!(plan(Some(&desired), &degraded).0.contains(&Step::MarkSole(mark)));
    }
}

#[test]
fn an_outdated_disk_that_has_booted_overwrites_nothing() {
    let mut observed = machine([own("A", None, true), own("B", Some(Member::InSync), false)]);
    assert_eq!(last_step(&observed), "make sdb the primary disk");
    observed.primary = "sdb".into();
    assert_eq!(last_step(&observed), "add sda to the array");
    observed.disks.insert("sda".into(), whole("A"));
    assert_eq!(last_step(&observed), "create boot entries for both disks");
}

fn any_disk(serial: &'static str) -> impl Strategy<Value = Disk> {
    let members = [Member::InSync, Member::Recovering(0), Member::Faulty];
    let member = proptest::option::of(proptest::sample::select(members.to_vec()));
    (member, any::<[bool; 3]>()).prop_map(move |(member, [is_own, has_release, has_data])| {
        let mut disk =
            if is_own { own(serial, member, has_release) } else { Disk { member, ..new(serial) } };
        disk.about.signatures.extend(has_data.then(|| "gpt".to_owned()));
        disk
    })
}

proptest! {
    #[test]
    fn no_step_destroys_data(disks in ["A", "B", "C"].map(any_disk), proven: bool) {
        let desired = Desired { wipe: ["A".into(), "B".into()].into(), ..desired() };
        let observed = Observed { proven, ..machine(disks) };
        for step in plan(Some(&desired), &observed).0 {
            match step {
                Step::Partition(name) | Step::Join(name) => {
                    let disk = &observed.disks[&name];
                    prop_assert_eq!(observed.disks["sda"].member, Some(Member::InSync));
                    prop_assert_eq!(disk.member, None);
                    prop_assert!(name != "sdc" || disk.layout.is_some() || disk.about.signatures.is_empty());
                }
                Step::CopyRelease(name, _) | Step::CopyEsp(name) => prop_assert!(proven && name != "sda"),
                _ => {}
            }
        }
    }
}
