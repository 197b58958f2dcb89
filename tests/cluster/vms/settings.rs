//! Tests the options for hardware, the switch of Secure Boot, protection and released memory.

use anyhow::{Context, Result, ensure};
use trilith_cluster::vms::storage::PROGRAM;
use trilith_tests::api::ask;
use trilith_tests::lab::Lab;
use trilith_types::vms::volumes;

use super::{LIKE, SOON, count, node, process, refused, trilith, vm};

/// Needs the image `counter`, and removes its VMs.
pub(super) fn settings_reach_qemu_and_are_enforced(lab: &Lab) -> Result<()> {
    options_reach_qemu(lab)?;
    secure_boot_gets_its_variables(lab)?;
    refused(lab, "vm delete --yes --purge set1", "is protected")?;
    trilith(lab, "vm set set1 --protect off")?;
    trilith(lab, "vm delete --yes --purge set1")?;
    released_memory_goes_to_another_vm(lab)
}

fn options_reach_qemu(lab: &Lab) -> Result<()> {
    let options = "--bus sata --serial A17 --smbios product=<a>&'b',c --clock Asia/Tokyo --protect";
    trilith(lab, &format!("vm create set1 {LIKE} {options}"))?;
    count(lab, "set1")?;
    let vm = vm(lab, "set1")?;
    ensure!(vm.spec.hardware.revision == 3, "{vm:?}");
    let line =
        node(lab, &vm)?.shell(&format!("xargs --null </proc/{}/cmdline", process(lab, &vm)?))?;
    for part in ["ide-hd", "A17", "product=<a>&'b',,c", "base=localtime"] {
        ensure!(line.contains(part), "QEMU lacks {part}: {line}");
    }
    refused(lab, "vm set set1 --bus scsi", "must be off")?;
    trilith(lab, "vm stop --now set1")?;
    refused(lab, "vm set set1 --clock Asia/Nowhere", "there is no time zone")
}

fn secure_boot_gets_its_variables(lab: &Lab) -> Result<()> {
    let (node, volume) = (lab.node("n1")?, volumes::firmware(&vm(lab, "set1")?.id));
    let read = format!("{PROGRAM} libvirt export {volume} | grep --text --count Microsoft || true");
    for (option, has_keys) in
        [("--firmware uefi", false), ("--secure-boot", true), ("--secure-boot=off", false)]
    {
        trilith(lab, &format!("vm set set1 {option} --yes"))?;
        node.until("the variables fit", SOON, || {
            let found = node.shell(&read)?;
            ensure!((found.trim() != "0") == has_keys, "{found} certificates after {option}");
            Ok(())
        })?;
    }
    trilith(lab, "vm snapshot set1 open")?;
    refused(lab, "vm set set1 --secure-boot --yes", "a snapshot has the former keys")
}

/// The node has room for one of the two large VMs. Only a small one runs.
fn released_memory_goes_to_another_vm(lab: &Lab) -> Result<()> {
    let (_, list) = ask(lab, "n1", "/v1/nodes", &[])?;
    let room = list["nodes"][0]["room"].as_u64().with_context(|| format!("no room: {list}"))?;
    let like = LIKE.replace("16MiB", &format!("{}MiB", (room * 3 / 5) >> 20));
    let create = |name: &str| format!("vm create {name} {like} --on n1 --stopped");
    trilith(lab, &create("room1"))?;
    refused(lab, &create("room2"), "there is room for 0")?;
    trilith(lab, "vm set room1 --release-memory")?;
    trilith(lab, &create("room2"))?;
    refused(lab, "vm start room1", "has released its memory")?;
    refused(lab, "vm set room1 --release-memory=off", "there is room for 0")?;
    trilith(lab, "vm set room1 --memory 16MiB")?;
    trilith(lab, "vm start room1")?;
    count(lab, "room1")?;
    trilith(lab, "vm delete --yes --purge room{1,2}").map(drop)
}
