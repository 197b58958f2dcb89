use trilith_node::ceph::space::sample::{SampleOsd, osds, replies};
use trilith_types::vms::{Power, Schedule};

use super::*;
use crate::vms::changes::control::{Signal, signalled};
use crate::vms::changes::tests::World;
use crate::vms::decision::tests::{ID, started};
use crate::vms::disks::{Stage, Work};

/// Three nodes with two disks each, and the records.
struct Site {
    osds: Vec<SampleOsd>,
    world: World,
}

impl Site {
    fn new(percent: u32) -> Self {
        let mut world = World::new(NEWEST);
        world.commit(&Transaction::create(&started(Power::On)));
        Self { osds: osds(&[&[1000, 1000][..]; 3], percent), world }
    }

    fn finding(&self) -> Finding {
        Finding::of(&Space::read(replies(&self.osds)).unwrap())
    }

    /// Takes all steps, and returns the OSDs with the flag.
    fn settle(&mut self) -> Vec<usize> {
        for _ in 0..3 {
            let finding = self.finding();
            for command in finding.commands(&self.world.records.space) {
                let osd: usize = command["who"][0].as_str().unwrap()[4..].parse().unwrap();
                self.osds[osd].noout = command["prefix"] == "osd set-group";
            }
            if let Some(change) = finding.next(&self.world.records) {
                self.world.commit(&change);
            }
        }
        assert_eq!(self.finding().next(&self.world.records), None);
        (0..self.osds.len()).filter(|osd| self.osds[*osd].noout).collect()
    }

    fn vm(&self) -> Vm {
        self.world.records.all_vms()[0].clone()
    }

    fn put(&mut self, vm: &Vm) {
        self.world.commit(&self.world.records.put(vm));
    }

    /// Whether the VM is suspended after the fullest OSD has got this many GiB.
    fn is_suspended_at(&mut self, used: u32) -> bool {
        self.osds[0].used = used;
        self.settle();
        self.vm().control.suspended
    }
}

#[test]
fn a_dead_disk_stays_in_until_its_data_fits() {
    for (percent, held) in [(40, vec![]), (55, vec![5])] {
        let mut site = Site::new(percent);
        site.osds[5].is_up = false;
        assert_eq!(
            site.finding().commands(&Measures::default()).len(),
            0,
            "the record comes first"
        );
        assert_eq!(site.settle(), held);
        site.osds.push(SampleOsd { used: 0, ..site.osds[4].clone() });
        assert!(site.settle().is_empty());
        assert_eq!(site.world.records.space, Measures::default());
    }
}

#[test]
fn a_dead_disk_stays_in_while_its_node_restarts() {
    let mut site = Site::new(55);
    site.osds[5].is_up = false;
    site.osds[4].is_up = false;
    assert_eq!(site.settle(), [4, 5]);
    site.osds[4].is_up = true;
    assert_eq!(site.settle(), [5]);
}

#[test]
fn the_flag_of_an_operator_stays() {
    let mut site = Site::new(55);
    site.osds[5] = SampleOsd { is_up: false, noout: true, ..site.osds[5].clone() };
    site.settle();
    site.osds[5].is_up = true;
    assert_eq!(site.settle(), [5]);
}

#[test]
fn a_vm_pauses_before_the_pool_is_full_and_continues_with_a_margin() {
    let mut site = Site::new(80);
    let states = [925, 935, 950, 925, 915].map(|used| site.is_suspended_at(used));
    assert_eq!(states, [false, true, true, true, false]);
    assert!(site.is_suspended_at(935) && site.world.records.space.pauses(&site.vm()));
}

#[test]
fn the_choice_of_a_person_outlasts_a_full_pool() {
    let mut site = Site::new(80);
    site.is_suspended_at(935);
    site.put(&signalled(&site.vm(), Signal::Resume).unwrap());
    assert!(!site.is_suspended_at(940) && !site.is_suspended_at(800));
    site.put(&signalled(&site.vm(), Signal::Suspend).unwrap());
    assert!(site.is_suspended_at(940) && site.is_suspended_at(800));
}

#[test]
fn a_schedule_takes_no_snapshots_in_a_nearly_full_pool() {
    for (percent, count) in [(80, 0), (86, 1)] {
        let (mut site, mut vm) = (Site::new(percent), started(Power::On));
        vm.spec.snapshots = Some(Schedule { every: 3600, keep: 2 });
        site.put(&vm);
        assert_eq!(site.finding().without_snapshots(&site.world.records).len(), count);
    }
}

#[test]
fn a_disk_move_is_given_up_before_its_new_pool_pauses_vms() {
    let cases = [
        (80, None, Stage::Mirror, Stage::Mirror),
        (86, None, Stage::Mirror, Stage::Clear),
        // The node may have changed to the new volume already.
        (86, None, Stage::Switch, Stage::Switch),
        // The disk leaves the nearly full pool.
        (86, Some("machines-hdd"), Stage::Mirror, Stage::Mirror),
    ];
    for (percent, pool, stage, expected) in cases {
        let mut site = Site::new(percent);
        let vm = site.vm();
        let work = Work {
            task: ID.to_owned().try_into().unwrap(),
            number: 0,
            from: volumes::disk(&vm.id, 0),
            to: Disk { copy: 1, pool: pool.map(str::to_owned), ..Disk::new(1 << 30) },
            start: vm.place.starts,
            stage,
            percent: 50,
            failed: None,
            problem: None,
        };
        site.put(&Vm { format: NEWEST, disk_work: Some(Box::new(work)), ..vm });
        site.settle();
        let work = site.vm().disk_work.unwrap();
        assert_eq!(work.stage, expected);
        let names_pool = work.failed.is_some_and(|it| it.contains("machines is nearly full"));
        assert_eq!(names_pool, expected == Stage::Clear);
        assert!(!site.vm().control.suspended);
    }
}
