//! The way from Ceph 18 to 20 after the rollout.

use std::time::Instant;

use anyhow::{Result, ensure};
use trilith_tests::firmware::upgrade;
use trilith_tests::lab::Lab;
use trilith_tests::quorums::{PATIENCE, all_formed, ceph};

use crate::rollout::majors::{ceph_versions, keys};
use crate::say;

/// A node that has lost its `/var` does not begin the upgrade by itself.
pub(super) fn stays_at_18(lab: &Lab) -> Result<()> {
    ensure!(ceph_versions(lab)? == ["18"; 3]);
    let node = lab.node("n4")?;
    // Only the files of the versions are lost, so that the node keeps its slots.
    node.shell("rm -r /var/lib/trilith-versions /var/lib/postgresql/17")?;
    node.shell(
        "systemctl restart trilith-versions && test -e /var/lib/trilith-versions/undecided",
    )?;
    keys::an_osd_is_created(lab)?;
    node.shell("test ! -e /var/lib/trilith-versions/undecided")?;
    all_formed(lab)?;
    ensure!(ceph_versions(lab)? == ["18"; 3]);
    Ok(())
}

pub(super) fn is_upgraded(lab: &Lab) -> Result<()> {
    let (begin, node) = (Instant::now(), lab.node("n1")?);
    let command = ["--major", "ceph", "--yes"];
    println!("{}", node.until("Ceph is upgraded", PATIENCE, || upgrade(lab, &command))?);
    ensure!(ceph_versions(lab)? == ["20"; 3]);
    say("Ceph 20", begin);
    keys::are_replaced(lab)?;
    node.until("Ceph is healthy", PATIENCE, || {
        let health = ceph::ask(&node, "health")?;
        let checks = health["checks"].as_object().into_iter().flatten();
        let mut open = checks.filter(|(name, it)| name.starts_with("AUTH_") && it["muted"] != true);
        ensure!(open.all(|(name, _)| name.contains("ROTATING")), "{health}");
        Ok(())
    })?;
    keys::an_osd_is_created(lab)
}
