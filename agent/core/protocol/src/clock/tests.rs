use std::time::Duration;

use super::*;

const DAY: i64 = 86_400;
/// The right base.
const RIGHT: i64 = 20_800 * DAY;
/// The time that a node has saved before its reboot.
const SAVED: Saved = Saved { passed: RIGHT - 900, gap: None };

/// Coordinators that have booted together. Their system clocks follow the decisions.
struct Site {
    clocks: Vec<Clock>,
    /// The number of further coordinators that are off.
    off: usize,
    servers: Vec<Option<i64>>,
    uptime: i64,
}

impl Site {
    fn boot(errors: &[i64]) -> Self {
        let boot =
            |it| Clock::boot(Some(SAVED), &Readings { own: RIGHT + it, ..Readings::default() });
        Self { clocks: errors.iter().map(boot).collect(), off: 0, servers: Vec::new(), uptime: 0 }
    }

    /// Lets time pass, and returns the errors of the clocks.
    fn run(&mut self, seconds: i64) -> Vec<i64> {
        for _ in 0..seconds / 10 {
            self.uptime += 10;
            let all: Vec<_> = self.clocks.iter().map(|it| Some(it.base)).collect();
            for (at, clock) in self.clocks.iter_mut().enumerate() {
                clock.update(&Readings {
                    uptime: self.uptime,
                    own: clock.base,
                    coordinates: true,
                    coordinators: [&all[..at], &all[at + 1..], &vec![None; self.off]].concat(),
                    servers: self.servers.iter().map(|it| it.map(|error| RIGHT + error)).collect(),
                    issued: RIGHT - 100 * DAY,
                });
            }
        }
        self.clocks.iter().map(|it| it.base - RIGHT).collect()
    }

    /// The error of the first node's certain time.
    fn passed(&self) -> i64 {
        self.clocks[0].time(self.uptime, 0).passed.cast_signed() - RIGHT - self.uptime
    }
}

#[test]
fn one_wrong_coordinator_follows_the_others() {
    for error in [-200 * DAY, -60, 60, 2 * DAY] {
        for errors in [[error, 0, 0], [0, 0, error]] {
            let mut site = Site::boot(&errors);
            assert_eq!((site.run(10), site.run(10), site.passed()), (vec![0; 3], vec![0; 3], 0));
            assert!(site.clocks.iter().all(|it| it.fault.is_none()));
        }
    }
    assert_eq!(Site::boot(&[500, -300, 100]).run(10), [100; 3], "the median");
}

#[test]
fn a_dead_battery_gives_the_saved_time_until_any_coordinator_has_a_later_one() {
    assert_eq!(Site::boot(&[-200 * DAY]).run(10), [-900]);
    assert_eq!(Site { off: 1, ..Site::boot(&[-200 * DAY, 0]) }.run(10), [0, 0]);
    let new = Clock::boot(None, &Readings { issued: RIGHT, ..Readings::default() });
    assert_eq!((new.base, new.time(0, 0).passed), (RIGHT, 0));
}

#[test]
fn a_time_without_a_majority_lets_nothing_expire() {
    let mut site = Site { off: 1, ..Site::boot(&[9 * DAY, 0]) };
    assert_eq!((site.run(2 * DAY), site.passed()), (vec![9 * DAY, 0], -900));
    assert_eq!(site.clocks[0].time(0, 0).confirmed.cast_signed(), SAVED.passed);
    assert_eq!(site.clocks[0].fault, Some(Fault::Unconfirmed));
}

#[test]
fn one_time_server_steps_the_clocks_only_once() {
    let mut site = Site { servers: vec![Some(0)], ..Site::boot(&[8 * 3600; 3]) };
    assert_eq!(site.run(20), [0; 3]);
    site.servers = vec![Some(DAY)];
    assert_eq!((site.run(900), site.clocks[0].fault), (vec![0; 3], Some(Fault::ServersDiffer)));
    site.clocks[0].met = None;
    assert_eq!((site.run(20), site.passed()), (vec![DAY, 0, 0], 0), "a reboot");
    assert_eq!(site.run(FOLLOW), [0; 3]);
    site.servers = vec![Some(DAY); 2];
    assert_eq!((site.run(20), site.passed()), (vec![DAY; 3], 0));
    site.servers = vec![Some(-200 * DAY); 2];
    assert_eq!(site.run(20), [DAY; 3], "before the certificate");
}

#[test]
fn new_nodes_with_wrong_clocks_soon_follow_a_server_that_answers_late() {
    for errors in [&[-50 * DAY][..], &[4000 * DAY], &[-50 * DAY; 3], &[DAY, -DAY, 8 * 3600]] {
        let boot =
            |it: &i64| Clock::boot(None, &Readings { own: RIGHT + it, ..Readings::default() });
        let clocks = errors.iter().map(boot).collect();
        let mut site = Site { clocks, off: 0, servers: vec![None], uptime: 0 };
        site.run(30);
        let pauses = |site: &Site, age| (poll(&site.servers, age), site.clocks[0].pause(age));
        assert_eq!([pauses(&site, 30), pauses(&site, START)], [(4, 1), (64, 10)]);
        site.servers = vec![Some(0)];
        assert_eq!(site.run(20), vec![0; errors.len()]);
        assert_eq!((pauses(&site, 50), site.clocks[0].fault), ((64, 10), None));
        assert_eq!(site.run(2 * FOLLOW), vec![0; errors.len()]);
    }
}

#[test]
fn silent_time_servers_are_a_problem_after_ten_minutes() {
    for (servers, fault) in
        [(vec![None], Some(Fault::NoServer)), (vec![None, Some(0)], None), (vec![], None)]
    {
        let is_silent = servers.iter().all(Option::is_none);
        let mut site = Site { servers, ..Site::boot(&[0]) };
        site.run(SILENCE);
        assert_eq!(site.clocks[0].are_servers_silent(), is_silent);
        assert_eq!(site.clocks[0].fault, None);
        site.run(10);
        assert_eq!(site.clocks[0].fault, fault);
    }
}

#[test]
fn a_long_gap_counts_after_a_day_of_running_also_across_boots() {
    let mut site = Site::boot(&[30 * DAY]);
    site.run(DAY / 2);
    assert_eq!(site.passed(), -900);
    let readings = Readings { own: RIGHT + 90 * DAY, ..Readings::default() };
    (site.clocks[0], site.uptime) = (Clock::boot(site.clocks[0].saved(DAY / 2), &readings), 0);
    site.run(DAY / 2 + 20);
    assert_eq!(site.passed(), 30 * DAY + DAY / 2, "the second gap needs its own day");
    site.run(DAY);
    assert_eq!(site.passed(), 90 * DAY);
}

#[test]
fn the_time_is_saved_every_ten_minutes_and_after_a_step_back() {
    let is_saved =
        |change: i64| Saved { passed: SAVED.passed + change, gap: None }.replaces(Some(SAVED));
    assert_eq!([-60, -1, SAVE - 1, SAVE].map(is_saved), [true, false, false, true]);
    assert!(SAVED.replaces(None));
}

#[test]
fn a_step_of_the_system_clock_does_not_reach_decisions() {
    let clock = &Site::boot(&[0]).clocks[0];
    let error = |system| clock.time(0, RIGHT + system).now.cast_signed() - RIGHT;
    assert_eq!([-DAY, 1, DAY].map(error), [0, 1, 0]);
}

#[test]
fn only_a_synchronised_answer_to_the_own_request_gives_a_time() {
    let request = ntp::request(7);
    // NTP's seconds wrap between the two.
    for time in [RIGHT, RIGHT + 7000 * DAY] {
        let answer = ntp::answer(&request, Duration::from_secs(time.cast_unsigned())).unwrap();
        assert_eq!((ntp::time(&answer, 7), ntp::time(&answer, 8)), (Some(time), None));
        assert_eq!(ntp::time(&answer[..47], 7), None);
        let unsynchronised = [&[0xe4, 0], &answer[2..]].concat();
        assert_eq!(ntp::clock(&unsynchronised, 7), Some(time), "a coordinator still votes");
        for start in [[0xe4, 2], [0x24, 0], [0x23, 2]] {
            assert_eq!(ntp::time(&[&start, &answer[2..]].concat(), 7), None);
        }
    }
}
