//! Tests a VM with many disks, and the time for a shutdown. The boot sector ignores requests to shut down.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use trilith_cluster::vms::api::ViewState;
use trilith_cluster::vms::placement::overhead::DISK;
use trilith_tests::lab::Lab;
use trilith_types::vms::SHUTDOWN_TIMEOUT;

use super::{LIKE, SOON, cluster, count, node, process, refused, trilith, vm};
use crate::say;

#[test]
fn vms_keep_their_disks_and_get_their_time_for_a_shutdown() -> Result<()> {
    let lab = &cluster()?;
    let settings = "--shutdown-timeout 10s --throttle off --freeze off";
    trilith(lab, &format!("template save own {LIKE} {settings}"))?;
    trilith(lab, "vm create one many --template own")?;
    let shown = trilith(lab, "vm show one")?;
    ensure!(["within 10s", "throttle", "freeze"].iter().all(|it| shown.contains(it)), "{shown}");
    nine_disks_have_one_controller_and_keep_their_addresses(lab)?;
    // The other steps do not depend on this result.
    let memory = idle_disks_need_less_memory_than_is_counted(lab);
    the_power_is_cut_after_the_time_of_the_vm_or_of_the_command(lab)?;
    snapshots_show_why_nothing_was_frozen(lab).and(memory)
}

/// The lines of the elements with this path in libvirt's description of the VM `many`.
fn elements(lab: &Lab, path: &str) -> Result<Vec<String>> {
    let text =
        node(lab, &vm(lab, "many")?)?.shell(&format!("virsh dumpxml many --xpath '{path}'"))?;
    Ok(text.lines().map(|line| line.trim().to_owned()).filter(|line| !line.is_empty()).collect())
}

fn nine_disks_have_one_controller_and_keep_their_addresses(lab: &Lab) -> Result<()> {
    let since = Instant::now();
    let names = || elements(lab, "//disk[not(readonly)]/address | //disk/serial");
    trilith(lab, &format!("vm set many{}", " --add-disk 1MiB".repeat(8)))?;
    let added = names()?;
    ensure!(added.iter().filter(|it| it.starts_with("<address")).count() == 9, "{added:?}");
    for command in ["vm move many", "vm restart --now many", "vm move many"] {
        trilith(lab, command)?;
        lab.node("n1")?.until("it counts", SOON, || count(lab, "many"))?;
        let (now, controllers) = (names()?, elements(lab, r#"//controller[@type="scsi"]/alias"#)?);
        ensure!(now == added && controllers.len() == 1, "{command}: {now:?}, {controllers:?}");
    }
    let sleep = elements(lab, r#"//pm/*[@enabled="no"]"#)?;
    ensure!(sleep.len() == 2, "{sleep:?}");
    say("nine disks keep their addresses", since);
    Ok(())
}

fn idle_disks_need_less_memory_than_is_counted(lab: &Lab) -> Result<()> {
    let kib = |name| -> Result<u64> {
        let vm = vm(lab, name)?;
        let node = node(lab, &vm)?;
        let qemu = node.until("it has one process", SOON, || process(lab, &vm))?;
        let line = node.shell(&format!("grep RssAnon /proc/{qemu}/status"))?;
        Ok(line.split_whitespace().nth(1).context("no number")?.parse()?)
    };
    let (one, nine) = (kib("one")?, kib("many")?);
    println!("QEMU has {one} KiB with one disk, and {nine} KiB with nine");
    let (each, counted) = (nine.saturating_sub(one) / 8, DISK >> 10);
    println!("an idle disk needs {each} KiB, and counts as {counted} KiB");
    ensure!(each < counted, "a disk needs more memory than is counted");
    Ok(())
}

fn the_power_is_cut_after_the_time_of_the_vm_or_of_the_command(lab: &Lab) -> Result<()> {
    refused(lab, "vm stop one --timeout 2d", "1s to 1d")?;
    trilith(lab, "vm stop many --timeout 1h --detach")?;
    let takes = |command: &str, limit: u64| {
        let since = Instant::now();
        trilith(lab, command)?;
        // The cluster counts whole seconds.
        let seconds = since.elapsed().as_secs() + 1;
        ensure!((limit..SHUTDOWN_TIMEOUT).contains(&seconds), "{command}: {seconds} s");
        say(command, since);
        Ok(())
    };
    takes("vm restart one --timeout 20s", 20)?;
    trilith(lab, "vm suspend one")?;
    takes("vm stop one", 10)?;
    let patient = vm(lab, "many")?;
    ensure!((patient.state, patient.timeout) == (ViewState::Stopping, Some(3600)), "{patient:?}");
    process(lab, &patient)?;
    takes("vm stop many --timeout 1s", 1)
}

fn snapshots_show_why_nothing_was_frozen(lab: &Lab) -> Result<()> {
    for (command, name, result) in [
        ("vm show one", "first", "VM was off"),
        ("vm start one", "second", "freeze off"),
        ("vm set one --freeze on", "third", "no agent"),
    ] {
        trilith(lab, command)?;
        trilith(lab, &format!("vm snapshot one {name}"))?;
        let list = trilith(lab, "vm snapshots one")?;
        ensure!(list.lines().any(|it| it.starts_with(name) && it.contains(result)), "{list}");
    }
    println!("snapshots show why nothing was frozen");
    Ok(())
}
