//! Golden plans.

use super::*;

#[test]
fn golden_plans() {
    trilith_golden::check_plans::<Libvirt>("libvirt", 16);
}

#[test]
fn printed_steps_and_states_do_not_contain_the_key() {
    let secret = StorageSecret { uuid: "u".into(), key: "swordfish".to_owned().into() };
    let step = Step::Fill(secret.clone());
    let desired = Desired { secret: Some(secret), ..Desired::default() };
    let printed = format!("{step} {step:?} {desired:?}");
    assert!(!printed.contains("swordfish"), "{printed}");
}

#[test]
fn a_node_without_kvm_refuses_vms_unless_the_cluster_file_allows_emulation() {
    let refuses = |kvm: Kvm, host, emulation| {
        let (daemon, capacity) = (
            Daemon::Answers(Answer::default()),
            Capacity { memory: 1 << 36, ..Capacity::default() },
        );
        let desired = Desired { emulation, ..Desired::default() };
        let details = Libvirt::details(&desired, &Observed { daemon, kvm, host, capacity });
        details.hosting.unwrap().without_kvm.is_some()
    };
    for host in [Host::Hardware, Host::Machine, Host::Container] {
        assert!(
            refuses(Kvm::Missing(None), host, false) && !refuses(Kvm::Missing(None), host, true)
        );
        assert!(
            refuses(Kvm::Fails("error".into()), host, false) && !refuses(Kvm::Works, host, false)
        );
        assert_eq!(refuses(Kvm::Slow("late".into()), host, false), host != Host::Hardware);
    }
}
