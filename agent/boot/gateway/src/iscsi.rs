//! The kernel's SCSI target, LIO, which is set up through configfs.

use std::fs;
use std::os::unix::fs::symlink;

use anyhow::{Context as _, Result};
use nix::mount::MsFlags;

use crate::Server;
use crate::disks::{self, Disk};
use crate::reservations::Reservations;
use crate::settings::{Settings, Share};
use crate::system::{create, mount, run, write};

const LIO: &str = "/sys/kernel/config/target";

/// The attributes of the disk. COMPARE AND WRITE and EXTENDED COPY are on by default.
const DISK: [(&str, &str); 5] = [
    ("emulate_tpu", "1"),
    ("emulate_tpws", "1"),
    // Ceph skips small discards.
    ("unmap_zeroes_data", "0"),
    // Clients do not expect that the failure of a node ends their reservations.
    ("force_pr_aptpl", "1"),
    ("is_nonrot", "1"),
];

/// The settings of the portal group. Only named initiators see the target, and they need CHAP.
const GROUP: [(&str, &str); 5] = [
    ("attrib/generate_node_acls", "0"),
    ("attrib/demo_mode_discovery", "0"),
    ("attrib/authentication", "1"),
    ("param/AuthMethod", "CHAP"),
    ("enable", "1"),
];

/// A target with one LUN, whose size is always that of the disk.
pub(crate) struct Target {
    /// The folder of the portal group.
    group: String,
    reservations: Reservations,
}

impl Target {
    /// Creates the target without clients.
    pub(crate) fn start(share: &Share, data: &Disk) -> Result<Self> {
        let name = share.target.as_ref().context("the settings name no iSCSI target")?;
        disks::mark_used()?;
        // LIO's default folder for reservations. Linux 6.12 garbles a shorter path in `dbroot`.
        symlink(disks::STATE, "/etc/target").context("cannot create /etc/target")?;
        run("modprobe -a target_core_iblock iscsi_target_mod")?;
        mount("configfs", "configfs", "/sys/kernel/config", MsFlags::empty())?;

        let disk = format!("{LIO}/core/iblock_0/data");
        create(&disk)?;
        write(format!("{disk}/control"), &format!("udev_path={}", data.path))?;
        write(format!("{disk}/enable"), "1")?;
        write(format!("{disk}/wwn/vpd_unit_serial"), &share.id)?;
        for (key, value) in DISK {
            write(format!("{disk}/attrib/{key}"), value)?;
        }
        let reservations = Reservations::restore(&share.id, &disk)?;

        let group = format!("{LIO}/iscsi/{name}/tpgt_1");
        create(&format!("{group}/lun/lun_0"))?;
        symlink(disk, format!("{group}/lun/lun_0/disk")).context("cannot create the LUN")?;
        let any = if share.address.addr().is_ipv4() { "0.0.0.0" } else { "[::0]" };
        create(&format!("{group}/np/{any}:3260"))?;
        for (key, value) in GROUP {
            write(format!("{group}/{key}"), value)?;
        }
        Ok(Self { group, reservations })
    }
}

impl Server for Target {
    fn admit(&self, Settings { clients, chap, .. }: &Settings) -> Result<()> {
        let (group, chap) = (&self.group, chap.as_ref().context("iSCSI needs CHAP")?);
        for entry in fs::read_dir(format!("{group}/acls"))?.collect::<Result<Vec<_>, _>>()? {
            if !clients.contains(&*entry.file_name().to_string_lossy()) {
                // This also ends the sessions of the client.
                fs::remove_file(entry.path().join("lun_0/lun"))?;
                fs::remove_dir(entry.path().join("lun_0"))?;
                fs::remove_dir(entry.path())?;
            }
        }
        for client in clients {
            let folder = format!("{group}/acls/{client}");
            if !fs::exists(&folder)? {
                create(&format!("{folder}/lun_0"))?;
                symlink(format!("{group}/lun/lun_0"), format!("{folder}/lun_0/lun"))
                    .with_context(|| format!("cannot give {client} the LUN"))?;
            }
            write(format!("{folder}/auth/userid"), &chap.user)?;
            write(format!("{folder}/auth/password"), &chap.secret)?;
        }
        Ok(())
    }

    fn tend(&mut self) -> Result<()> {
        self.reservations.copy()
    }
}
