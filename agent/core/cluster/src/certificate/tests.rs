use trilith_types::yaml;

use super::*;

const START: u64 = 20_000 * DAY;
const YEAR: u64 = 365 * DAY;

fn acme(keys: &str) -> Acme {
    yaml::from_str(&format!("directory: https://{keys}")).unwrap()
}

fn with(test: impl FnOnce(Wanted<'_>, &mut Renewal)) {
    let (acme, sealer) = (&acme("ca.test/dir"), &Sealer::new("one".to_owned().into()));
    test(Wanted { name: "cloud.test", acme, tsig: None, sealer }, &mut Renewal::default());
}

fn granted(begins: u64) -> (Secret, Validity) {
    ("PRIVATE KEY".to_owned().into(), Validity { begins, ends: begins + 90 * DAY })
}

fn failed(retry_after: u64) -> Failed {
    Failed { reason: "no answer".to_owned(), retry_after }
}

/// Returns whether an order begins. Without an outcome, it is interrupted.
fn order(wanted: Wanted<'_>, state: &mut Renewal, now: u64, outcome: Option<&Outcome>) -> bool {
    let Some(attempt) = wanted.next(state, now) else { return false };
    state.attempt = Some(attempt.clone());
    if let Some(outcome) = outcome {
        wanted.finish(state, &attempt, outcome, now);
    }
    true
}

#[test]
fn no_clock_causes_an_expiry_or_a_flood_of_orders() {
    // The clock of the cluster at the start, and after a step on the second day.
    for (first, later, expected) in [
        (START, START, vec![0, 60]),
        (START - YEAR, START - YEAR, vec![0, 60]),
        (START + YEAR, START + YEAR, vec![0, 23, 46, 69]),
        (START + YEAR, START, vec![0, 60]),
        (START + 60 * DAY, START, vec![0, 83]),
        (START, START - YEAR, vec![0, 1, 61]),
    ] {
        with(|wanted, state| {
            let now = |day: u64| day * DAY + [first, later][usize::from(day > 0)];
            let orders =
                |day: &u64| order(wanted, state, now(*day), Some(&Ok(granted(START + day * DAY))));
            assert_eq!((0..90).filter(orders).collect::<Vec<u64>>(), expected);
        });
    }
}

#[test]
fn failed_and_interrupted_orders_get_growing_pauses() {
    for outcome in [None, Some(Err(failed(0)))] {
        with(|wanted, state| {
            let orders = |minute: &u64| order(wanted, state, START + minute * 60, outcome.as_ref());
            assert_eq!((0..600).filter(orders).collect::<Vec<u64>>(), [0, 1, 5, 21, 81, 321, 561]);
            assert!(wanted.next(state, START - YEAR).is_some());
        });
    }
}

#[test]
fn a_correction_ends_the_pause_but_not_the_limit_of_the_authority() {
    with(|wanted, state| {
        let key = Secret::from("key".to_owned());
        assert!(order(wanted, state, START, Some(&Err(failed(0)))));
        assert!(order(
            Wanted { tsig: Some(&key), ..wanted },
            state,
            START,
            Some(&Err(failed(DAY)))
        ));
        assert_eq!(wanted.next(state, START + DAY - 1), None);
        assert!(wanted.next(state, START + DAY).is_some());
        assert!(Wanted { acme: &acme("other.test/dir"), ..wanted }.next(state, START).is_some());
    });
}

#[test]
fn another_name_directory_or_sealing_key_causes_an_order() {
    with(|wanted, state| {
        order(wanted, state, START, Some(&Ok(granted(START))));
        state.account = Some(wanted.seal_account("PRIVATE KEY").unwrap());
        assert!(!serde_json::to_string(state).unwrap().contains("PRIVATE KEY"));
        let (acme, sealer) = (&acme("other.test/dir"), &Sealer::new("two".to_owned().into()));
        let replaced: Sealer = yaml::from_str("{key: two, former: [one]}").unwrap();
        for (changed, kept) in [
            (Wanted { name: "other.test", ..wanted }, (true, false)),
            (Wanted { acme, ..wanted }, (false, true)),
            (Wanted { sealer: &replaced, ..wanted }, (false, true)),
            (Wanted { sealer, ..wanted }, (false, false)),
        ] {
            assert!(changed.next(state, START).is_some());
            assert_eq!((changed.account(state).is_some(), changed.pem(state).is_some()), kept);
            assert_eq!(changed.former_account(state).is_some(), *changed.sealer == replaced);
        }
    });
}

#[test]
fn a_missing_failed_or_overdue_certificate_is_reported() {
    with(|wanted, state| {
        let text =
            |it: &Renewal, day: u64| format!("{:?}", wanted.difference(it, START + day * DAY));
        assert!(text(state, 0).contains("cloud.test has no certificate"));
        order(wanted, state, START, Some(&Ok(granted(START))));
        assert_eq!(text(state, 61), "None");
        assert!(text(state, 70).contains("has not completed an order"));
        order(wanted, state, START + 60 * DAY, Some(&Err(failed(0))));
        order(wanted, state, START + 61 * DAY, None);
        assert!(text(state, 61).contains("within 30 days: the order has failed: no answer"));
        assert!(text(state, 91).contains("has expired"));
    });
}

#[test]
fn the_certificate_of_the_site_is_reported_a_month_before_its_end() {
    let validity = Some(Validity { begins: START - YEAR, ends: START });
    assert_eq!(of_site("cloud.test", validity, START - 31 * DAY), None);
    assert!(of_site("cloud.test", validity, START - 30 * DAY).is_some());
}
