//! The attached volumes in the snapshots of a VM.
//!
//! A snapshot has the volumes that the VM had at that moment. A rollback touches only those that the VM still has, and only on
//! request. One that was detached since may hold the data of another VM by now.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use trilith_protocol::volumes::Command;
use trilith_protocol::volumes::groups::GroupCommand;
use trilith_protocol::volumes::snapshots::Snapshot;
use trilith_types::vms::{Attached, volumes};
use utoipa::ToSchema;

use super::{Action, begun};
use crate::records::Refusal;
use crate::records::format::FOURTEENTH;
use crate::vms::api::Fault;
use crate::vms::decision::View;
use crate::vms::storage::at_snapshot;
use crate::vms::{Vm, Volumes};

/// A request to return a VM to a snapshot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct RollBackVm {
    /// What happens to its attached volumes. A VM that has any needs this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volumes: Option<VolumeChoice>,
}

/// The fate of the attached volumes in a rollback.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum VolumeChoice {
    /// They return to the snapshot with the disks.
    Rollback,
    /// They keep their present content.
    Keep,
}

impl Vm {
    /// Whether its attached volumes are about to return to a snapshot.
    fn rolls_back_volumes(&self) -> bool {
        self.snapshot.as_ref().is_some_and(|it| it.with_volumes)
    }
}

/// Whether snapshots may have volumes. A node of an older release would roll them back without a question.
pub(super) fn are_known(view: &View) -> bool {
    let members = view.nodes.values().filter(|node| !node.is_removed);
    members
        .filter_map(|node| node.report.as_ref())
        .all(|it| it.boot.is_empty() || it.format >= FOURTEENTH)
}

/// The record of a VM with a new rollback. Refuses one that would need a guess about its volumes.
pub fn rolled_back(vm: &Vm, snapshot: &Snapshot, request: RollBackVm) -> Result<Vm, Refusal> {
    let (name, wanted) = (&vm.name, &snapshot.name);
    let names = |all: &mut dyn Iterator<Item = &Attached>| {
        all.map(|it| it.name.as_str()).collect::<Vec<_>>().join(", ")
    };
    let lacking = names(&mut vm.attached.iter().filter(|it| !snapshot.has_volume(&it.id)));
    let with_volumes = match request.volumes {
        _ if vm.attached.is_empty() => false,
        None => {
            let reason = format!(
                "{name} has volumes ({}): write `rollback` if they return to the snapshot too, or `keep` if they stay as they are",
                names(&mut vm.attached.iter())
            );
            return Err(Refusal::Faults(vec![Fault::new("/volumes", reason)]));
        }
        Some(VolumeChoice::Rollback) if !lacking.is_empty() => {
            return Err(Refusal::conflict(format!(
                "the snapshot {wanted} does not have {lacking}: keep all volumes of {name} as they are, or detach these first"
            )));
        }
        Some(VolumeChoice::Keep) if vm.rolls_back_volumes() => {
            return Err(Refusal::conflict(format!(
                "the volumes of {name} have begun to return to a snapshot, so their content cannot be kept"
            )));
        }
        Some(choice) => choice == VolumeChoice::Rollback,
    };
    let mut next = begun(vm, Action::Rollback, snapshot.clone());
    if let Some(operation) = &mut next.snapshot {
        operation.with_volumes = with_volumes;
    }
    Ok(next)
}

/// The questions for the volumes that a rollback includes. Ceph answers null for one that lacks the snapshot: a restore in
/// place gives a volume another content under the same ID.
pub fn questions(vm: &Vm) -> Vec<Command> {
    let Some(operation) = vm.snapshot.as_ref().filter(|it| it.with_volumes) else {
        return Vec::new();
    };
    let then = |it: &Attached| at_snapshot(&volumes::separate(&it.id), &operation.snapshot);
    vm.attached.iter().map(|it| Command::Size { volume: then(it) }).collect()
}

/// Refuses a rollback that could never end, by the answers to [`questions`].
pub fn check_answers(vm: &Vm, answers: &[Value]) -> Result<(), Refusal> {
    vm.attached.iter().zip(answers).find(|(_, size)| size.is_null()).map_or(Ok(()), |(it, _)| {
        Err(Refusal::conflict(format!(
            "the volume {} was replaced after the snapshot: keep all volumes as they are, or detach it first",
            it.name
        )))
    })
}

/// Refuses a new record that would take a volume out of a rollback half way, or bring another one into it.
pub fn undisturbed(old: &Vm, new: &Vm) -> Result<(), Refusal> {
    if old.rolls_back_volumes() && (old.attached != new.attached || new.volumes == Volumes::Deleted)
    {
        let name = &old.name;
        return Err(Refusal::conflict(format!(
            "the volumes of {name} are returning to a snapshot: try again afterwards"
        )));
    }
    Ok(())
}

/// The commands of a rollback. Volumes get their present sizes again; the disks get theirs when they are prepared.
pub(super) fn rollback(vm: &Vm, snapshot: &Snapshot) -> Vec<Command> {
    let returns = |it: &&Attached| vm.rolls_back_volumes() && snapshot.has_volume(&it.id);
    let attached = || vm.attached.iter().filter(returns);
    let own = snapshot.volumes.iter().filter(|it| !it.starts_with(volumes::SEPARATE));
    let own = own.map(|part| volumes::part(&vm.id, part));
    let members: Vec<String> = own.chain(attached().map(|it| volumes::separate(&it.id))).collect();
    let command = if members.len() == snapshot.volumes.len() {
        GroupCommand::Rollback { snapshot: snapshot.label(), members }
    } else {
        GroupCommand::Restore { snapshot: snapshot.label(), members }
    };
    let extend =
        attached().map(|it| Command::Extend { volume: volumes::separate(&it.id), size: it.size });
    [Command::Group { name: volumes::group(&vm.id), command }].into_iter().chain(extend).collect()
}

/// The other VMs that have a volume of the snapshot which a VM takes or deletes. That work needs their locks as well.
pub(super) fn other_users<'a>(vm: &'a Vm, view: &'a View) -> impl Iterator<Item = &'a Vm> {
    let snapshot = vm.queued_snapshot().map(|it| &it.snapshot).filter(|it| it.has_volumes());
    snapshot.into_iter().flat_map(move |snapshot| {
        let has_one =
            move |other: &&Vm| other.attached.iter().any(|it| snapshot.has_volume(&it.id));
        view.vms.values().filter(move |other| other.id != vm.id).filter(has_one)
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::super::{commands, done, is_safe};
    use super::*;
    use crate::records::format::{THIRD, THIRTEENTH};
    use crate::vms::changes::tests::World;
    use crate::vms::decision::tests::{ID, id, node, started, view, vm};
    use crate::vms::decision::{Step, next};
    use trilith_types::vms::{Power, RunState, Schedule};

    fn volume(number: u8) -> Attached {
        let id = format!("00000000-0000-4000-8000-{number:012}");
        from_value(json!({"id": id, "name": format!("data{number}"), "size": 2048, "slot": number}))
            .unwrap()
    }

    fn having(numbers: &[u8]) -> Vm {
        Vm { attached: numbers.iter().copied().map(volume).collect(), ..vm(Power::Off) }
    }

    fn snapshot(numbers: &[u8]) -> Snapshot {
        let vm = having(numbers);
        vm.new_snapshot("monday".to_owned().try_into().unwrap(), 7)
            .with_volumes(vm.staying_volumes())
    }

    fn request(vm: &Vm, then: &[u8], choice: Option<&str>) -> Result<Vm, Refusal> {
        rolled_back(vm, &snapshot(then), from_value(json!({"volumes": choice})).unwrap())
    }

    #[test]
    fn rollback_touches_only_volumes_that_the_vm_still_has_and_only_on_request() {
        let (disk, first) = (format!("vm-{ID}-disk0"), volumes::separate(&volume(1).id));
        let (alone, both) = (json!([disk]), json!([disk, first]));
        for (then, now, choice, kind, members) in [
            (&[1_u8][..], &[1_u8][..], Some("rollback"), "rollback", &both),
            (&[1], &[1], Some("keep"), "restore", &alone),
            (&[1, 2], &[1], Some("rollback"), "restore", &both),
            (&[1], &[], None, "restore", &alone),
            (&[1], &[], Some("rollback"), "restore", &alone),
            (&[], &[1], Some("keep"), "rollback", &alone),
            (&[], &[], None, "rollback", &alone),
        ] {
            let all = json!(commands(&request(&having(now), then, choice).unwrap()));
            assert_eq!(&all[0]["group"]["command"][kind]["members"], members, "{then:?} {now:?}");
            let extend = json!({"extend": {"volume": first, "size": 2048}});
            assert_eq!(all[1], if *members == both { extend } else { Value::Null });
        }
    }

    #[test]
    fn rollback_never_guesses() {
        let reason = |then: &[u8], choice| format!("{:?}", request(&having(&[1, 2]), then, choice));
        assert!(reason(&[1, 2], None).contains("has volumes (data1, data2)"));
        assert!(reason(&[], None).contains("has volumes (data1, data2)"));
        assert!(reason(&[1], Some("rollback")).contains("does not have data2:"));
        assert!(reason(&[], Some("rollback")).contains("does not have data1, data2:"));
    }

    #[test]
    fn volume_that_was_restored_in_place_cannot_return() {
        let begun = |choice| request(&having(&[1, 2]), &[1, 2], Some(choice)).unwrap();
        assert_eq!([begun("keep"), begun("rollback")].map(|it| questions(&it).len()), [0, 2]);
        let refusal = check_answers(&begun("rollback"), &[json!(512), Value::Null]).unwrap_err();
        assert!(refusal.to_string().contains("data2 was replaced"), "{refusal}");
    }

    #[test]
    fn volumes_stay_with_the_vm_until_their_rollback_is_complete() {
        let begun = request(&having(&[1]), &[1, 2], Some("rollback")).unwrap();
        assert!(World::new(THIRTEENTH).accept(begun.clone()).is_err());
        let mut world = World::new(FOURTEENTH);
        world.commit(&world.cluster().replace(&mut [begun]).unwrap());
        let begun = world.records.all_vms()[0];
        for other in [
            Vm { attached: Vec::new(), ..begun.clone() },
            Vm { attached: vec![volume(1), volume(2)], ..begun.clone() },
            Vm { volumes: Volumes::Deleted, ..begun.clone() },
        ] {
            assert!(world.accept(other).unwrap_err().to_string().contains("are returning"));
        }
        assert!(request(begun, &[1], Some("keep")).is_err());
        assert!(world.accept(Vm { power: Power::On, ..begun.clone() }).is_ok());
        assert_eq!((begun.format, done(begun).format), (FOURTEENTH, THIRD));
    }

    #[test]
    fn scheduled_snapshot_has_the_volumes_once_all_nodes_know_them() {
        let mut vm = Vm { format: THIRD, attached: vec![volume(1)], ..started(Power::On) };
        vm.spec.snapshots = Some(Schedule { every: 3600, keep: 2 });
        for (format, expected) in [(THIRTEENTH, false), (FOURTEENTH, true)] {
            let (id, mut node) = node(1, "boot1", Some(RunState::Running));
            node.report.as_mut().unwrap().format = format;
            let Some(Step::Write(next)) = next(&view(&vm, [(id, node)])).pop() else { panic!() };
            assert_eq!(next.snapshot.unwrap().snapshot.has_volume(&volume(1).id), expected);
        }
    }

    #[test]
    fn removal_waits_while_another_vm_has_a_volume_on_a_silent_node() {
        let deleting = begun(&having(&[]), Action::Delete, snapshot(&[1]));
        let mut view = view(&deleting, [node(1, "boot1", None)]);
        assert!(is_safe(&deleting, &view));
        let mut other = Vm { attached: vec![volume(1)], ..started(Power::On) };
        other.id = "00000000-0000-4000-8000-000000000009".to_owned().try_into().unwrap();
        other.place.node = id(2);
        view.vms.insert(other.id.clone(), other);
        assert!(!is_safe(&deleting, &view));
    }
}
