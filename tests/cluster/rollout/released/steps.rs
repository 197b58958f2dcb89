//! The steps that the changelog asks for after the upgrade.

use std::fs::{self, File};

use anyhow::{Context as _, Result, anyhow, ensure};
use trilith_tests::api::{COUNTER, trilith};
use trilith_tests::command::{attempt, run};
use trilith_tests::lab::Lab;
use trilith_tests::quorums::PATIENCE;
use trilith_tests::scenarios::Scenarios;
use trilith_types::yaml;

use crate::vms::refused;

/// Leaves the secrets without the recovery code of the lab, like those of an earlier release. No node may be running yet.
pub(super) fn remove_recovery_code(lab: &Lab) -> Result<()> {
    let cluster = lab.cluster();
    let mut secrets = cluster.secrets()?;
    let named = secrets["named"].as_mapping_mut();
    named.and_then(|it| it.remove("trilith-recovery")).context("the lab has no recovery code")?;
    let identity = fs::read_to_string(cluster.identity())?.parse::<age::x25519::Identity>();
    let recipient = identity.map_err(|reason| anyhow!(reason))?.to_public();
    let encrypted = age::encrypt(&recipient, yaml::to_string(&secrets)?.as_bytes())?;
    Ok(fs::write(cluster.file().with_file_name("secrets.age"), encrypted)?)
}

/// The earlier `trilith` refuses the key `vms.emulation`, so the folder has the former cluster file again afterwards.
pub(super) fn after_the_upgrade(all: &mut Scenarios, lab: &Lab) -> Result<()> {
    let former = lab.cluster().text()?;
    all.check("emulation is allowed afterwards", allow_emulation(lab));
    all.check("the cluster gets its recovery code", make_recovery_code(lab));
    Ok(fs::write(lab.cluster().file(), former)?)
}

/// The step for nodes without KVM.
fn allow_emulation(lab: &Lab) -> Result<()> {
    let (first, plan) = (lab.node("n1")?, format!("vm create probe {COUNTER} --plan"));
    let was_refused = first.until("no node gets VMs", PATIENCE, || refused(lab, &plan, "no KVM"));
    lab.cluster().allow_emulation()?;
    lab.inside(|| run(&mut lab.cluster().apply(&[])?))?;
    for name in lab.names() {
        let plan = format!("{plan} --on {name}");
        first.until("the node gets VMs", PATIENCE, || trilith(lab, &plan))?;
    }
    was_refused
}

fn make_recovery_code(lab: &Lab) -> Result<()> {
    let cluster = lab.cluster();
    let status_has = |text: &str, expected: bool| {
        lab.node("n1")?.until("the status follows the code", PATIENCE, || {
            let (_, status) =
                lab.inside(|| attempt(&mut cluster.operate(&["status", "--json"])?))?;
            ensure!(status.contains("headline") && status.contains(text) == expected, "{status}");
            Ok(())
        })
    };
    status_has("the cluster has no recovery code", true)?;
    fs::write(cluster.code(), lab.inside(|| run(&mut cluster.recovery_code()?))?)?;
    status_has("the recovery code is not confirmed", true)?;
    lab.inside(|| {
        run(cluster.recovery_code()?.arg("--confirm").stdin(File::open(cluster.code())?))
    })?;
    status_has("cluster recovery-code", false)
}
