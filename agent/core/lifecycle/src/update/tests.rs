//! Golden plans.

use super::*;

#[test]
fn golden_plans() {
    trilith_golden::check_plans::<Update>("update", 46);
}
