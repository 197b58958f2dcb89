use super::*;
use crate::backups::BackupId;
use crate::backups::jobs::Purpose;
use crate::backups::restore::Restore;
use crate::records::format::THIRTEENTH;
use crate::vms::changes::tests::{World, vm};

fn job(id: &str, work: Work) -> Job {
    Job::new(id.into(), "usb".to_owned().try_into().unwrap(), ("work".into(), work), ("alice", 7))
}

#[test]
fn cancelled_job_ends_at_once_unless_a_node_has_taken_it() {
    for is_taken in [false, true] {
        let (mut world, job) = (World::new(THIRTEENTH), job("1", Work::Verify));
        world.commit(&submit(world.cluster(), &job).unwrap());
        if is_taken {
            world.commit(&take(world.cluster(), &job).unwrap());
        }
        world.commit(&cancel(&world.records, "1", 9).unwrap());
        assert_eq!(own(world.cluster(), "1").is_ok(), is_taken);
        assert_eq!(cancel(&world.records, "1", 9).is_ok(), is_taken);
        assert!(take(world.cluster(), &job).is_err());
    }
}

#[test]
fn job_without_a_target_fails() {
    let mut world = World::new(THIRTEENTH);
    world.commit(&Transaction::create(&job("1", Work::Verify)));
    world.commit(&schedule(world.cluster(), 9, String::new));
    let view = find(&world.records, "1").unwrap().view;
    assert_eq!((view.failures, view.finished), (1, Some(9)));
}

#[test]
fn vm_is_restored_once_and_gets_its_record_with_the_end_of_the_job() {
    let mut world = World::new(THIRTEENTH);
    let plan = Restore { vm: Some(vm()), volumes: Vec::new(), parts: Vec::new() };
    let backup = BackupId { series: vm().id.to_string(), number: 1, created: 7, job: "0".into() };
    let first = job("1", Work::Restore(backup, plan.clone().into()));
    world.commit(&submit(world.cluster(), &first).unwrap());
    let refusal = |world: &World| {
        restore::reserve(world.cluster(), &plan, &Purpose::Plain).unwrap_err().to_string()
    };
    assert!(refusal(&world).starts_with("web01 is being restored"));
    assert_eq!(restore::saved(world.cluster()).vms, [vm()]);
    assert!(restore::complete(world.cluster(), "1", &plan, 9).is_err());
    world.commit(&take(world.cluster(), &first).unwrap());
    let draft = restore::complete(world.cluster(), "1", &plan, 9).unwrap();
    world.commit(&world.accept(draft).unwrap());
    assert!(!find(&world.records, "1").unwrap().is_open());
    assert!(refusal(&world).starts_with("there is a VM web01 already"));
}

#[test]
fn swap_without_a_target_is_completed() {
    let mut world = World::new(THIRTEENTH);
    let swap = serde_json::json!({"former": vm().id, "leaving": [], "arriving": []});
    let purpose = Purpose::Replacement(serde_json::from_value(swap).unwrap());
    let job = Job { purpose, ..job("1", Work::Verify) };
    world.commit(&Transaction::create(&job));
    world.commit(&schedule(world.cluster(), 9, String::new));
    assert_eq!(stranded(world.cluster()), Some(&job));
}
