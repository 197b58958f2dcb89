//! Tests of all readers, with the same VM in each format.

mod data; // disks in folders, archives and backups
mod exports; // oVirt, XCP-ng and Xen Orchestra; the order of devices
mod plans; // the VMs that descriptions become
mod properties; // unknown settings, and the order of elements

use md5::{Digest as _, Md5};
use serde_json::{Value, json};

use super::{read, text};

const VMX: &str = r#"displayName = "B|C3|BCro"
NumVCPUs = 4 # two sockets
memSize = "2048"
firmware = "efi"
uefi.secureBoot.enabled = "TRUE"
vtpm.present = "true"
guestOS = "windows11-64"
uuid.bios = "00 11 22 33 44 55 66 77-88 99 aa bb cc dd ee ff"
bios.bootOrder = "CDROM,hdd"
bios.hddOrder = "scsi0:10"
scsi0:10.present = "TRUE"
scsi0:10.fileName = "system"
scsi0:2.present = "TRUE"
scsi0:2.fileName = "data"
scsi0:3.present = "FALSE"
scsi0:3.fileName = "removed"
scsi0:4.present = "TRUE"
scsi0:4.deviceType = "cdrom-raw"
ethernet3.present = "TRUE"
ethernet3.virtualDev = "e1000e"
ethernet3.networkName = "office"
ethernet3.generatedAddress = "00:50:56:00:00:0A"
RemoteDisplay.vnc.password = "hunter2"
"#;

const PROXMOX: &str = "# notes
name: Büro
sockets: 2
cores: 2
memory: current=2048
bios: ovmf
efidisk0: local:vm-1-disk-0,pre-enrolled-keys=1
tpmstate0: local:vm-1-disk-1
ostype: win11
smbios1: uuid=00112233-4455-6677-8899-aabbccddeeff
boot: order=ide2;scsi10
scsi10: system,size=1.5G
scsi2: file=data,backup=0,size=512
ide0: local:vm-1-cloudinit,media=cdrom
ide2: none,media=cdrom
unused0: removed
net0: e1000e=00:50:56:00:00:0A,bridge=office,tag=7
cipassword: hunter2
[PENDING]
memory: 64
";

const LIBVIRT: &str = "<domain><name>Büro</name><vcpu current='4'>8</vcpu><memory unit='G'>2</memory>
<uuid>00112233445566778899aabbccddeeff</uuid><features><hyperv/></features>
<os><loader type='pflash' secure='yes'>code.fd</loader></os><devices>
<disk><source dev='data'/><target dev='sda'/></disk>
<disk><source file='system'/><target dev='sdb' bus='scsi'/><boot order='2'/></disk>
<disk device='cdrom'><boot order='1'/></disk><disk device='floppy'/><tpm/><graphics passwd='hunter2'/>
<interface><mac address='00:50:56:00:00:0a'/><source bridge='office'/><model type='e1000e'/>
<vlan><tag id='7'/></vlan></interface></devices></domain>";

const OVF: &str = "<Envelope xmlns='urn:a' xmlns:o='urn:a'>
<References><File o:id='f1' o:href='data'/><File o:id='f2' o:href='system'/></References>
<DiskSection><Disk diskId='d' fileRef='f2' capacity='3' capacityAllocationUnits='byte * 2^29'/></DiskSection>
<DeploymentOptionSection><Configuration id='s'/><Configuration id='m' default='true'/></DeploymentOptionSection>
<VirtualSystem id='Büro'><OperatingSystemSection id='103'/><VirtualHardwareSection>
<Item><InstanceID>1</InstanceID><ResourceType>3</ResourceType><VirtualQuantity>1</VirtualQuantity></Item>
<Item configuration='m l'><InstanceID>1</InstanceID><VirtualQuantity>4</VirtualQuantity></Item>
<Item configuration='s'><InstanceID>1</InstanceID><VirtualQuantity>2</VirtualQuantity></Item>
<Item><ResourceType>4</ResourceType><AllocationUnits>GigaBytes</AllocationUnits><VirtualQuantity>2</VirtualQuantity></Item>
<Item bound='max'><ResourceType>4</ResourceType><VirtualQuantity>9</VirtualQuantity></Item>
<Item><InstanceId>3</InstanceId><ResourceType>6</ResourceType></Item>
<Item><InstanceID>4</InstanceID><ResourceType>17</ResourceType><HostResource>ovf:/file/f1</HostResource><Parent>3</Parent></Item>
<StorageItem><InstanceID>5</InstanceID><ResourceType>17</ResourceType><HostResource>/disk/d</HostResource><Parent>3</Parent></StorageItem>
<Item><ResourceType>15</ResourceType></Item><Item><ResourceSubType>vmware.vtpm</ResourceSubType></Item>
<Item><ResourceType>10</ResourceType><ResourceSubType>E1000E</ResourceSubType><Connection>office</Connection></Item>
<Config key='firmware' value='efi'/><Config key='bootOptions.efiSecureBootEnabled' value='true'/>
<ExtraConfig key='guestinfo.userdata' value='hunter2'/></VirtualHardwareSection>
<BootOrderSection type='cdrom'/><BootOrderSection type='disk' instanceId='5'/>
<Machine uuid='{00112233-4455-6677-8899-aabbccddeeff}'><Hardware><Adapter enabled='true' MACAddress='00505600000A'/></Hardware></Machine>
</VirtualSystem></Envelope>";

fn described(bytes: &[u8]) -> Value {
    serde_json::from_str(&text::json(&read(bytes).unwrap()).unwrap()).unwrap()
}

fn refusal(bytes: &[u8]) -> String {
    format!("{:#}", read(bytes).unwrap_err())
}

/// An OVA whose descriptor is not the first file.
fn ova() -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, content) in [("._vm.ovf", "attributes"), ("vm.ovf", OVF)] {
        let mut header = tar::Header::new_ustar();
        header.set_size(u64::try_from(content.len()).unwrap());
        archive.append_data(&mut header, name, content.as_bytes()).unwrap();
    }
    archive.into_inner().unwrap()
}

/// The header of a backup with the disk `scsi10` of 4096 bytes.
fn vma() -> Vec<u8> {
    let mut bytes = b"VMA\0".to_vec();
    bytes.resize(12_289, 0);
    let mut numbers: Vec<(usize, usize)> =
        vec![(4, 1), (48, 12_288), (52, 1024), (56, 13_312), (4140, 4096)];
    for (at, blob) in [(2044, "qemu-server.conf\0"), (3068, PROXMOX), (4128, "drive-scsi10\0")] {
        numbers.push((at, bytes.len() - 12_288));
        bytes.extend(u16::try_from(blob.len()).unwrap().to_le_bytes());
        bytes.extend(blob.bytes());
    }
    bytes.resize(13_312, 0);
    for (at, number) in numbers {
        bytes[at..at + 4].copy_from_slice(&u32::try_from(number).unwrap().to_be_bytes());
    }
    seal(&mut bytes);
    bytes
}

/// Sets the checksum in the header of a backup.
fn seal(header: &mut [u8]) {
    header[32..48].fill(0);
    let checksum = Md5::digest(&*header);
    header[32..48].copy_from_slice(checksum.as_slice());
}

#[test]
fn every_format_gives_the_same_vm() {
    let expected = json!({
        "name": "Büro", "cpus": 4, "memory": 2_u64 << 30, "firmware": "uefi", "secure_boot": true,
        "tpm": true, "os": "windows", "uuid": "00112233-4455-6677-8899-aabbccddeeff",
        "disks/0/file": "data", "disks/0/bus": "scsi", "disks/1/file": "system", "disks/1/boot": 2,
        "cds/0/boot": 1, "cds/0/file": null, "cards/0/model": "e1000e",
        "cards/0/address": "00:50:56:00:00:0a", "cards/0/network": "office",
    });
    for source in [VMX, PROXMOX, LIBVIRT, OVF] {
        let vms = described(source.as_bytes());
        for (path, value) in expected.as_object().unwrap() {
            assert_eq!(vms.pointer(&format!("/0/{path}")), Some(value), "{path}: {source}");
        }
        let counts = ["disks", "cds", "cards"].map(|it| vms[0][it].as_array().unwrap().len());
        assert_eq!(counts, [2, 1, 1], "{source}");
        let other = vms[0]["other"].to_string();
        assert!(other.contains("(hidden)") && !other.contains("hunter2"), "{other}");
        let windows = format!("\u{feff}\r\n{}", source.replace('\n', "\r\n"));
        let wide: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(described(&wide), vms);
    }
}

#[test]
fn sizes_and_vlans_are_read_where_the_format_has_them() {
    for source in [PROXMOX, OVF] {
        assert_eq!(described(source.as_bytes())[0]["disks"][1]["size"], 3_u64 << 29);
    }
    for source in [PROXMOX, LIBVIRT] {
        assert_eq!(described(source.as_bytes())[0]["cards"][0]["vlan"], 7);
    }
}

#[test]
fn an_old_proxmox_configuration_gets_the_defaults() {
    let vm = read(b"bootdisk: virtio0\nide0: a\nvirtio0: b".as_slice()).unwrap().remove(0);
    assert_eq!((vm.cpus, vm.memory), (1, 512 << 20));
    assert_eq!((vm.disks[0].boot, vm.disks[1].boot), (None, Some(1)));
}

#[test]
fn an_ova_and_the_oldest_ovf_give_the_same_vm() {
    let old = OVF
        .replace("<VirtualSystem", "<Content type='o:VirtualSystem_Type'")
        .replace("</VirtualSystem", "</Content");
    assert_eq!(described(old.as_bytes()), described(OVF.as_bytes()));
    assert_eq!(described(&ova()), described(OVF.as_bytes()));
}

#[test]
fn rare_forms_are_read() {
    assert_eq!(read(format!("<node>{LIBVIRT}{LIBVIRT}</node>").as_bytes()).unwrap().len(), 2);
    assert_eq!(described(OVF.replace("E1000E", "3").as_bytes())[0]["cards"][0]["model"], "virtio");
    assert_eq!(described(b"name: a\nmemory: 64")[0]["memory"], 64_u64 << 20);
}

#[test]
fn a_backup_names_its_disks_and_is_checked() {
    let mut bytes = vma();
    let disks = read(bytes.as_slice()).unwrap().remove(0).disks;
    assert_eq!((disks[0].file.as_deref(), disks[0].size), (None, Some(512)));
    assert_eq!((disks[1].file.as_deref(), disks[1].size), (Some("drive-scsi10"), Some(4096)));
    assert!(refusal(&bytes[..13_000]).contains("cut short"));
    bytes[12_400] ^= 1;
    assert!(refusal(&bytes).contains("damaged"));
}

#[test]
fn other_files_are_refused_with_the_cause() {
    let deep = "<a>".repeat(20_000) + &"</a>".repeat(20_000);
    for (source, cause) in [
        ("", "empty"),
        ("<html/>", "no description"),
        ("cpu:\n  cores: 2", "no description"),
        ("KDMV\0\0\0\0", "image add"),
        ("<Envelope/>", "no VM"),
        ("<!DOCTYPE domain [<!ENTITY a 'b'>]><domain/>", "DTD"),
        (deep.as_str(), "nested"),
        ("cores: 1\nrootfs: local:1", "container"),
        ("cores: many", "no valid number"),
        ("encryption.data = \"a\"", "encrypted"),
        ("guestOS = \"other\"", "no memory"),
        ("memsize = 18446744073709551615", "too large"),
        ("memsize = 1\nnumvcpus = \"1", "line 2"),
    ] {
        let message = refusal(source.as_bytes());
        assert!(message.contains(cause), "{cause}: {message}");
    }
}

#[test]
fn control_characters_are_escaped() {
    let vms = read("memsize = 1\ndisplayName = \"|1B\u{9b}\u{202e}\"".as_bytes()).unwrap();
    for output in [text::all(&vms), text::json(&vms).unwrap()] {
        assert!(output.contains(r"\u001b\u009b\u202e"), "{output}");
    }
}

#[test]
fn mutated_sources_never_panic_or_control_the_terminal() {
    let pieces: Vec<&str> =
        " 0 18446744073709551615 ^ | \" ' = , : . < \n € \u{9b}".split(' ').collect();
    let mut random = fastrand::Rng::with_seed(1);
    let mut below = |limit: usize| random.usize(..limit);
    let sources: [Vec<u8>; 6] =
        [VMX.into(), PROXMOX.into(), LIBVIRT.into(), OVF.into(), ova(), vma()];
    for source in sources.iter().cycle().take(1200) {
        let mut bytes = source.clone();
        if bytes.starts_with(b"VMA") {
            let fields: [usize; 5] = [48, 2044, 3068, 4128, 12_289];
            bytes[fields[below(5)] + below(12)] = u8::try_from(below(256)).unwrap();
            seal(&mut bytes);
        } else {
            let at = below(bytes.len() - 4);
            bytes.splice(at..at + below(4), pieces[below(pieces.len())].bytes());
        }
        if below(10) == 0 {
            bytes.truncate(below(bytes.len()));
        }
        if let Ok(vms) = read(bytes.as_slice()) {
            let output = text::all(&vms) + &text::json(&vms).unwrap() + &plans::shown(&vms);
            assert!(!output.contains(|it: char| it.is_control() && it != '\n'), "{output:?}");
        }
    }
}
