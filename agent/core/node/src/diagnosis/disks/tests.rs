use trilith_config::cluster_file::DiskKind;

use super::*;

const NVME: &str = r#"{"device":{"name":"/dev/nvme0n1","type":"nvme"},"smart_status":{"passed":true},
  "temperature":{"current":38},"power_on_time":{"hours":9120},
  "nvme_smart_health_information_log":{"percentage_used":4,"media_errors":0}}"#;
const ATA: &str = r#"{"device":{"name":"/dev/sda","type":"sat"},"smart_status":{"passed":false},
  "temperature":{"current":51},"power_on_time":{"hours":41000},"ata_smart_attributes":{"table":[
  {"id":5,"raw":{"value":12}},{"id":9,"raw":{"value":41000}},{"id":197,"raw":{"value":3}}]}}"#;
/// Output of smartctl 7.4 for a disk of a VM.
const VIRTIO: &str = r#"{"smartctl":{"exit_status":1,"messages":[{"string":
  "/dev/vda: Unable to detect device type","severity":"error"}]},"local_time":{"time_t":1795264175}}"#;

fn named(json: &str) -> Disk {
    let (name, health) = health(json).unwrap();
    Disk { name, health, ..Disk::default() }
}

#[test]
fn disk_health_is_parsed_from_smartctl_json() {
    let nvme = named(NVME).health.unwrap();
    assert_eq!((nvme.passed, nvme.used, nvme.defects), (Some(true), Some(4), 0));
    let ata = named(ATA).health.unwrap();
    assert_eq!((ata.passed, ata.celsius, ata.defects), (Some(false), Some(51), 15));
    assert_eq!(health(VIRTIO), None);
    assert_eq!(health("smartctl: no"), None);
}

#[test]
fn wear_of_sata_and_sas_disks_is_parsed() {
    let used =
        |rest: &str| named(&format!(r#"{{"device":{{"name":"/dev/sda"}},{rest}}}"#)).health?.used;
    assert_eq!(used(r#""scsi_percentage_used_endurance_indicator":12"#), Some(12));
    let attribute = |is_known: bool, id: u8, name: &str| {
        format!(
            r#""in_smartctl_database":{is_known},
            "ata_smart_attributes":{{"table":[{{"id":{id},"name":"{name}","value":7}}]}}"#
        )
    };
    let samsung = attribute(true, 177, "Wear_Leveling_Count");
    assert_eq!(used(&samsung), Some(93));
    assert_eq!(used(&attribute(false, 177, "Wear_Leveling_Count")), None);
    assert_eq!(used(&attribute(true, 230, "Media_Wearout_Indicator")), None);
    let statistics = r#""ata_device_statistics":{"pages":[{"number":7,"table":[
        {"offset":8,"name":"Percentage Used Endurance Indicator","value":91}]}]}"#;
    assert_eq!(used(&format!("{samsung},{statistics}")), Some(91));
}

#[test]
fn a_disk_in_standby_is_not_silent() {
    let json = r#"{"smartctl":{"argv":["smartctl","/dev/sdb"],
        "messages":[{"string":"Device is in STANDBY (OS) mode, exit(0)"}]}}"#;
    let disk = named(json);
    assert_eq!(disk.name, "sdb");
    assert_eq!(summary(&disk.health.unwrap()), "in standby");
}

#[test]
fn only_physical_disks_should_give_smart_data() {
    for (transport, model, expected) in [
        (Some(Transport::Nvme), "SAMSUNG MZQL2960HCJR-00A07", true),
        (Some(Transport::Sas), "ST4000NM0025", true),
        (Some(Transport::Sas), "LOGICAL VOLUME", false),
        (Some(Transport::Sata), "VBOX HARDDISK", false),
        (Some(Transport::Nvme), "VMware Virtual NVMe Disk", false),
        (Some(Transport::Scsi), "PERC H730P Mini", false),
        (Some(Transport::Usb), "Ultra Fit", false),
        (Some(Transport::Virtio), "", false),
        (None, "", false),
    ] {
        let block = Block { model: Some(model.into()), transport, ..Block::default() };
        assert_eq!(has_smart(&block), expected, "{model}");
    }
}

/// A SAS disk with two paths. Its names below `/dev/disk/by-id` lead to one of them.
fn two_paths() -> [Disk; 2] {
    let mut disk = named(ATA);
    disk.block = Block {
        serial: Some("5000c500a1b2c3d7".into()),
        unit_serial: Some("ZC1A2B3C".into()),
        wwn: Some("0x5000c500a1b2c3d7".into()),
        model: Some("ST4000NM0025".into()),
        kind: Some(DiskKind::Hdd),
        transport: Some(Transport::Sas),
        size: 4_000_787_030_016,
        ..Block::default()
    };
    disk.osd = Some("osd 3".into());
    let mut other = Disk { name: "sdm".into(), osd: None, ..disk.clone() };
    other.block.ids = ["wwn-0x5000c500a1b2c3d7".to_owned()].into();
    [disk, other]
}

fn nvme() -> Disk {
    let label = |name: &str, label: &str, signature: Option<&str>| Partition {
        name: name.into(),
        size: 2 << 30,
        label: Some(label.into()),
        signature: signature.map(Into::into),
    };
    let mut disk = named(NVME);
    disk.block.kind = Some(DiskKind::Nvme);
    disk.block.size = 960_197_124_096;
    disk.block.model = Some("Samsung".into());
    disk.block.serial = Some("S64".into());
    disk.block.ids = ["nvme-Samsung_S64".to_owned(), "nvme-eui.0025".to_owned()].into();
    disk.signature = Some("gpt".into());
    disk.partitions =
        vec![label("nvme0n1p1", "esp", Some("vfat")), label("nvme0n1p2", "_empty", None)];
    disk
}

#[test]
fn the_disk_report_shows_names_content_and_health() {
    let [sda, sdm] = two_paths();
    let silent = Disk { name: "vda".into(), ..Disk::default() };
    let expected = "\
nvme0n1      nvme  960 GB   gpt    Samsung, serial S64                    healthy, 38 °C, 9120 h, 4 % used
  by-id nvme-Samsung_S64, nvme-eui.0025
  nvme0n1p1        2.14 GB  vfat   label esp
  nvme0n1p2        2.14 GB  blank  label _empty
sda          hdd   4 TB     osd 3  ST4000NM0025, serial ZC1A2B3C, by sas  FAILING, 15 defects, 51 °C, 41000 h
  WWN 0x5000c500a1b2c3d7; by-id wwn-0x5000c500a1b2c3d7; two paths: sda, sdm
vda          -     0 B      blank                                         no SMART";
    assert_eq!(lines(&[nvme(), sda, sdm, silent]).join("\n"), expected);
    assert_eq!(lines(&[]), ["no disks"]);
}

#[test]
fn a_rule_is_tried_on_the_disks_of_a_node() {
    let [sda, sdm] = two_paths();
    let disks = [nvme(), sda, sdm];
    let tried = |rule: &str| try_rule(&DiskSelector::parse(rule).unwrap(), &disks);
    let json = serde_json::to_value(tried("min_size: 3TB")).unwrap();
    assert_eq!(json["matches"], serde_json::json!(["sda"]));
    assert_eq!(json["disks"][0]["mismatch"], "it is smaller than 3TB");
    assert_eq!(json["disks"][1]["mismatch"], Value::Null);
    let tried = |rule: &str| tried(rule).lines().join("\n");
    let expected = "\
1 disk matches the rule: sda
  nvme0n1: 960 GB, Samsung, serial S64, gpt: its kind is nvme, not hdd; it is smaller than 4TB
  sda: 4 TB, ST4000NM0025, serial ZC1A2B3C, two paths (sda, sdm), osd 3: it fits";
    assert_eq!(tried("{kind: hdd, min_size: 4TB}"), expected);
    assert!(tried("id: wwn-0x5000c500a1b2c3d7").starts_with("1 disk matches the rule: sda\n"));
    assert!(tried("min_size: 900GB").starts_with("2 disks match the rule: nvme0n1, sda\n"));
    assert!(tried("kind: ssd").starts_with("no disk matches the rule\n"));
}

#[test]
fn disks_of_an_older_release_are_read() {
    // The answer to `/v1/disks` without the properties that were added since.
    let json = r#"[{"name":"sda","ids":["ata-A"],"paths":[],"serial":"SA","wwn":null,"model":"BIG",
        "kind":"hdd","transport":"sata","size":4000787030016,"signature":null,"partitions":[],
        "osd":null,"health":null}]"#;
    let disks: Vec<Disk> = serde_json::from_str(json).unwrap();
    let rule = DiskSelector::parse("{serial: SA, model: BIG}").unwrap();
    assert_eq!(try_rule(&rule, &disks).lines()[0], "1 disk matches the rule: sda");
}
