//! Golden plans, and the selection by bundle and partition table.

use trilith_config::bundle::sample as signed;
use trilith_config::cluster_file;
use trilith_config::secrets::sample;
use trilith_types::names::NodeId;

use super::*;
use crate::boot::VAR_TYPE;
use crate::disks::{Kept, LABEL};
use crate::slots::{ESP, Part};

const FIVE: &str = include_str!("../../../../../tests/clusters/valid/five.yaml");

#[test]
fn golden_plans() {
    trilith_golden::check_plans::<VarDisk>("var_disk", 20);
}

fn desired(id: u16) -> Desired {
    let node = NodeId::try_from(id).unwrap();
    let file = FIVE.replace("name: fir\n", "name: fir\n    wipe: [S3PTNF0JA12345]\n");
    let secrets = sample::secrets(&cluster_file::load(&file).unwrap(), node);
    Desired::of(&Bundle::parse(&signed::bundle(node, &file, &secrets).unwrap()).unwrap(), false, 0)
}

#[test]
fn an_installed_node_has_its_var_elsewhere() {
    assert_eq!(desired(10), Desired::Memory);
    let Desired::Rule(rule) = desired(300) else { panic!("no rule") };
    assert_eq!(rule.wipe.len(), 1);
}

#[test]
fn an_existing_var_is_a_single_partition_with_its_own_label() {
    let part = Part { number: 1, kind: VAR_TYPE.into(), uuid: "u".into(), label: LABEL.into() };
    assert!(Kept::of(std::slice::from_ref(&part)).is_some());
    assert_eq!(Kept::of(&[]), None);
    assert_eq!(Kept::of(&[part.clone(), part.clone()]), None);
    // The `/var` partition of an installed disk has another label.
    assert_eq!(Kept::of(&[Part { label: "trilith-var".into(), ..part.clone() }]), None);
    assert_eq!(Kept::of(&[Part { kind: ESP.into(), ..part }]), None);
}

#[test]
fn the_initrd_waits_only_for_a_missing_disk() {
    let with = |disks: Vec<(&str, Candidate)>| Observed {
        disks: disks.into_iter().map(|(name, disk)| (name.to_owned(), disk)).collect(),
    };
    let mut disk = Candidate::default();
    disk.block.size = 1 << 40;
    disk.block.serial = Some("SA".into());
    let rule = |serial: &str| {
        let disk = DiskSelector { serial: Some(serial.into()), ..DiskSelector::default() };
        Desired::Rule(Box::new(Rule { disk, ..Rule::default() }))
    };
    let here = with(vec![("sda", disk.clone())]);
    assert!(rule("SA").asks_what_is_on(&disk) && !rule("SB").asks_what_is_on(&disk));
    assert!(!Desired::Kept.asks_what_is_on(&disk));
    assert!(rule("SA").is_decided(&here) && !rule("SB").is_decided(&here));
    assert!(!Desired::Kept.is_decided(&here) && Desired::Memory.is_decided(&with(vec![])));
    let part = Part { number: 1, kind: VAR_TYPE.into(), uuid: "u".into(), label: LABEL.into() };
    disk.kept = Kept::of(&[part]);
    assert!(Desired::Kept.is_decided(&with(vec![("sda", disk)])));
}

#[test]
fn the_outcome_explains_where_var_is() {
    let kept = Outcome::Disk("sda".into());
    assert_eq!(kept.text(true), "started from the network: what this node writes is kept on sda");
    assert_eq!(kept.problem(), None);
    let memory = "started from a medium: all that this node writes is kept in memory, and lost when it stops";
    assert_eq!(Outcome::Memory(Vec::new()).text(false), memory);
    let why = ["no disk fits the rule", "too small"];
    let why = [problem("var_disk", why[0].into()), problem("sda", why[1].into())];
    let refused = Outcome::Memory(why.into());
    let first = "is in memory: var_disk: no disk fits the rule";
    assert_eq!(refused.text(false), format!("{memory}\n/var {first}\n  sda: too small"));
    assert_eq!(kept.clone().with_reason(true), kept);
    assert_eq!(refused.clone().with_reason(true), refused);
    assert_eq!(Outcome::Memory(Vec::new()).with_reason(false).problem(), None);
    assert!(Outcome::Memory(Vec::new()).with_reason(true).problem().is_some());
    assert_eq!(Outcome::parse(&refused.yaml().unwrap()).unwrap(), refused);
    assert_eq!(refused.problem(), Some(problem("/var", first.into())));
}

/// Minimum size and label are those of the definition in `overlays/initrd`.
#[test]
#[expect(clippy::disallowed_methods, reason = "a test reads the definition")]
fn the_partition_definition_matches_the_constants() {
    let top = trilith_golden::repository("overlays/initrd/rootfs/usr/lib/trilith");
    let text = std::fs::read_to_string(top.join("kept-var/10-var.conf")).unwrap();
    let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key)).unwrap();
    assert_eq!((value("Type="), value("Label=")), (VAR_TYPE, LABEL));
    assert_eq!(value("SizeMinBytes="), format!("{}G", LEAST >> 30));
}
