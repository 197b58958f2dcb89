//! Disks leave the cluster as files, and return as images.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use trilith_tests::artifact;
use trilith_tests::command::run;
use trilith_tests::counter;
use trilith_tests::lab::Lab;

use super::{LIKE, count, refused, trilith};

/// A VM is exported, becomes an OVA as VMware writes them, and another VM boots from that.
pub(super) fn an_exported_disk_returns_in_an_ova(lab: &Lab) -> Result<()> {
    let folder = lab.scratch()?;
    let export = |more: &str| format!("vm export x1 --output {}/{more}", folder.path().display());
    let here = |line: &str| run(Command::new("sh").current_dir(&folder).args(["-c", line]));
    trilith(lab, &format!("vm create x1 {LIKE} --disk 9MiB --stopped"))?;
    trilith(lab, &export("disk.img"))?;
    let mut expected = counter::disk();
    expected.resize(9 << 20, 0);
    ensure!(fs::read(folder.path().join("disk.img"))? == expected, "the file has other content");
    refused(lab, &export("disk.img"), "exists already")?;
    refused(lab, &export("other.img --disk 2"), "there is no disk")?;
    for format in ["qcow2", "vmdk", "vhdx"] {
        trilith(lab, &export(&format!("disk.{format}")))?;
        here(&format!("qemu-img compare -f {format} -F raw disk.{format} disk.img"))?;
    }
    ensure!(fs::read_dir(&folder)?.count() == 4, "temporary files are left");

    here("qemu-img convert -O vmdk -o subformat=streamOptimized disk.img x.vmdk")?;
    here("echo '<Envelope/>' >x.ovf && tar --create --format ustar --file x.ova x.ovf x.vmdk")?;
    trilith(lab, &format!("image add ova {}/x.ova", folder.path().display()))?;
    trilith(lab, &format!("vm create x2 {}", LIKE.replace("counter", "ova")))?;
    count(lab, "x2")?;
    the_shell_completes_names(lab)?;
    trilith(lab, "vm delete --yes --purge x1 x2")?;
    trilith(lab, "image delete --yes ova").map(drop)
}

/// bash completes names with the script that `trilith` prints.
fn the_shell_completes_names(lab: &Lab) -> Result<()> {
    let script = r#"eval "$(TRILITH_COMPLETE=bash "$0")"
        COMP_WORDS=(trilith vm stop --cluster "$1" x) COMP_CWORD=5
        _clap_complete_trilith trilith x
        echo "${COMPREPLY[*]}""#;
    // A busy cluster may answer too late for one completion.
    lab.node("n1")?.until("bash offers the VMs", super::SOON, || {
        let mut bash = lab.outside("bash");
        let names = run(bash
            .args(["-c", script])
            .arg(artifact::program("trilith")?)
            .arg(lab.cluster().file()))?;
        ensure!(names == "x1 x2\n", "{names}");
        Ok(())
    })
}
