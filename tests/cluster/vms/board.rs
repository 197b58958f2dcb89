//! Tests the choices of hardware. Each definition starts and moves, and QEMU's monitor shows the devices.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use trilith_node::vms::definition::{Processor, definition};
use trilith_node::vms::orders::Desired;
use trilith_tests::counter;
use trilith_tests::lab::Lab;
use trilith_tests::scenarios::Scenarios;
use trilith_types::names::VmId;
use trilith_types::vms::Order;
use trilith_types::vms::features::Features;

use super::{LIKE, SOON, add_image, cluster, count, node, process, trilith, vm};

const UUID: &str = "564d0000-0000-0000-0000-00000000abcd";

#[test]
fn each_kind_of_hardware_starts_and_moves() -> Result<()> {
    let mut all = Scenarios::start();
    let lab = &cluster()?;
    add_image(lab, "cd", &counter::cd())?;
    all.check("all buses and cards", a_vm_with_all_buses_and_cards_moves(lab));
    all.check("live changes", links_cards_and_media_change_while_it_runs(lab));
    all.check("the generation ID", only_a_rollback_or_a_clone_changes_the_generation(lab));
    all.check("Windows", the_hardware_for_windows_moves(lab));
    all.check("revision 1", the_first_revision_has_no_new_devices(lab));
    all.check("network boot", a_vm_boots_from_its_card(lab));
    all.check("NUMA", a_large_vm_has_two_cells(lab));
    all.finish()
}

/// Runs a command of virsh for a VM on its node.
fn virsh(lab: &Lab, name: &str, command: &str, arguments: &str) -> Result<String> {
    node(lab, &vm(lab, name)?)?.shell(&format!("virsh {command} {name} {arguments}"))
}

fn monitor(lab: &Lab, name: &str, command: &str) -> Result<String> {
    virsh(lab, name, "qemu-monitor-command", command)
}

fn has(text: &str, parts: &[&str]) -> Result<()> {
    for part in parts {
        ensure!(text.contains(part), "{part} is missing in {text}");
    }
    Ok(())
}

fn counts(lab: &Lab, name: &str) -> Result<u32> {
    lab.node("n1")?.until("it counts", SOON, || count(lab, name))
}

fn boots_and_moves(lab: &Lab, name: &str) -> Result<()> {
    let before = counts(lab, name)?;
    trilith(lab, &format!("vm move {name}"))?;
    ensure!(counts(lab, name)? > before, "{name} has lost its memory");
    Ok(())
}

fn delete(lab: &Lab, names: &str) -> Result<()> {
    trilith(lab, &format!("vm delete --yes --purge {names}")).map(drop)
}

fn a_vm_with_all_buses_and_cards_moves(lab: &Lab) -> Result<()> {
    let (disks, cards) = (" --disk 1MiB".repeat(7), " --network upstream".repeat(3));
    let line = format!(
        "vm create mixed --image counter --cpus 2 --memory 32MiB --firmware bios{disks}{cards} \
         --bus 1=sata --bus 2=virtio --bus 3=scsi --bus 7=sata --serial 1=licensed \
         --card-model 2=vmxnet3 --card-model 3=e1000e --link 3=down --boot disk,network --no-seed \
         --smbios uuid={UUID} --smbios serial=tag7 --cpu-model Nehalem --nesting off --clock Asia/Tokyo"
    );
    trilith(lab, &line)?;
    boots_and_moves(lab, "mixed")?;
    let devices = ["ide-hd", "virtio-blk", "scsi-hd", "vmxnet3", "e1000e", "licensed", "mq = true"];
    has(&monitor(lab, "mixed", "--hmp info qtree")?, &devices)?;
    has(&monitor(lab, "mixed", "query-mice")?, &["QEMU HID Tablet"])?;
    has(&monitor(lab, "mixed", "query-iothreads")?, &["iothread1"])?;
    has(&monitor(lab, "mixed", "query-uuid")?, &[UUID])?;
    let addresses = virsh(lab, "mixed", "dumpxml", "--xpath //interface/address")?;
    has(&addresses, &["0x01", "0x02", "0x03"])?;
    let mixed = vm(lab, "mixed")?;
    let host = node(lab, &mixed)?;
    let qemu = host.until("it has one process", SOON, || process(lab, &mixed))?;
    let start =
        host.shell(&format!("cat /proc/{qemu}/cmdline /proc/{qemu}/environ | tr '\\0' ' '"))?;
    has(&start, &["serial=tag7", "-cpu Nehalem", "base=localtime", "TZ=Asia/Tokyo"])?;
    ensure!(!start.contains("-seed"), "it has a seed: {start}");
    host.shell(&format!("grep libtcmalloc /proc/{qemu}/maps")).map(drop)
}

fn links_cards_and_media_change_while_it_runs(lab: &Lab) -> Result<()> {
    let before = process(lab, &vm(lab, "mixed")?)?;
    trilith(lab, "vm set mixed --link 1=down --link 3=up --second-iso cd")?;
    trilith(lab, "vm set mixed --add-card upstream --card-model vmxnet3")?;
    trilith(lab, "vm set mixed --add-disk 1MiB --bus scsi")?;
    ensure!(process(lab, &vm(lab, "mixed")?)? == before, "it was started again");
    boots_and_moves(lab, "mixed")?;
    let down =
        virsh(lab, "mixed", "dumpxml", r#"--xpath '//interface[link/@state="down"]/model'"#)?;
    ensure!(down.contains("virtio") && !down.contains("e1000e"), "unplugged: {down}");
    let cards = virsh(lab, "mixed", "domiflist", "")?;
    ensure!(cards.matches("vmxnet3").count() == 2, "{cards}");
    has(&virsh(lab, "mixed", "domblklist", "")?, &["image-cd", "-disk7"])?;
    trilith(lab, "vm set mixed --eject-second")?;
    let disks = virsh(lab, "mixed", "domblklist", "")?;
    ensure!(!disks.contains("image-cd"), "{disks}");
    delete(lab, "mixed")
}

fn only_a_rollback_or_a_clone_changes_the_generation(lab: &Lab) -> Result<()> {
    let generation = |name: &str| -> Result<String> {
        let answer: Value = serde_json::from_str(&monitor(lab, name, "query-vm-generation-id")?)?;
        Ok(answer["return"]["guid"].as_str().with_context(|| answer.to_string())?.to_owned())
    };
    trilith(lab, &format!("vm create first {LIKE} --bus virtio"))?;
    counts(lab, "first")?;
    let original = generation("first")?;
    for command in [
        "vm stop --now first",
        "vm snapshot first early",
        "vm clone first second",
        "vm rollback --yes first early",
        "vm start first",
    ] {
        trilith(lab, command)?;
    }
    let (renewed, cloned) = (generation("first")?, generation("second")?);
    ensure!(renewed != original, "a rollback has kept {original}");
    ensure!(cloned != original && cloned != renewed, "the clone has the same ID {cloned}");
    for command in ["vm move first", "vm restart --now first"] {
        trilith(lab, command)?;
        ensure!(generation("first")? == renewed, "`{command}` has changed the ID");
    }
    delete(lab, "first second")
}

/// Only its firmware runs.
fn the_hardware_for_windows_moves(lab: &Lab) -> Result<()> {
    trilith(
        lab,
        "vm create win --os windows --iso cd --second-iso cd --disk 1MiB --cpus 1 --memory 256MiB",
    )?;
    trilith(lab, "vm move win")?;
    has(&monitor(lab, "win", "--hmp info qtree")?, &["ide-hd", "e1000e", "usb-tablet"])?;
    has(&monitor(lab, "win", "query-tpm")?, &["tpm-crb"])?;
    delete(lab, "win")
}

fn the_first_revision_has_no_new_devices(lab: &Lab) -> Result<()> {
    trilith(lab, &format!("vm create old {LIKE} --hardware 1"))?;
    boots_and_moves(lab, "old")?;
    let new =
        ["<genid>", "<iothreads>", "qemu-xhci", "tablet", "freePageReporting", "sdzy", "tcmalloc"];
    let xml = virsh(lab, "old", "dumpxml", "")?;
    ensure!(new.iter().all(|part| !xml.contains(part)), "{xml}");
    for command in ["vm stop --now old", "vm set old --hardware 2", "vm start old"] {
        trilith(lab, command)?;
    }
    counts(lab, "old")?;
    has(&virsh(lab, "old", "dumpxml", "")?, &new)?;
    delete(lab, "old")
}

fn a_vm_boots_from_its_card(lab: &Lab) -> Result<()> {
    let like = "--image counter --cpus 1 --memory 64MiB --firmware bios";
    trilith(lab, &format!("vm create pxe {like} --boot network,disk"))?;
    lab.node("n1")?.until("iPXE asks for an address", SOON, || {
        // The text screen of VGA. A cell such as 0x0741 has a colour and a character.
        let memory = monitor(lab, "pxe", "--hmp xp /2000hx 0xb8000")?;
        let cells = memory.split_whitespace().filter_map(|it| it.strip_prefix("0x")?.get(2..));
        let screen: String =
            cells.filter_map(|it| u8::from_str_radix(it, 16).ok()).map(char::from).collect();
        has(&screen, &["Configuring (net0"])
    })?;
    delete(lab, "pxe")
}

/// The cluster places no such VM on small nodes, so virsh gets its definition, without the mark of an ordered VM.
fn a_large_vm_has_two_cells(lab: &Lab) -> Result<()> {
    let hardware = json!({"revision": 3, "no_seed": true});
    let spec = json!({"cpus": 34, "memory": 1 << 30, "firmware": "bios", "disks": [], "nics": [], "hardware": hardware});
    let order: Order =
        serde_json::from_value(json!({"name": "large", "start": 1, "power": "on", "spec": spec}))?;
    let id: VmId = serde_json::from_value(json!(UUID))?;
    let processor = Processor {
        kvm: false,
        hidden: &Features::default(),
        address_bits: 0,
        has_nested_vmx: false,
    };
    let xml =
        definition(&id, &order, &Desired::default(), processor).map_err(anyhow::Error::msg)?;
    let host = lab.node("n4")?;
    host.shell(&format!("sed /trilith:vm/d >/run/large.xml <<'END'\n{xml}\nEND"))?;
    host.shell("virsh create --paused /run/large.xml")?;
    let cells = host.shell("virsh qemu-monitor-command large --hmp info numa")?;
    has(&cells, &["2 nodes", "node 1 cpus: 17 ", "node 1 size: 512 MB"])?;
    host.shell("virsh dumpxml --migratable large | /usr/lib/trilith/trilith-drain admit")?;
    host.shell("virsh destroy large").map(drop)
}
