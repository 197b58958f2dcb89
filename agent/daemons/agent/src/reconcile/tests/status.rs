//! What the status shows during work and after failed steps.

use super::*;

fn objects(bench: &Bench) -> Option<[Vec<String>; 2]> {
    let status = bench.seen.borrow();
    let names = status.subjects["numbers"].faults()?.names();
    Some([names.problems, names.steps].map(Vec::from_iter))
}

#[test]
fn a_step_that_fails_hides_no_other_problem() {
    paused(async {
        let (mut bench, host) = (Bench::new(&["numbers"]), FakeHost::default());
        host.world.borrow_mut().refused = Some(NumberStep::Add(1));
        let desired = bench.start("numbers", &host, After::Nothing);
        desired.send_replace(Some(items(&[1, 2, 201])));
        bench.until("numbers", |it| it.passes > 1).await;
        assert_eq!(objects(&bench).unwrap(), [["201"], ["add 1"]]);
        host.world.borrow_mut().blind = u32::MAX;
        bench.until("numbers", |it| it.state.to_string().contains("no light")).await;
        assert_eq!(objects(&bench), None);
    });
}

#[test]
fn a_step_that_succeeds_beside_a_failed_one_is_a_fault_only_if_it_is_needed_again() {
    for (ineffective, later) in [(false, vec!["add 2"]), (true, vec!["add 1", "add 2"])] {
        paused(async {
            let (mut bench, host) = (Bench::new(&["numbers"]), FakeHost::default());
            host.world.borrow_mut().refused = Some(NumberStep::Add(2));
            host.world.borrow_mut().ineffective = ineffective;
            host.world.borrow_mut().silent = true;
            let desired = bench.start("numbers", &host, After::Nothing);
            desired.send_replace(Some(items(&[1, 2])));
            let mut seen = Vec::new();
            for passes in 1..6 {
                let status = bench.until("numbers", |it| it.passes >= passes).await;
                assert_eq!(status.faults().unwrap().is_provisional, passes == 1);
                seen.push(objects(&bench).unwrap()[1].clone());
            }
            assert_eq!(seen[0], ["add 2"]);
            assert!(seen[1..].iter().all(|steps| *steps == later), "{seen:?}");
        });
    }
}

#[test]
fn an_old_problem_does_not_hide_the_work_on_a_new_desired_state() {
    paused(async {
        let (mut bench, host) = (Bench::new(&["numbers"]), FakeHost::default());
        let desired = bench.start("numbers", &host, After::Nothing);
        desired.send_replace(Some(items(&[201])));
        bench.until("numbers", |it| matches!(it.state, State::Degraded { .. })).await;
        host.world.borrow_mut().hangs = Some(NumberStep::Add(1));
        desired.send_replace(Some(items(&[1, 201])));
        tokio::time::sleep(CALL_LIMIT / 2).await;
        assert_eq!(host.steps(), ["add 1"]);
        assert_eq!(bench.seen.borrow().subjects["numbers"].state, State::Running);
        assert_eq!(objects(&bench).unwrap(), [vec!["201"], vec![]]);
    });
}

#[test]
fn a_call_that_hangs_does_not_hide_a_new_desired_state() {
    paused(async {
        let (mut bench, host) = (Bench::new(&["numbers"]), FakeHost::default());
        let desired = bench.start("numbers", &host, After::Nothing);
        desired.send_replace(Some(items(&[1, 201])));
        bench.until("numbers", |it| it.state.is_settled()).await;
        host.world.borrow_mut().hangs = Some(NumberStep::Remove(2));
        host.meddle(|all| all.extend([2]));
        for (wanted, state) in [([1, 201], "degraded"), ([3, 201], "running")] {
            tokio::time::sleep(CALL_LIMIT / 8).await;
            desired.send_replace(Some(items(&wanted)));
            tokio::time::sleep(CALL_LIMIT / 8).await;
            assert_eq!(host.steps(), ["add 1", "remove 2"]);
            assert_eq!(bench.seen.borrow().subjects["numbers"].state.name(), state);
        }
    });
}
