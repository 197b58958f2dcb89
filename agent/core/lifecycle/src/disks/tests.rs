//! Properties of disks, rules, and physical disks.

use std::collections::BTreeMap;

use trilith_config::cluster_file::DiskSelector;

use super::paths::Physical;
use super::*;
use crate::disks::rule::DiskRule as _;

/// Reads the properties of a disk from files below its folder in `/sys`, and from udev.
fn read(name: &str, files: &[(&str, &str)], properties: &[(&str, &str)]) -> Block {
    let find = |all: &[(&str, &str)], key: &str| {
        all.iter().find(|(name, _)| *name == key).map(|(_, text)| (*text).to_owned())
    };
    let (file, property) = (|key: &str| find(files, key), |key: &str| find(properties, key));
    Block::about(&Facts { name, folder: "", file: &file, property: &property })
}

/// A SATA disk, whose model the kernel shortens to 16 characters.
fn sata(model: &str, serial: &str) -> Block {
    let encoded = format!("{model:40}").replace(' ', "\\x20");
    let name = model.replace(' ', "_");
    let short = model.get(..16).unwrap_or(model).trim_end();
    let properties = [
        ("ID_MODEL", name.as_str()),
        ("ID_MODEL_ENC", encoded.as_str()),
        ("ID_SERIAL_SHORT", serial),
    ];
    read("sda", &[("device/model", short), ("size", "15628053168")], &properties)
}

/// A SAS disk, as udev describes it.
fn sas() -> Block {
    let properties = [
        ("ID_SERIAL_SHORT", "5000c500a1b2c3d7"),
        ("ID_SCSI_SERIAL", "ZC1A2B3C0000C9301234"),
        ("ID_WWN_WITH_EXTENSION", "0x5000c500a1b2c3d7"),
        ("ID_MODEL_ENC", "ST4000NM0025\\x20\\x20\\x20\\x20"),
    ];
    read("sdb", &[("device/model", "ST4000NM0025")], &properties)
}

fn rule(text: &str) -> DiskSelector {
    DiskSelector::parse(text).unwrap()
}

#[test]
fn the_sysfs_path_gives_the_bus_of_a_disk() {
    let pci = "/sys/devices/pci0000:00/0000:00";
    let at = |rest: &str| format!("{pci}:{rest}");
    assert_eq!(transport("nvme0n1", &at("03.0/nvme/nvme0/nvme0n1")), Some(Transport::Nvme));
    let disk = "host2/target2:0:0/2:0:0:0/block/sda";
    let sda = |rest: String| transport("sda", &at(&rest));
    assert_eq!(sda(format!("1f.2/ata1/{disk}")), Some(Transport::Sata));
    assert_eq!(sda(format!("4.0/usb1/1-1/1-1:1.0/{disk}")), Some(Transport::Usb));
    assert_eq!(sda(format!("4.0/virtio3/{disk}")), Some(Transport::Virtio));
    assert_eq!(transport("vda", &at("4.0/virtio3/block/vda")), Some(Transport::Virtio));
    let sas = format!("1.0/host0/port-0:0/end_device-0:0/{disk}");
    assert_eq!(sda(sas), Some(Transport::Sas));
    assert_eq!(sda(format!("5.0/{disk}")), Some(Transport::Scsi));
    assert_eq!(transport("loop0", "/sys/devices/virtual/block/loop0"), None);
}

#[test]
fn sizes_are_shown_with_three_digits() {
    let sizes = [
        (0, "0 B"),
        (4_000, "4 kB"),
        (274_877_906_944, "274 GB"),
        (480_103_981_056, "480 GB"),
        (1_920_383_410_176, "1.92 TB"),
        (4_000_787_030_016, "4 TB"),
        (15_360_950_534_144, "15.3 TB"),
        (u64::MAX, "18.4 EB"),
    ];
    for (bytes, text) in sizes {
        assert_eq!(size(bytes), text);
    }
}

#[test]
fn a_size_fits_as_it_is_on_the_label() {
    let fits = |text: &str, size: u64| rule(text).fits(&Block { size, ..Block::default() });
    // As sold, and as the disk report shows them.
    for (size, bytes) in [
        ("480GB", 480_103_981_056),
        ("274GB", 274_877_906_944),
        ("275GB", 274_877_906_944),
        ("1920GB", 1_920_383_410_176),
        ("1900GB", 1_920_383_410_176),
        ("7600GB", 7_681_501_126_656),
        ("8TB", 8_001_563_222_016),
    ] {
        let exactly = format!("{{min_size: {size}, max_size: {size}}}");
        assert!(fits(&exactly, bytes), "{exactly}");
    }
    // The nearest sizes that are sold.
    for (smaller, larger) in [
        (480_103_981_056, 500_107_862_016),
        (500_107_862_016, 512_110_190_592),
        (1_000_204_886_016, 1_024_209_543_168),
    ] {
        let (min, max) = (format!("min_size: {larger}B"), format!("max_size: {smaller}B"));
        assert!(!fits(&min, smaller) && !fits(&max, larger), "{min}, {max}");
    }
    assert!(fits("max_size: 16000000TB", u64::MAX / 2));
}

#[test]
fn the_whole_model_comes_from_udev() {
    let disk = sata("Samsung SSD 870 QVO 8TB", "S5");
    assert_eq!(disk.model.as_deref(), Some("Samsung SSD 870 QVO 8TB"));
    assert_eq!(disk.short_model.as_deref(), Some("Samsung SSD 870"));
    for model in ["Samsung SSD 870 QVO 8TB", "samsung_ssd_870_qvo_8tb", "Samsung SSD 870"] {
        assert!(rule(&format!("model: {model}")).fits(&disk), "{model}");
    }
    for model in ["Samsung SSD 870 EVO 8TB", "Samsung SSD", "QVO"] {
        assert!(!rule(&format!("model: {model}")).fits(&disk), "{model}");
    }
    // Without the encoded name, and of disks that udev does not describe.
    let plain = read("sda", &[("device/model", "WDC WD80EFZX-68U")], &[("ID_MODEL", "WDC_WD80")]);
    assert_eq!(plain.model.as_deref(), Some("WDC WD80"));
    let nvme = read("nvme0n1", &[("device/model", "Micron_7450")], &[("ID_MODEL", "Micron_7450")]);
    assert_eq!((nvme.model.as_deref(), nvme.short_model), (Some("Micron_7450"), None));
}

#[test]
fn a_short_model_of_several_models_is_ambiguous() {
    let (qvo, evo) = (sata("Samsung SSD 870 QVO 8TB", "S1"), sata("Samsung SSD 870 EVO 1TB", "S2"));
    let short = rule("model: Samsung SSD 870");
    let expected = "several models begin with Samsung SSD 870: Samsung SSD 870 EVO 1TB, \
                    Samsung SSD 870 QVO 8TB; write the whole model";
    assert_eq!(short.ambiguity([&qvo, &evo]).as_deref(), Some(expected));
    assert_eq!(short.ambiguity([&qvo, &qvo]), None);
    assert_eq!(rule("kind: ssd").ambiguity([&qvo, &evo]), None);
}

#[test]
fn a_serial_number_fits_as_labels_and_tools_show_it() {
    let disk = sas();
    assert_eq!(disk.label_serial(), Some("ZC1A2B3C0000C9301234"));
    let numbers = [
        "ZC1A2B3C",
        "zc1a2b3c0000c9301234",
        "5000c500a1b2c3d7",
        "0x5000c500a1b2c3d7",
        "wwn-0x5000c500a1b2c3d7",
        "naa.5000C500A1B2C3D7",
        "5000C500 A1B2C3D7",
        "50:00:c5:00:a1:b2:c3:d7",
    ];
    for number in numbers {
        assert!(rule(&format!("serial: '{number}'")).fits(&disk), "{number}");
        assert!(disk.is_among(&[number.to_owned()]), "{number}");
    }
    for number in ["ZC1A2B3", "0000C9301234", "5000c500a1b2c3d4", "", "0x", "-"] {
        assert!(!disk.is_among(&[number.to_owned()]), "{number}");
    }
    let western = sata("WDC WD80EFZX-68UW8N0", "WD-VK0A1B2C");
    assert!(western.is_among(&["VK0A1B2C".to_owned()]));
    assert!(western.is_among(&["WD-VK0A1B2C".to_owned()]));
    assert!(!Block { serial: Some(String::new()), ..western }.is_among(&[String::new()]));
}

#[test]
fn a_rule_lists_the_properties_that_do_not_match() {
    let rule =
        rule("{id: ata-A, serial: SA, wwn: '0xABC1', kind: ssd, transport: sata, max_size: 10GB}");
    let disk = Block {
        ids: ["ata-A".to_owned()].into(),
        serial: Some("SA".into()),
        wwn: Some("0xabc1".into()),
        kind: Some(DiskKind::Ssd),
        transport: Some(Transport::Sata),
        size: 10_000_000_000,
        ..Block::default()
    };
    assert!(rule.fits(&disk) && rule.names(&disk));
    let other = Block {
        serial: None,
        wwn: Some("0x5".into()),
        kind: Some(DiskKind::Hdd),
        size: 11_000_000_000,
        ..disk.clone()
    };
    assert_eq!(
        rule.mismatch(&other).unwrap(),
        "its serial number is unknown, not SA; its WWN is 0x5, not 0xABC1; \
         its kind is hdd, not ssd; it is larger than 10GB"
    );
    assert!(!DiskSelector::default().fits(&disk));
    let vague = DiskSelector { kind: Some(DiskKind::Ssd), ..DiskSelector::default() };
    assert!(vague.fits(&disk) && !vague.names(&disk));
}

#[test]
fn a_rule_is_read_as_in_the_cluster_file() {
    assert_eq!(rule("{kind: ssd, min_size: 400GB}"), rule(" kind: ssd, min_size: 400GB "));
    // Numbers stay as they are written.
    let numbers = rule("{serial: 0012345678, wwn: 0x5000c500a1b2c3d4}");
    assert_eq!(numbers.serial.as_deref(), Some("0012345678"));
    assert!(numbers.wwn.is_some_and(|wwn| wwn.as_str().ends_with("5000c500a1b2c3d4")));
    for device in ["serial: /dev/sda", "serial: sdb", "id: nvme0n1", "path: vda", "id: /dev/sda"] {
        assert!(DiskSelector::parse(device).is_err(), "{device}");
    }
    for wrong in ["", "{}", "{kind: sdd}", "{size: 400GB}", "{min_size: 400}", "{kind: ssd"] {
        assert!(DiskSelector::parse(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn wipe_matches_the_ids_of_a_disk() {
    let disk = Block { ids: ["ata-A".to_owned()].into(), ..Block::default() };
    assert!(disk.is_among(&["ata-A".to_owned()]) && !disk.is_among(&["SA".to_owned()]));
    assert!(disk.is_among(&["/dev/disk/by-id/ata-A".to_owned()]));
}

#[test]
fn disks_with_the_same_wwn_and_serial_number_are_one() {
    let path = |id: &str| Block { ids: [id.to_owned()].into(), ..sas() };
    let usb = Block { transport: Some(Transport::Usb), ..sas() };
    let nameless = Block { wwn: None, ..sas() };
    let disks: BTreeMap<&str, Block> = [
        ("sda", path("scsi-A")),
        ("sdb", nameless.clone()),
        ("sdc", nameless),
        ("sdm", path("wwn-A")),
        ("sdx", usb.clone()),
        ("sdy", usb),
    ]
    .into();
    let found = Physical::all(disks.iter().map(|(name, disk)| (*name, disk)));
    let names: Vec<&str> = found.iter().map(|disk| disk.name).collect();
    assert_eq!(names, ["sda", "sdb", "sdc", "sdx", "sdy"]);
    assert_eq!(found[0].several(), Some(("two paths".into(), "sda, sdm".into())));
    assert_eq!(found[0].block().ids.len(), 2);
    assert_eq!(found[1].several(), None);
}
