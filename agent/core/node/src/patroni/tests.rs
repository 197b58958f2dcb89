//! Golden plans.

use super::*;

#[test]
fn golden_plans() {
    trilith_golden::check_plans::<Patroni>("patroni", 20);
}
