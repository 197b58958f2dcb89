//! Requests for disks, and moves with a fault at each step.

use std::collections::BTreeMap;

use trilith_node::vms::live::{Action, Hardware};
use trilith_node::vms::mirror::{Call, Job};
use trilith_node::vms::orders::{Desired, Observed, Step, Vms, left};
use trilith_protocol::volumes::snapshots::Snapshot;
use trilith_types::subject::Subject as _;
use trilith_types::vms::features::Features;
use trilith_types::vms::live::Done;
use trilith_types::vms::{Disk, Orders, Power, RunState, Seen};

use super::*;
use crate::records::{Key, Refusal, Transaction};
use crate::vms::changes::disks::{DiskRequest, Fate, completed, requested};
use crate::vms::changes::tests::World;
use crate::vms::decision::tests::{ID, id, node, started, view, vm};
use crate::vms::tasks::TaskState;
use crate::vms::{decision, moves, snapshots};

fn world(vm: &Vm) -> World {
    let mut world = World::new(NEWEST);
    world.commit(&Transaction::create(vm).and(Key::vm_name(&vm.name).put(&vm.id, None)));
    world
}

fn request(vm: &Vm, disk: usize, fate: &Fate, all: &[Snapshot]) -> Result<Vm, Refusal> {
    let (task, id) = (ID.to_owned().try_into().unwrap(), ID.to_owned().try_into().unwrap());
    let asked = DiskRequest { disk, fate, task: &task, id: &id, by: ("alice", 7) };
    Ok(requested(world(vm).cluster(), vm, asked, all)?.vms.remove(0))
}

fn moving(vm: &Vm) -> Vm {
    request(vm, 1, &Fate::Pool("machines-hdd".into()), &[]).unwrap()
}

fn parts(vm: &Vm) -> Vec<String> {
    vm.spec.numbered_disks().map(|(number, disk)| disk.part(number)).collect()
}

#[test]
fn a_removed_disk_goes_to_the_trash_and_the_others_keep_their_numbers() {
    let mut vm = vm(Power::Off);
    vm.spec.disks = vec![Disk::new(1 << 30); 3];
    let next = request(&vm, 2, &Fate::Trash(60), &[]).unwrap();
    assert_eq!(parts(&next), ["disk0", "disk2"]);
    let mut world = world(&next);
    assert!(world.accept(vm).is_err(), "no disk can take its name yet");
    world.commit(&completed(&world.records, &next).unwrap());
    assert_eq!(world.records.volumes.get("web1-disk2").unwrap().value.kept_until, Some(67));
    assert_eq!(request(&done(&next), 2, &Fate::Trash(60), &[]), Err(Refusal::missing("disk", "2")));
}

#[test]
fn a_disk_stays_while_something_needs_it() {
    let why =
        |vm: &Vm, all: &[Snapshot]| request(vm, 1, &Fate::Trash(1), all).unwrap_err().to_string();
    let mut vm = vm(Power::Off);
    let snapshot = vm.new_snapshot("monday".to_owned().try_into().unwrap(), 7);
    assert!(why(&vm, &[snapshot]).contains("delete-snapshot web1 monday"));
    assert!(why(&started(Power::On), &[]).contains("is not off"));
    assert!(why(&moving(&vm), &[]).contains("disk 1 moves"));
    assert!(snapshots::refusal(&moving(&vm), snapshots::Action::Take).is_some());
    vm.spec.protect = true;
    assert!(why(&vm, &[]).contains("protect"));
}

#[test]
fn a_start_waits_for_the_copy_and_no_try_reuses_a_name() {
    let first = moving(&vm(Power::Off));
    let waits = Vm { power: Power::On, problem: Some(AWAITED.into()), ..first.clone() };
    assert_eq!(decision::next(&view(&waits, [node(1, "boot1", None)])), []);
    let stayed = done(&failed(&first, "the pool is full"));
    assert_eq!(parts(&stayed), ["disk0"]);
    assert_eq!(parts(&done(&moving(&stayed))), ["disk0-2"]);
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Crash,
    BrokenCopy,
    Cancellation,
    Migration,
    /// The agent ends between two calls of its next step.
    Interruption,
    /// libvirt crashes before it has noted a switch.
    Amnesia,
}

/// A VM that writes all the time. Orders and reports arrive late.
#[derive(Debug)]
struct Site {
    vm: Vm,
    orders: Orders,
    report: Done,
    done: Done,
    /// `None`: QEMU has ended.
    qemu: Option<Hardware>,
    /// The last write in each volume.
    volumes: BTreeMap<String, u32>,
    /// The volume that QEMU uses, if libvirt names another one.
    hidden: Option<String>,
    written: u32,
    is_interrupted: bool,
}

impl Site {
    fn new(vm: &Vm) -> Self {
        let from = volumes::disk(&vm.id, 0);
        let disks = [(from.clone(), "sda".to_owned())].into();
        Self {
            vm: vm.clone(),
            orders: Orders::default(),
            report: Done::default(),
            done: Done::default(),
            qemu: Some(Hardware { disks, ..Hardware::default() }),
            volumes: [(from, 1)].into(),
            hidden: None,
            written: 1,
            is_interrupted: false,
        }
    }

    fn target(&self) -> String {
        self.vm.disk_work.as_ref().unwrap().target(&self.vm)
    }

    fn turn(&mut self, actor: u64) {
        match actor {
            0 => self.decide(),
            1 => self.store(),
            2 => {
                let vms = [(self.vm.id.clone(), self.vm.clone())].into();
                self.orders = decision::orders(&vms, id(1), "boot1", Features::default());
            }
            3 => self.act(),
            4 => self.write(),
            _ => self.report.clone_from(&self.done),
        }
        let named = self.vm.spec.disks[0].volume(&self.vm.id, 0);
        assert_eq!(self.volumes.get(&named), Some(&self.written), "{self:#?}");
    }

    fn decide(&mut self) {
        let mut own = node(1, "boot1", Some(RunState::Running));
        let seen = own.1.report.as_mut().unwrap().vms.get_mut(&self.vm.id).unwrap();
        seen.live.done.clone_from(&self.report);
        match followed(&self.vm, &view(&self.vm, [own])) {
            Some(next) => self.vm = next,
            None if self.qemu.is_none() => self.vm.place.start = None,
            None => {}
        }
    }

    fn store(&mut self) {
        let Some(all) = commands(&self.vm) else { return };
        for command in all {
            match command {
                Command::Create { volume, .. } => _ = self.volumes.insert(volume, 0),
                Command::Remove { volume } => _ = self.volumes.remove(&volume),
                _ => {}
            }
        }
        self.vm = done(&self.vm);
    }

    fn write(&mut self) {
        let target = self.target();
        let Some(qemu) = self.qemu.as_mut().filter(|it| !it.paused) else { return };
        self.written += 1;
        let used = self.hidden.iter().chain(qemu.disks.keys()).next().unwrap();
        *self.volumes.get_mut(used).unwrap() = self.written;
        if let Some((job, copy)) = qemu.mirror.as_mut().zip(self.volumes.get_mut(&target)) {
            (job.is_ready, *copy) = (true, self.written);
        }
    }

    fn act(&mut self) {
        let (vm, target) = (self.vm.id.clone(), self.target());
        let Some(qemu) = &mut self.qemu else { return };
        let mut seen = Seen::new(3, RunState::Running);
        seen.live.done.clone_from(&self.done);
        let observed = Observed {
            boot: "boot1".into(),
            orders: Some(self.orders.clone()),
            domains: Some([(vm.clone(), seen)].into()),
            starts: [(vm.clone(), left(3))].into(),
            hardware: [(vm, qemu.clone())].into(),
            ..Observed::default()
        };
        let step = Vms::plan(&Desired::default(), &observed).steps.pop();
        let Some(Step::Change(_, action, done)) = step else { return };
        if action == Action::Suspend {
            qemu.paused = true;
            return;
        }
        let is_whole = !std::mem::take(&mut self.is_interrupted);
        let call = if let Action::Mirror(call, _) = action { call } else { Call::Resume };
        if is_whole || call != Call::Resume {
            self.done = done;
        }
        match call {
            Call::Begin(disk, _) if is_whole => qemu.mirror = Some(Job { disk, is_ready: false }),
            Call::Switch(disk) if is_whole => {
                (qemu.paused, qemu.mirror, qemu.disks) = (true, None, [(target, disk)].into());
            }
            Call::Switch(_) => qemu.paused = true,
            Call::Abort(_) => qemu.mirror = None,
            Call::Resume => qemu.paused = false,
            Call::Cut => self.qemu = None,
            Call::Begin(..) | Call::Note => {}
        }
    }

    fn suffer(&mut self, fault: Fault) {
        let is_revocable = self.vm.open_disk_work().is_some_and(Work::is_revocable);
        let is_held = self.done.mirror.as_ref().is_some_and(|it| it.phase == Phase::Held);
        match fault {
            Fault::Crash => self.qemu = None,
            Fault::BrokenCopy => {
                self.qemu = self.qemu.take().map(|it| Hardware { mirror: None, ..it });
            }
            Fault::Cancellation if is_revocable => self.vm = abandoned(&self.vm, "cancelled"),
            Fault::Amnesia if is_held => {
                self.hidden = Some(self.target());
                self.qemu = Self::new(&self.vm).qemu.map(|it| Hardware { paused: true, ..it });
            }
            Fault::Cancellation | Fault::Amnesia => {}
            Fault::Migration => self.vm = moves::requested(&self.vm, id(2), 1),
            Fault::Interruption => self.is_interrupted = true,
        }
    }
}

/// Lets all take turns in a seeded order, with faults before one turn. Returns whether the disk has moved.
fn play(vm: &Vm, mut seed: u64, faults: &[Fault], at: u64) -> bool {
    let mut site = Site::new(vm);
    for turn in 0..150 {
        for (_, fault) in (at..).step_by(6).zip(faults).filter(|(due, _)| *due == turn) {
            site.suffer(*fault);
        }
        if turn % 6 == 0 {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        }
        site.turn((turn + (seed >> 33)) % 6);
    }
    let runs = site.qemu.as_ref().is_none_or(|it| !it.paused && site.done == Done::default());
    assert!(runs && site.volumes.len() == 1, "{faults:?} at {at}: {site:#?}");
    let has_moved = site.vm.spec.disks[0].pool.is_some();
    let state = site.vm.disk_work.unwrap().progress().0;
    assert_eq!(state, if has_moved { TaskState::Done } else { TaskState::Failed });
    has_moved
}

#[test]
fn a_vm_that_is_resumed_by_hand_is_suspended_again_until_its_record_has_the_copy() {
    let (mut site, mut resumed) = (Site::new(&moving(&started(Power::On))), 0);
    for turn in 0..150 {
        site.turn(turn % 6);
        if site.done.is_held() && site.vm.spec.disks[0].pool.is_none() {
            site.qemu.as_mut().unwrap().paused = false;
            site.act();
            assert!(site.qemu.as_ref().unwrap().paused, "{site:#?}");
            resumed += 1;
        }
    }
    assert!(resumed > 0 && site.vm.spec.disks[0].pool.is_some() && !site.qemu.unwrap().paused);
}

#[test]
fn the_description_names_a_volume_with_all_writes_whatever_fails_when() {
    use Fault::{Amnesia, BrokenCopy, Cancellation, Crash, Interruption, Migration};
    let vm = moving(&started(Power::On));
    let single = [Crash, BrokenCopy, Cancellation, Migration, Interruption, Amnesia];
    for seed in 0..2 {
        assert!(play(&vm, seed, &[], 0));
        for faults in single.chunks(1).chain([&[Interruption, BrokenCopy][..]]) {
            let moved = (0..80).filter(|at| play(&vm, seed, faults, *at)).count();
            assert!(moved > 0 && moved < 80, "{faults:?} have missed a part of the move");
        }
    }
}
