//! Golden plans, and the table of shares.

use super::*;

#[test]
fn golden_plans() {
    trilith_golden::check_plans::<Var>("var_space", 6);
}

#[test]
fn shares_leave_most_of_the_smallest_var_to_data() {
    let size = 16 << 30;
    let cleaned = CLEANED.iter().map(|it| it.share.of(size)).sum::<u64>();
    // The logs since the third last snapshot, and the current one.
    let zookeeper = 4 * ZOOKEEPER_LOG.of(size);
    let others = [JOURNAL, LOG_QUEUE, POSTGRES_TEMPORARY, FREE];
    let all = cleaned + zookeeper + others.map(|share| share.of(size)).iter().sum::<u64>();
    // WAL for absent replicas of Postgres may take a further tenth.
    assert!(all < size * 4 / 10, "{}", super::size(all));
}

#[test]
fn a_share_is_limited_by_part_and_by_size() {
    let share = Share { permille: 100, most: 1024 };
    assert_eq!(share.of(0), 1 << 30);
    assert_eq!(share.of(1 << 40), 1 << 30);
    assert_eq!(share.of(1000), 100);
}
