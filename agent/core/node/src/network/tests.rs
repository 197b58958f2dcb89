//! Golden plans, and properties of plans against a simulated kernel.

mod converges; // properties against a simulated kernel

use super::Network;

#[test]
fn golden_plans() {
    trilith_golden::check_plans::<Network>("network", 25);
}
