//! Golden plans.

use super::*;

#[test]
fn golden_plans() {
    crate::golden::check::<Libvirt>("libvirt", 16);
}

#[test]
fn printed_steps_and_states_do_not_contain_the_key() {
    let secret = StorageSecret { uuid: "u".into(), key: "swordfish".to_owned().into() };
    let step = Step::Fill(secret.clone());
    let desired = Desired { secret: Some(secret), ..Desired::default() };
    let printed = format!("{step} {step:?} {desired:?}");
    assert!(!printed.contains("swordfish"), "{printed}");
}
