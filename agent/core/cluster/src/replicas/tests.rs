use std::time::Duration;

use proptest::prelude::*;
use serde_json::json;
use trilith_protocol::clock::Time;
use trilith_types::backups::DAY;
use trilith_types::vms::{Ended, Nic, Power, RunState};

use super::changes::peers::asked;
use super::orders::{Check, Sent};
use super::peers::{Invitation, Peer, WithoutPeer, address};
use super::protocol::{Answer, Offer};
use super::steps::{Step, next, starts_alone};
use super::*;
use crate::backups::SavedVm;
use crate::backups::restore::Restore;
use crate::records::format::FORMAT;
use crate::vms::changes::tests::World;
use crate::vms::decision::tests::{id, node, started, view, vm};
use crate::vms::decision::{self, View};

const NOW: u64 = 20_000 * DAY;

fn peer() -> Peer {
    Peer { problem: None, ..Peer::new("cellar".to_owned().try_into().unwrap()) }
}

fn seal(created: u64) -> Seal {
    Seal::new(
        SavedVm { record: vm(Power::On), ports: Vec::new(), volumes: Vec::new() },
        format!("replica.{created:016x}"),
        created,
    )
}

fn replica(role: Role) -> Replica {
    let Vm { id, name, .. } = vm(Power::On);
    let new = Replica::new(
        Terms { id, name, epoch: 1, every: 900, rate: None },
        peer().name,
        role,
        "store".into(),
        NOW,
    );
    Replica { seals: vec![seal(NOW)], ..new }
}

/// A cluster, whose VM stops at once when it should.
struct Site(Replica, Vm);

impl Site {
    fn runs(&self) -> bool {
        self.0.source().is_some() && !self.1.is_locked() && self.1.power == Power::On
    }

    fn promote(&mut self, is_move: bool) {
        let plan = Restore { vm: None, volumes: Vec::new(), parts: Vec::new() };
        let seal = self.0.seal_at(None).unwrap().name.clone();
        self.0.promote(
            Copy { store: String::new(), seal, plan, exists: false, until: None },
            is_move,
            NOW,
        );
    }

    fn obey(&mut self, other: &Self) {
        if let Some(claim) = other.0.claim().filter(|it| self.0.loses_to(*it)) {
            self.0.supersede(&mut self.1, claim, NOW);
        }
    }

    /// Takes the next step. The answer of the peer may be lost.
    fn step(&mut self, other: &mut Self, is_answered: bool, now: u64) {
        let Self(replica, own) = self;
        match next(replica, Some(own), now, now)[0] {
            Some(Step::Send) if other.0.accepts(&peer().name, &replica.terms).is_ok() => {
                let new = Round { seal: seal(now), group: None, check: Check::default() };
                let open =
                    replica.source_mut().unwrap().open.get_or_insert(new.into()).seal.clone();
                other.0.seal(replica.terms.clone(), open);
                if is_answered {
                    replica.confirm(Some(Sent::default())).unwrap();
                } else {
                    replica.give_up(own, "cut");
                }
            }
            Some(Step::Send) => replica.give_up(own, "refused"),
            Some(Step::Stop) => replica.stop_for_move(own).unwrap(),
            Some(Step::HandOver) => {
                match other.0.answer_handover(replica.terms.epoch, &replica.seals[0].name) {
                    None => other.promote(true),
                    Some(Answer::Done) if is_answered => {
                        replica.demote(replica.seals[0].clone(), String::new());
                    }
                    Some(Answer::Claims(all)) if is_answered => {
                        replica.supersede(own, all[&own.id], NOW);
                    }
                    Some(Answer::Refused(_)) if is_answered => replica.take_back(own, true, NOW),
                    _ => {}
                }
            }
            Some(Step::Demote) => replica.demoted(own),
            Some(Step::Promote) => {
                *own = vm(Power::On);
                replica.promoted(own, true);
            }
            _ => {}
        }
    }
}

proptest! {
    #[test]
    fn a_vm_runs_twice_only_between_a_promotion_and_the_next_contact(events in prop::collection::vec((any::<bool>(), 0..24_u8), 0..300)) {
        let [mut one, mut two] = [Role::Source(Source::default()), Role::Standby].map(|it| Site(replica(it), vm(Power::On)));
        let mut is_split = false;
        for ((is_first, event), now) in events.into_iter().zip((NOW + 900..).step_by(900)) {
            let (own, other) = if is_first { (&mut one, &mut two) } else { (&mut two, &mut one) };
            match (event, &mut own.0.role) {
                (0, Role::Standby) => own.promote(false),
                (0, Role::Superseded { .. } | Role::HandingOver { .. }) => own.0.take_back(&mut own.1, true, NOW),
                (1..=3, Role::Source(it)) => _ = it.moving.get_or_insert(Move { now: true, stage: Stage::Copying(0) }),
                (1..=3, Role::Superseded { .. }) => own.0.demote(seal(now), String::new()),
                (4..=6, _) => {
                    own.obey(other);
                    other.obey(own);
                    is_split &= [&own, &other].iter().any(|it| matches!(it.0.role, Role::Promoting(_)));
                }
                _ => own.step(other, event > 8, now),
            }
            is_split |= event == 0;
            prop_assert!(is_split || !(one.runs() && two.runs()));
        }
        for now in (2 * NOW..).step_by(900).take(12) {
            one.step(&mut two, true, now);
            two.step(&mut one, true, now + 1);
            one.obey(&two);
            two.obey(&one);
        }
        prop_assert!(one.runs() != two.runs(), "{:?}", [one, two].map(|it| (it.0.role, it.0.terms.epoch)));
    }

    #[test]
    fn the_rounds_of_a_week_check_each_block_once(start in 0..NOW, blocks in 1..2000_u64, rounds in 1..30_u64) {
        let time = |round| start + 7 * DAY * round / rounds;
        for block in 0..blocks {
            prop_assert_eq!((0..rounds).filter(|it| Check(time(*it), time(it + 1)).includes(block, blocks)).count(), 1);
        }
    }
}

#[test]
fn a_drill_ends_only_when_its_time_has_certainly_passed() {
    let plan = Restore { vm: None, volumes: Vec::new(), parts: Vec::new() };
    let until = Some(NOW + DAY);
    let drill = Copy { store: String::new(), seal: String::new(), plan, exists: true, until };
    let it = Replica { copies: vec![drill], ..replica(Role::Standby) };
    assert_eq!(next(&it, None, 2 * NOW, NOW), [None; 3]);
    assert_eq!(next(&it, None, NOW + DAY, NOW + DAY)[1], Some(Step::Copy(0)));
}

#[test]
fn a_standby_never_acts_by_itself_and_alerts_at_twice_its_interval() {
    let it = replica(Role::Standby);
    assert_eq!(next(&it, None, 2 * NOW, 2 * NOW), [None; 3]);
    assert_eq!(it.view(Some(&peer()), NOW + 1800).alert, None);
    let late = it.view(Some(&Peer { problem: Some("timed out".into()), ..peer() }), NOW + 1801);
    assert_eq!(
        late.alert.as_deref(),
        Some("the replica of web1 is 30 min 1 s old: cellar does not answer: timed out")
    );
    let line = format!(
        "\ntrilith_replica_age_seconds{{vm=\"web1\",id=\"{}\",peer=\"cellar\"}} 1801\n",
        late.id
    );
    assert!(api::ReplicaList { replicas: vec![late] }.metrics().contains(&line));
}

#[test]
fn the_controller_starts_a_replicated_vm_only_with_a_permission() {
    for (permitted, is_locked, starts) in [(0, false, false), (1, true, false), (1, false, true)] {
        let vm = Vm {
            replicated: Some(Replicated { peer: peer().name, permitted, is_locked }),
            ..vm(Power::On)
        };
        assert_eq!(vm.refuses(&Vm { power: Power::Off, ..vm.clone() }).is_some(), is_locked);
        let view = View {
            open: [(vm.id.clone(), 0)].into(),
            vms: [(vm.id.clone(), vm)].into(),
            nodes: [node(1, "b", None)].into(),
            ..View::default()
        };
        assert!(
            matches!(&decision::next(&view)[..], [decision::Step::Write(it)] if it.place.start.is_some() == starts)
        );
    }
}

#[test]
fn a_vm_starts_without_its_peer_only_if_the_site_had_no_outage() {
    let it = replica(Role::Source(Source::default()));
    for (rule, silence, now, steady, starts) in [
        (WithoutPeer::Start, 10, NOW + DAY, 2 * DAY, true),
        (WithoutPeer::Start, 9, NOW + DAY, 2 * DAY, false),
        (WithoutPeer::Wait, DAY, NOW + DAY, 2 * DAY, false),
        // The node has booted after the last round.
        (WithoutPeer::Start, 3600, NOW + DAY, 3600, false),
        // Its clock has lost the time as well.
        (WithoutPeer::Start, 3600, NOW - DAY, 3600, false),
    ] {
        let time = Time { now, passed: 0, confirmed: now, steady };
        let (mut peer, silence) = (peer(), Duration::from_secs(silence));
        peer.rules.without_peer = rule;
        assert_eq!(starts_alone(&it, &peer, silence, "b", time), starts, "{time:?}");
    }
}

#[test]
fn rolling_reboots_are_no_outage_and_a_power_cut_is_one() {
    let (it, mut record) = (replica(Role::Source(Source::default())), peer());
    let time = Time { now: NOW + DAY, passed: 0, confirmed: NOW + DAY, steady: 60 };
    let mut world = World::new(FORMAT);
    world.settings.nodes.get_mut(&id(2)).unwrap().coordinator = true;
    for (runner, boot, other, answers, starts) in [
        (1, "a1", "b1", true, true),
        (2, "b1", "a2", false, true),
        (1, "a2", "b2", false, true),
        (2, "b2", "a2", false, true),
        // After the power cut, the report of the other node is stale at first.
        (2, "b3", "a2", false, false),
        (2, "b3", "a3", false, false),
        (1, "a3", "b3", false, false),
        (1, "a3", "b3", true, true),
        (2, "b3", "a3", false, true),
    ] {
        world.settings.node = id(runner);
        world.records.nodes.get_mut(&id(3 - runner)).unwrap().boot = other.into();
        record = asked(world.cluster(), &record, boot, (!answers).then(|| "silent".into()));
        let silence = Duration::from_secs(10);
        assert_eq!(starts_alone(&it, &record, silence, boot, time), starts, "{boot} {other}");
    }
}

#[test]
fn older_copies_stay_until_a_promotion_is_confirmed() {
    let seals = vec![seal(NOW - DAY), seal(NOW)];
    let mut site = Site(Replica { seals, ..replica(Role::Standby) }, vm(Power::Off));
    site.promote(false);
    let Site(mut it, mut vm) = site;
    it.promoted(&mut vm, true);
    vm.volumes = crate::vms::Volumes::Ready;
    let later = NOW + 30 * DAY;
    assert_eq!(next(&it, Some(&vm), later, later)[2], None);
    let view = it.view(Some(&peer()), NOW);
    assert_eq!(view.kept, [NOW - DAY, NOW]);
    assert!(view.alert.unwrap().ends_with("run `trilith replica confirm web1`"));
    // The next time as a standby has another store.
    it.store = "next".into();
    assert_eq!([NOW - DAY, later].map(|time| it.store_of(&seal(time))), ["store", "next"]);
    it.confirm_promotion();
    assert_eq!((next(&it, Some(&vm), later, later)[2], it.format), (Some(Step::Flatten), FORMAT));
}

#[test]
fn a_promotion_beside_an_older_release_writes_a_format_that_it_knows() {
    let mut site = Site(replica(Role::Standby), vm(Power::Off));
    site.promote(false);
    let Site(mut it, mut vm) = site;
    it.promoted(&mut vm, false);
    assert_eq!((it.format, it.kept.len(), it.seals.len()), (FORMAT, 0, 0));
}

#[test]
fn a_vm_that_shuts_down_for_a_move_which_is_given_up_at_once_starts_again() {
    let (mut it, mut vm) = (replica(Role::Source(Source::default())), started(Power::On));
    it.source_mut().unwrap().moving = Some(Move { now: false, stage: Stage::Ready });
    it.stop_for_move(&mut vm).unwrap();
    assert_eq!(vm.power, Power::Off);
    it.give_up(&mut vm, "cut");
    let ended = node(1, "boot1", Some(RunState::Ended { why: Ended::Shutdown }));
    let steps = decision::next(&view(&vm, [ended]));
    let [decision::Step::Write(written)] = &steps[..] else { panic!("{steps:?}") };
    assert_eq!((written.power, &written.place.start), (Power::On, &None));
}

#[test]
fn a_flood_of_rounds_leaves_the_older_seals() {
    let (mut it, end) = (replica(Role::Standby), NOW + 5 * DAY + 36_000);
    for created in (NOW..=end).step_by(900).chain(end..end + 500).chain((1..50).map(|it| it * DAY))
    {
        it.seal(it.terms.clone(), seal(created));
    }
    let times: Vec<u64> = it.seals.iter().map(|it| it.created).collect();
    assert_eq!(
        times,
        [
            NOW + 3 * DAY,
            NOW + 4 * DAY,
            NOW + 5 * DAY,
            end - 7200,
            end - 3600,
            end,
            end + 499,
            end + 499
        ]
    );
}

#[test]
fn a_move_whose_rounds_stay_long_never_stops_the_vm() {
    let mut it = replica(Role::Source(Source {
        moving: Some(Move { now: false, stage: Stage::Copying(0) }),
        ..Source::default()
    }));
    for round in 0..10 {
        assert_eq!(it.stage(), Some(Stage::Copying(round)));
        it.source_mut().unwrap().open =
            Some(Round { seal: seal(NOW), group: None, check: Check::default() }.into());
        it.confirm(Some(Sent { millis: 3001, ..Sent::default() })).unwrap();
    }
    assert!(it.stage().is_none() && it.refusal.unwrap().contains("writes faster"));
}

#[test]
fn the_standby_chooses_pools_networks_nodes_and_devices() {
    let (mut it, mut peer, mut theirs) =
        (replica(Role::Standby), peer(), Seal { is_own: false, ..seal(NOW) });
    theirs.vm.record.spec = serde_json::from_value(json!({
        "memory": 1, "disks": [{"size": 512, "pool": "fast"}, {"size": 512, "pool": "other"}],
        "nics": [{"network": "upstream"}], "devices": ["gpu"], "placement": {"nodes": ["n1"]},
    }))
    .unwrap();
    assert!(
        it.mapped(&peer, &theirs, None)
            .unwrap_err()
            .0
            .contains("`trilith peer set cellar --network upstream=NAME`")
    );
    peer.rules = serde_json::from_value(
        json!({"networks": {"upstream": "dr"}, "pools": {"fast": "machines-hdd"}}),
    )
    .unwrap();
    it.choose_pools(&peer, &theirs);
    let spec = it.mapped(&peer, &theirs, None).unwrap().record.spec;
    assert_eq!([spec.disks[0].pool(), spec.disks[1].pool()], ["machines-hdd", "machines"]);
    assert!(spec.nics == [Nic::new("dr")] && spec.devices.is_empty() && spec.placement.is_empty());
}

#[test]
fn a_vm_belongs_to_a_file_only_in_the_cluster_where_it_did_before() {
    let (mut it, mut theirs) = (replica(Role::Standby), seal(1));
    theirs.vm.record.spec.labels = serde_json::from_str(r#"{"trilith.file": "shop"}"#).unwrap();
    for (former, count) in [(None, 0), (Some(theirs.vm.record.spec.clone()), 1)] {
        it.former_spec = former;
        let saved = it.mapped(&peer(), &theirs, Some("lan")).unwrap();
        assert_eq!(saved.record.spec.labels.len(), count);
    }
}

#[test]
fn a_vm_is_a_router_of_the_nodes_only_in_the_cluster_where_it_was_before() {
    let (mut it, mut theirs) = (replica(Role::Standby), seal(1));
    theirs.vm.record.spec.labels = serde_json::from_str(r#"{"trilith.router": "on"}"#).unwrap();
    theirs.vm.record.confined = false;
    for (former, was_here) in [(None, false), (Some(theirs.vm.record.spec.clone()), true)] {
        it.former_spec = former;
        let vm = it.mapped(&peer(), &theirs, Some("lan")).unwrap().record;
        assert_eq!((vm.spec.is_router(), vm.confined), (was_here, !was_here));
    }
}

#[test]
fn a_standby_refuses_other_peers_lower_epochs_and_invalid_offers() {
    let mut it = replica(Role::Standby);
    let offer = Offer { terms: it.terms.clone(), seal: seal(NOW), age: 0, is_last: false };
    offer.check().and(it.accepts(&peer().name, &offer.terms)).unwrap();
    it.accepts(&"other".to_owned().try_into().unwrap(), &offer.terms).unwrap_err();
    it.terms.epoch = 3;
    it.accepts(&peer().name, &offer.terms).unwrap_err();
    let faults: [fn(&mut Seal); 3] = [
        |it| it.name = "image".into(),
        |it| _ = it.sizes.insert("volume-1".into(), 512),
        |it| _ = it.sizes.insert("disk0".into(), 65 << 40),
    ];
    for fault in faults {
        let mut wrong = offer.clone();
        fault(&mut wrong.seal);
        wrong.check().unwrap_err();
    }
}

#[test]
fn an_invitation_survives_a_mail_and_ends_after_a_day() {
    let addresses =
        ["dr.example.net", "10.0.0.1:7", "fd00::1", "[fd00::1]:7"].map(|it| address(it).unwrap());
    assert_eq!(addresses, ["dr.example.net:29816", "10.0.0.1:7", "[fd00::1]:29816", "[fd00::1]:7"]);
    assert!(["", "https://a", "a:b", "a b"].iter().all(|it| address(it).is_err()));
    let (mut peer, secret) = (peer(), "secret".to_owned().into());
    let it = Invitation {
        cluster: peer.name.clone(),
        addresses: addresses.into(),
        key: "k".into(),
        secret,
    };
    let text = it.text();
    let (first, rest) = text.reveal().split_at(72);
    assert_eq!(Invitation::parse(&format!("\u{feff} {first}\r\n{rest}\r\n")).as_ref(), Ok(&it));
    Invitation::parse(first).unwrap_err();
    peer.invite(&it.secret, NOW);
    assert!(
        peer.is_invited(&it.secret, NOW + DAY - 1)
            && !peer.is_invited(&it.secret, NOW + DAY)
            && !peer.is_invited(&text, NOW)
    );
}
