//! The origin of clones. Those of a VM that is off share its blocks. All others copy a snapshot, because Ceph 18 cannot
//! clone the snapshot of a group.

use trilith_protocol::volumes::snapshots::Snapshot;

use crate::records::{Key, Refusal, Transaction, Versioned};
use crate::vms::changes::Cluster;
use crate::vms::changes::edit::{remains, resting};
use crate::vms::changes::restores::permits;
use crate::vms::changes::snapshot::take_temporary;
use crate::vms::snapshots::Action;
use crate::vms::{Origin, Vm};

/// The origin for the records of clones, and the change or check of its own record. `unique`: a random ID.
pub(super) fn origin(
    cluster: Cluster<'_>,
    from: &Versioned<Vm>,
    given: Option<&Snapshot>,
    (unique, now): (&str, u64),
) -> Result<(Origin, Transaction), Refusal> {
    let vm = &from.value;
    let of = |snapshot| Origin { vm: vm.id.clone(), disks: vm.spec.disks.len(), snapshot };
    if let Some(snapshot) = given {
        remains(vm)?;
        permits(cluster.records, vm)?;
        if vm
            .queued_snapshot()
            .is_some_and(|it| it.action == Action::Delete && it.snapshot == *snapshot)
        {
            return Err(Refusal::missing("snapshot", snapshot.name.as_str()));
        }
    } else if vm.is_off() {
        resting(cluster.records, vm.name.as_str())?;
    } else {
        let snapshot = vm.new_snapshot(format!("clone-{unique:.8}").try_into()?, now);
        let taken = take_temporary(cluster, vm, &snapshot, 0)?;
        return Ok((of(Some(snapshot)), taken));
    }
    Ok((of(given.cloned()), Key::of(vm).check(from.version)))
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};
    use trilith_types::vms::Spec;

    use super::*;
    use crate::backups::restore::Planner;
    use crate::networks::join;
    use crate::networks::ports::PortChanges as _;
    use crate::networks::sample::Sample;
    use crate::records::format::NEWEST;
    use crate::records::stored::backups::SavedVm;
    use crate::vms::changes::create::draft;
    use crate::vms::changes::tests::{World, vm};
    use crate::vms::{Volumes, decision};
    use trilith_types::vms::Power;

    /// Whether the load balancer of the sample may choose a VM, which must be in its group.
    fn is_balanced(sample: &Sample, vm: &Vm) -> bool {
        assert!(vm.spec.nics[0].groups.iter().any(|it| it.as_str() == "web"));
        let mut records = sample.records.clone();
        records.connect(vm).unwrap();
        let catalog = join::catalog(records, [vm].into_iter(), &[]);
        !catalog.candidates(&catalog.records.publics["site"]).is_empty()
    }

    #[test]
    fn clones_and_restored_copies_stay_out_of_the_load_balancer_of_their_origin() {
        let (sample, mut world) = (Sample::full(), World::new(NEWEST));
        let mut origin = Vm { power: Power::Off, volumes: Volumes::Ready, ..vm() };
        origin.spec.nics = from_value(json!([{"network": "front", "groups": ["web"]}])).unwrap();
        world.commit(&world.records.put_networks(&sample.records));
        world.commit(&world.accept(origin.clone()).unwrap());
        let request = json!({"names": ["copy"], "spec": origin.spec, "from": origin.name});
        let ids = [decision::tests::ID.to_owned().try_into().unwrap()];
        let clone = draft(world.cluster(), &from_value(request).unwrap(), None, &ids, ("a", 7));
        assert!(!is_balanced(&sample, &clone.unwrap().vms[0]));
        for (name, expected) in [(Some("copy"), false), (None, true)] {
            let planner = Planner {
                request: &from_value(json!({"name": name})).unwrap(),
                saved: &SavedVm { record: origin.clone(), ports: Vec::new(), volumes: Vec::new() },
                sizes: &[].into(),
                networks: &sample.records,
                has_volume: &|_| false,
                keeps_ids: false,
                random: &|| decision::tests::ID.to_owned(),
                by: ("a", 7),
            };
            assert_eq!(is_balanced(&sample, &planner.plan().unwrap().vm.unwrap()), expected);
        }
    }

    #[test]
    fn clone_keeps_only_the_identity_that_differs_from_its_origin() {
        let card = json!({"network": "lan", "mac": "52:00:00:00:00:01", "addresses": ["10.0.0.5"]});
        let hardware = json!({"smbios": {"uuid": "a", "serial": "b", "product": "c"}});
        let origin: Spec =
            from_value(json!({"memory": 1, "nics": [card], "hardware": hardware})).unwrap();
        let mut clone = origin.clone();
        clone.hardware.smbios.serial = Some("new".into());
        clone.drop_identity_of(&origin);
        assert_eq!(json!(clone.nics), json!([{"network": "lan"}]));
        assert_eq!(json!(clone.hardware.smbios), json!({"serial": "new", "product": "c"}));
    }
}
