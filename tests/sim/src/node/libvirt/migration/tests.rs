use trilith_node::vms::live::Action;
use trilith_types::vms::live::Done;

use super::*;
use crate::cluster::config;
use crate::contract::libvirt::definition;
use crate::node::libvirt::tests::{boot, vm};
use crate::node::vms::{qemus, set_guests};
use crate::world::network::Disturbance;
use crate::world::simulate;

fn id(number: u16) -> NodeId {
    number.try_into().unwrap()
}

/// Moves a VM from n4 to n5 with a client on n1. The fault begins when the job on `node` has this phase and the VM on n4
/// this state; a suspended VM counts as one of the cluster. Returns the nodes that have a QEMU in the end, each with whether
/// it executes.
fn disturbed((node, at, run): (u16, Phase, Run), fault: fn(&Process)) -> Vec<(u16, bool)> {
    let story = async move || {
        boot().await;
        set_guests(0..=0, 5_000..=5_000);
        let (source, watched) = (Libvirt::of(id(4)), Libvirt::of(id(node)));
        source.call(|it| it.start(vm(), definition())).await.unwrap();
        if run == Run::Suspended {
            source.call(|it| it.change(vm(), Action::Suspend, Done::default())).await.unwrap();
            source.emulator(&vm()).unwrap().with(|it| it.start = Some(1)).unwrap();
        }
        let (old, client) =
            (source.emulator(&vm()).unwrap(), Process::new(&world().server(id(1)), "client"));
        let task = client.spawn(migrate(vm(), id(4), id(5)));
        let present = || watched.emulator(&vm()).ok().and_then(|it| phase(&it));
        while present() != Some(at) || old.with(|it| it.run) != Ok(run) {
            assert!(!task.is_finished(), "the moment has not come");
            sleep(Duration::from_millis(1)).await;
        }
        fault(&client);
        for _ in 0..500 {
            sleep(Duration::from_millis(100)).await;
            assert!(qemus().iter().filter(|it| it.executes).count() <= 1, "it runs twice");
        }
        qemus().iter().map(|it| (u16::from(it.node), it.executes)).collect::<Vec<_>>()
    };
    simulate(config(5), 1, story).unwrap()
}

#[test]
fn without_a_fault_the_vm_arrives() {
    assert_eq!(disturbed((4, Phase::Copying, Run::Running), |_| ()), [(5, true)]);
}

#[test]
fn the_vm_stays_if_its_client_ends_during_the_copy() {
    assert_eq!(disturbed((4, Phase::Copying, Run::Running), Process::kill), [(4, true)]);
}

#[test]
fn the_vm_is_stranded_if_its_client_stands_still_until_the_copy_is_over() {
    assert_eq!(disturbed((4, Phase::Copying, Run::Running), Process::stop), [(4, false)]);
}

#[test]
fn the_vm_stays_if_the_daemon_of_the_new_node_ends_during_the_copy() {
    let kill = |_: &Process| world().server(id(5)).process("libvirt").unwrap().kill();
    assert_eq!(disturbed((4, Phase::Copying, Run::Running), kill), [(4, true)]);
}

#[test]
fn the_vm_is_stranded_if_the_new_node_loses_its_power_in_the_pause() {
    let cut = |_: &Process| world().server(id(5)).power_off();
    assert_eq!(disturbed((5, Phase::Finishing, Run::Migrating), cut), [(4, false)]);
}

fn lose_answers(_: &Process) {
    let (from, to) = (Some(id(5)), Some(id(1)));
    world().network.disturb(Disturbance { from, to, network: None, delay: None });
}

#[test]
fn the_vm_runs_only_on_the_new_node_if_its_answer_is_lost() {
    let left = disturbed((5, Phase::Finishing, Run::Migrating), lose_answers);
    assert_eq!(left, [(4, false), (5, true)]);
}

#[test]
fn a_suspended_vm_has_one_qemu_if_the_answer_of_the_new_node_is_lost() {
    assert_eq!(disturbed((5, Phase::Finishing, Run::Suspended), lose_answers), [(5, false)]);
}
