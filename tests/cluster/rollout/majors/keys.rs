//! Ceph 18 knows only keys of the type `aes`, and Ceph 20 is healthy only without them.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use trilith_tests::command::run;
use trilith_tests::lab::Lab;
use trilith_tests::quorums::{PATIENCE, all_formed, ceph};

use super::{machine_types, power_cut};

/// Replaces the OSD of the hypervisor, which needs a key of a type that the monitors accept.
pub(crate) fn an_osd_is_created(lab: &Lab) -> Result<()> {
    let node = lab.node("n4")?;
    // An OSD on an erased disk gets the same number and UUID, but never the same key.
    let key = || {
        node.shell("trilithd status --subject osds --wait converged --timeout 20 >&2 && sha256sum /var/lib/ceph/osd/*/keyring")
    };
    let before = node.until("the OSD runs", PATIENCE, key)?;
    let replace = ["disk", "replace", "lab-osd0", "--now", "--reuse", "--yes"];
    lab.inside(|| run(&mut lab.cluster().look("n4", &replace)?))?;
    node.until("a new OSD runs", PATIENCE, || {
        ensure!(key()? != before, "it has the same key");
        let status = ceph::ask(&lab.node("n1")?, "osd stat")?;
        ensure!(status["num_up_osds"] == 4, "{status}");
        Ok(())
    })
}

/// Runs `trilith cluster replace-ceph-keys`, once a node asks for it.
pub(crate) fn are_replaced(lab: &Lab) -> Result<()> {
    let node = lab.node("n1")?;
    node.until("a node names the command", PATIENCE, || {
        let names =
            |it| lab.node(it)?.shell("trilithd status --subject pools | grep replace-ceph-keys");
        names("n1").or_else(|_| names("n2")).or_else(|_| names("n3"))
    })?;
    let mut command = lab.cluster().operate(&["cluster", "replace-ceph-keys"])?;
    command.arg("--identity").arg(lab.cluster().identity());
    let begin = Instant::now();
    ensure!(lab.inside(|| Ok(command.status()?))?.success());
    crate::say("Ceph has new keys", begin);
    Ok(())
}

/// Replaces the keys while VMs run. Afterwards, all daemons and VMs can start again.
pub(super) fn get_the_new_type(lab: &Lab) -> Result<()> {
    let node = lab.node("n1")?;
    are_replaced(lab)?;
    node.until("no old key is left", PATIENCE, || {
        let health = ceph::ask(&node, "health detail")?;
        let mut checks = health["checks"].as_object().context("no checks")?.keys();
        // The keys for tickets expire within three hours.
        ensure!(checks.all(|it| !it.starts_with("AUTH_") || it.contains("ROTATING")), "{health}");
        Ok(())
    })?;
    machine_types(lab)?;
    power_cut(lab)?;
    all_formed(lab)?;
    machine_types(lab)?;
    an_osd_is_created(lab)
}
