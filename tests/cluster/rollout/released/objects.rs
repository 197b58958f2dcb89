//! The objects that the earlier release creates, and their use after the upgrade.
//!
//! `c2` has a snapshot, `c3` a volume and a backup, and `c4` a replica in `cellar`. `far` is replicated from there.

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use trilith_cluster::networks::api::PortView;
use trilith_tests::api::COUNTER;
use trilith_tests::quorums::PATIENCE;

use super::tool::{each, old, shows};
use crate::site::Site;
use crate::vms::{count, node, refused, vm};

/// The disk of n3 that is the target of backups.
pub(super) const DISK: &str = "/dev/disk/by-label/backups";

/// A file in the operator's folder.
pub(super) fn file(site: &Site, name: &str) -> PathBuf {
    site.lab.cluster().file().with_file_name(name)
}

/// The digests of the disks and volumes of a VM.
pub(super) fn content(site: &Site, name: &str) -> Result<Vec<String>> {
    site.digests(&site.disks(name)?)
}

/// Writes to all disks and volumes of a VM, behind the boot sector. Returns their new digests.
fn write(site: &Site, name: &str) -> Result<Vec<String>> {
    site.change(name, "for it in d: it.write(urandom(65536), M // 2)")?;
    content(site, name)
}

fn runs_with(site: &Site, name: &str, expected: &[String]) -> Result<()> {
    let found = content(site, name)?;
    ensure!(found == expected, "{name} has the digests {found:?} instead of {expected:?}");
    count(&site.lab, name).map(drop)
}

/// The host's kernel may lack VRFs and connection tracking for bridges. So the network is bridged, and the member of
/// the group is off.
pub(super) fn create_vms(site: &Site) -> Result<Vec<PortView>> {
    let (lab, like) = (&site.lab, COUNTER.replace("none", "office"));
    old(lab, "network create office --trunk lan --subnet 172.16.0.0/24")?;
    old(lab, "network group set web --in tcp:443")?;
    old(lab, &format!("vm create c{{1..4}} {like} --spread"))?;
    old(lab, &format!("vm create guarded {like} --security-group web --stopped"))?;
    ports(site)
}

/// All ports, without their nodes.
fn ports(site: &Site) -> Result<Vec<PortView>> {
    let all: Vec<PortView> = serde_json::from_str(&site.run("network port list --json")?)?;
    Ok(all.into_iter().map(|port| PortView { node: None, ..port }).collect())
}

pub(super) fn ports_are_kept(site: &Site, before: &[PortView]) -> Result<()> {
    let after = ports(site)?;
    ensure!(after.len() == 5 && after == before, "{before:?} have become {after:?}");
    for port in after.iter().filter(|port| port.groups.is_empty()) {
        let link = format!("tr-{}", port.mac.to_string().replace(':', ""));
        let host = node(&site.lab, &vm(&site.lab, port.vm.as_str())?)?;
        let shown = host.shell(&format!("ip link show {link}"))?;
        ensure!(shown.contains(" master "), "the port of {} is in no bridge: {shown}", port.vm);
    }
    shows(&site.lab, "network group show web", "443")
}

pub(super) fn take_snapshot(site: &Site) -> Result<Vec<String>> {
    let saved = write(site, "c2")?;
    old(&site.lab, "vm snapshot c2 before").map(|_| saved)
}

pub(super) fn roll_back(site: &Site, saved: &[String]) -> Result<()> {
    ensure!(write(site, "c2")? != saved, "nothing was written");
    for line in ["vm stop --now c2", "vm rollback --yes c2 before", "vm start c2"] {
        site.run(line)?;
    }
    runs_with(site, "c2", saved)
}

pub(super) fn create_token(site: &Site) -> Result<String> {
    let path = file(site, "robot.pem").display().to_string();
    old(&site.lab, &format!("token create robot --role user --output {path}")).map(|_| path)
}

pub(super) fn use_token(site: &Site, path: &str) -> Result<()> {
    shows(&site.lab, &format!("vm list --operator {path}"), "c1")?;
    site.run(&format!("vm stop --now c1 --operator {path}"))?;
    refused(&site.lab, &format!("vm delete --yes c1 --operator {path}"), "has the role user")
}

pub(super) fn back_up(site: &Site) -> Result<Vec<String>> {
    let (lab, key, identity) = (&site.lab, file(site, "backup-key"), site.lab.cluster().identity());
    lab.node("n3")?.shell(&format!("mkfs.ext4 -q -L backups {DISK} 3G"))?;
    old(lab, &format!("backup key --output {} --identity {}", key.display(), identity.display()))?;
    each(lab, &["volume create data --size 1MiB", "volume attach data c3"])?;
    let saved = write(site, "c3")?;
    old(lab, "backup create").map(|_| saved)
}

/// The new backup changes only the disk, so it needs the blocks of the old one for the volume.
pub(super) fn restore_and_back_up(site: &Site, saved: &[String]) -> Result<()> {
    runs_with(site, "c3", saved)?;
    site.change("c3", "d[0].write(urandom(65536), M // 4)")?;
    site.run("backup restore c3 --as earlier --anywhere --start")?;
    runs_with(site, "earlier", saved)?;
    site.run("backup create c3")?;
    site.run("backup restore c3 --as later --anywhere --start")?;
    runs_with(site, "later", &content(site, "c3")?)?;
    site.run("vm delete --yes --purge earlier later")?;
    site.run("backup verify").map(drop)
}

pub(super) fn replicate(site: &Site, cellar: &Site) -> Result<()> {
    site.lab.connect(&cellar.lab)?;
    let invitation = file(site, "invitation");
    fs::write(&invitation, old(&cellar.lab, "peer invite lab")?)?;
    old(&site.lab, &format!("peer join {}", invitation.display()))?;
    old(&cellar.lab, &format!("vm create far {COUNTER} --stopped"))?;
    old(&site.lab, "vm replicate c4 --to cellar --every 1h")?;
    old(&cellar.lab, "vm replicate far --to lab --every 1h").map(drop)
}

pub(super) fn another_round(source: &Site, standby: &Site, name: &str) -> Result<()> {
    source.node()?.until("the peers have contact", PATIENCE, || {
        shows(&source.lab, "peer list", " connected")
    })?;
    let expected = write(source, name)?;
    source.run(&format!("replica sync {name}"))?;
    standby.run(&format!("replica drill {name}"))?;
    runs_with(standby, &format!("{name}-drill"), &expected)?;
    standby.run(&format!("vm delete --yes --purge {name}-drill")).map(drop)
}
