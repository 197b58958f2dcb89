//! Tests of the VMs that descriptions become.

use serde_json::{Value, json};

use super::{LIBVIRT, OVF, PROXMOX, VMX, vma};
use crate::remote::vm::import::choices::Choices;
use crate::remote::vm::import::model::Vm;
use crate::remote::vm::import::plan::Plan;
use crate::remote::vm::import::{read, text};

/// The plans without options, for people and in JSON.
pub(super) fn shown(vms: &[Vm]) -> String {
    let plans = Plan::all(vms, &Choices::default()).unwrap();
    plans.iter().map(text::plan).collect::<String>() + &text::json(&plans).unwrap()
}

pub(super) fn planned(source: &[u8], choices: &Choices) -> Value {
    match Plan::all(&read(source).unwrap(), choices) {
        Ok(plans) => json!(plans[0]),
        Err(error) => json!(error.to_string()),
    }
}

pub(super) fn check(plan: &Value, expected: &Value) {
    for (path, value) in expected.as_object().unwrap() {
        let found = plan.pointer(&format!("/spec/{path}")).unwrap_or(&Value::Null);
        assert_eq!(found, value, "{path}: {plan}");
    }
}

#[test]
fn every_format_keeps_the_identity_and_the_boot_order() {
    let expected = json!({
        "disks/1/bus": "sata", "nics/0/model": "e1000e", "nics/0/mac": "00:50:56:00:00:0a",
        "boot": ["cd", "disk"], "hardware/boot_disk": 1, "hardware/no_seed": true, "tpm": true,
        "shutdown_timeout": 1200, "freeze": false, "hardware/no_nesting": true, "hardware/os": "windows", "hardware/smbios/uuid": "00112233-4455-6677-8899-aabbccddeeff",
    });
    for source in [VMX, PROXMOX, LIBVIRT, OVF] {
        let plan = planned(source.as_bytes(), &Choices::default());
        check(&plan, &expected);
        assert_eq!(plan["needs"], json!([]));
        assert!(!plan.to_string().contains("hunter2"));
    }
    let new = planned(format!("{VMX}virtualHW.version = 19").as_bytes(), &Choices::default());
    check(&new, &json!({"hardware/smbios/uuid": "33221100-5544-7766-8899-aabbccddeeff"}));
}

#[test]
fn a_guest_with_virtio_keeps_it_and_its_serial_numbers() {
    let source = b"scsihw: virtio-scsi-pci\nscsi0: a,serial=S1\nvirtio0: b\nboot: order=net0;scsi0
net0: virtio=BC:24:11:00:00:01,bridge=vmbr0,tag=7,link_down=1\nsmbios1: base64=1,serial=QUJD";
    let expected = json!({
        "disks/0/bus": null, "disks/0/serial": "S1", "disks/1/bus": "virtio", "nics/0/model": null,
        "nics/0/down": true, "nics/0/network": "vmbr0-7", "hardware/netboot": "first",
        "hardware/smbios/serial": "ABC",
    });
    check(&planned(source, &Choices::default()), &expected);
}

#[test]
fn a_disk_that_is_not_in_the_backup_is_dropped_only_on_request() {
    let mut choices = Choices::default();
    assert!(planned(&vma(), &choices)["needs"].to_string().contains("--disk scsi2=none"));
    choices.disk.push(("scsi2".into(), "none".into()));
    let plan = planned(&vma(), &choices);
    check(&plan, &json!({"disks/0/size": 4096, "disks/1": null, "hardware/boot_disk": null}));
    assert_eq!(plan["needs"], json!([]));
}

#[test]
fn the_map_of_a_bridge_does_not_cover_its_vlans() {
    let plan = |from: &str| {
        let map = vec![(from.to_owned(), "dmz".to_owned())];
        planned(PROXMOX.as_bytes(), &Choices { map, new_identity: true, ..Choices::default() })
    };
    for from in ["office:7", "net0"] {
        check(&plan(from), &json!({"nics/0/network": "dmz", "nics/0/mac": null}));
    }
    assert!(plan("office").as_str().unwrap().contains("office:7"));
}

#[test]
fn only_a_disk_without_a_reference_is_empty() {
    for (reference, needs) in [("", 0), ("fileRef='lost'", 1), ("parentRef='base'", 1)] {
        let plan = planned(OVF.replace("fileRef='f2'", reference).as_bytes(), &Choices::default());
        assert_eq!(plan["needs"].as_array().unwrap().len(), needs, "{reference}");
    }
}

/// The result and the note of the first line for a setting.
pub(super) fn line(plan: &Value, setting: &str) -> String {
    let found = plan["settings"].as_array().unwrap().iter().find(|it| it["setting"] == setting);
    let found = found.unwrap_or_else(|| panic!("no {setting} in {plan}"));
    format!("{} {}", found["result"].as_str().unwrap(), found["note"].as_str().unwrap())
}

#[test]
fn a_default_is_never_kept() {
    let ovf = "<Envelope><VirtualSystem><VirtualHardwareSection><Item><ResourceType>4</ResourceType>\
        <VirtualQuantity>1</VirtualQuantity></Item></VirtualHardwareSection></VirtualSystem></Envelope>";
    for source in [
        "memsize = 1\nfirmware = \"coreboot\"",
        "memory: 1",
        "<domain><memory>1</memory></domain>",
        ovf,
    ] {
        let plan = planned(source.as_bytes(), &Choices::default());
        let mut kept =
            plan["settings"].as_array().unwrap().iter().filter(|it| it["result"] == "kept");
        assert!(kept.all(|it| it["setting"] == "memory"), "{plan}");
        assert_eq!(line(&plan, "firmware"), "unstated bios");
        assert_eq!(plan.to_string().contains("coreboot"), source.contains("coreboot"));
    }
}

#[test]
fn all_boot_disks_are_kept_and_notes_are_named() {
    let source = b"#Call Kim%3A 12\nscsi0: a\nscsi1: b\nscsi2: c\nboot: order=scsi2;scsi0;usb1";
    let plan = planned(source, &Choices::default());
    check(&plan, &json!({"hardware/boot_disk": 2, "hardware/more_boot_disks": [0]}));
    assert_eq!(line(&plan, "boot order"), "kept scsi2, scsi0");
    assert!(
        line(&plan, "boot device").starts_with("dropped")
            && line(&plan, "notes").starts_with("dropped")
    );
    assert!(
        plan.to_string().contains("Call Kim: 12") && plan["warnings"].to_string().contains("LVM")
    );
}

#[test]
fn disk_map_of_a_backup_is_no_note() {
    let source = b"#Call Kim\nscsi0: a\n#qmdump#map:scsi0:drive-scsi0:local-lvm:raw:\n";
    let plan = planned(source, &Choices::default()).to_string();
    assert!(plan.contains("Call Kim") && !plan.contains("qmdump"), "{plan}");
}

#[test]
fn names_lose_their_accents_and_escapes() {
    let source = b".encoding = \"windows-1252\"\nmemsize = 1\ndisplayName = \"Caf\xe9 %2f S|FCd\"
ethernet0.present = 1\nethernet0.networkName = \"10.0.0.0%2f8\"";
    let plan = planned(source, &Choices::default());
    assert_eq!(plan["name"], "cafe-sud");
    check(&plan, &json!({"nics/0/network": "10-0-0-0-8"}));
}

#[test]
fn segments_of_vmware_and_networks_of_virtualbox_keep_their_names() {
    let vmx = format!("{VMX}ethernet3.connectionType = pvn\nethernet3.pvnID = \"52 11\"");
    let ovf = OVF.replace(
        "00505600000A'/>",
        "00505600000A'><DisabledModes><NATNetwork name='old'/></DisabledModes><InternalNetwork name='dmz'/></Adapter>",
    );
    for (source, network) in [(vmx, "pvn-52-11"), (ovf, "office-dmz")] {
        let plan = planned(source.as_bytes(), &Choices::default());
        check(&plan, &json!({"nics/0/network": network}));
    }
}

#[test]
fn separate_networks_are_joined_only_on_request() {
    let source = b"memory: 64\nscsi0: a\nnet0: virtio=BC:24:11:00:00:01,bridge=vmbr0,tag=10
net1: virtio=BC:24:11:00:00:02,bridge=vmbr0-10\nnet2: virtio=BC:24:11:00:00:03,bridge=vmbr0-10";
    let needs = |choices: &Choices| planned(source, choices)["needs"].as_array().unwrap().len();
    assert_eq!(needs(&Choices::default()), 2);
    assert_eq!(needs(&Choices { network: Some("lan".into()), ..Choices::default() }), 0);
    for (network, expected) in [("dmz", 0), ("vmbr0-10", 1)] {
        let map = vec![("vmbr0:10".to_owned(), network.to_owned())];
        assert_eq!(needs(&Choices { map, ..Choices::default() }), expected, "{network}");
    }
}
