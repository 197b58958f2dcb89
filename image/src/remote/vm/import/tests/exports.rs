//! Tests of the exports of oVirt, XCP-ng and Xen Orchestra, and of devices that a file lists in another order than their own.

use serde_json::{Value, json};
use trilith_types::vms::Firmware;

use super::plans::{check, line, planned};
use crate::remote::vm::import::choices::Choices;
use crate::remote::vm::import::plan::Plan;
use crate::remote::vm::import::{boot, read};

pub(super) const OVIRT: &str = "<Envelope>
<References><File id='l' href='logs'/><File id='r' href='root'/></References>
<DiskSection><Disk diskId='l' fileRef='l' parentRef='' disk-interface='VirtIO' volume-format='RAW' boot='false'/>
<Disk diskId='r' fileRef='r' disk-interface='VirtIO_SCSI' boot='true'/></DiskSection>
<VirtualSystem id='shop'><BiosType>3</BiosType><VmInit rootPassword='hunter2'/><VirtualHardwareSection>
<Item><InstanceId>2</InstanceId><ResourceType>4</ResourceType><VirtualQuantity>64</VirtualQuantity></Item>
<Item><InstanceId>l</InstanceId><ResourceType>17</ResourceType><HostResource>g/l</HostResource><BootOrder>0</BootOrder></Item>
<Item><InstanceId>r</InstanceId><ResourceType>17</ResourceType><HostResource>g/r</HostResource><BootOrder>2</BootOrder></Item>
<Item><InstanceId>a</InstanceId><ResourceType>10</ResourceType><Connection>back</Connection><Linked>false</Linked>
<Address>{type=pci, slot=0x00, bus=0x0a}</Address></Item>
<Item><InstanceId>b</InstanceId><ResourceType>10</ResourceType><Connection>front</Connection><BootOrder>1</BootOrder>
<MACAddress>56:6f:00:00:00:07</MACAddress><Address>{type=pci, slot=0x00, bus=0x02}</Address></Item>
<Item><InstanceId>t</InstanceId><ResourceType>0</ResourceType><Type>tpm</Type></Item>
</VirtualHardwareSection></VirtualSystem></Envelope>";

pub(super) const XEN: &str = "<Envelope>
<References><File id='l' href='logs.vhd'/><File id='r' href='root.vhd'/></References>
<DiskSection><Disk diskId='l' fileRef='l' isBootable='false'/><Disk diskId='r' fileRef='r' isBootable='true'/></DiskSection>
<VirtualSystem id='shop'><VirtualHardwareSection>
<Item><InstanceID>m</InstanceID><ResourceType>4</ResourceType><VirtualQuantity>64</VirtualQuantity></Item>
<Item><InstanceID>r</InstanceID><ResourceType>19</ResourceType><HostResource>ovf:/disk/r</HostResource><AddressOnParent>10</AddressOnParent></Item>
<Item><InstanceID>l</InstanceID><ResourceType>19</ResourceType><HostResource>ovf:/disk/l</HostResource><Connection>l,device=2</Connection></Item>
<Item><InstanceID>n</InstanceID><ResourceType>10</ResourceType><ElementName>Front</ElementName>
<Connection>11111111-2222-4333-8444-555555555555</Connection></Item>
<VirtualSystemOtherConfigurationData Name='HVM_boot_params'><Value>order=cn;firmware=uefi</Value></VirtualSystemOtherConfigurationData>
<VirtualSystemOtherConfigurationData Name='platform'><Value>nx=true;secureboot=true</Value></VirtualSystemOtherConfigurationData>
</VirtualHardwareSection></VirtualSystem></Envelope>";

/// Two disks on two controllers, without firmware and boot order.
pub(super) const PLAIN: &str = "<Envelope>
<References><File id='l' href='logs'/><File id='r' href='root'/></References>
<VirtualSystem id='shop'><VirtualHardwareSection>
<Item><InstanceID>1</InstanceID><ResourceType>4</ResourceType><VirtualQuantity>64</VirtualQuantity></Item>
<Item><InstanceID>2</InstanceID><ResourceType>6</ResourceType><Address>10</Address></Item>
<Item><InstanceID>3</InstanceID><ResourceType>6</ResourceType><Address>9</Address></Item>
<Item><InstanceID>4</InstanceID><ResourceType>17</ResourceType><HostResource>ovf:/file/l</HostResource><Parent>2</Parent><AddressOnParent>0</AddressOnParent></Item>
<Item><InstanceID>5</InstanceID><ResourceType>17</ResourceType><HostResource>ovf:/file/r</HostResource><Parent>3</Parent><AddressOnParent>1</AddressOnParent></Item>
<Item><InstanceID>6</InstanceID><ResourceType>10</ResourceType><Connection>lan</Connection><AutomaticAllocation>false</AutomaticAllocation></Item>
</VirtualHardwareSection></VirtualSystem></Envelope>";

pub(super) const DOMAIN: &str = "<domain type='kvm'><memory>1024</memory><os><boot dev='hd'/></os><devices>
<controller type='scsi' index='1' model='virtio-scsi'/><controller type='scsi' index='0' model='lsilogic'/>
<disk><source file='logs'/><target dev='sdb'/><serial>S2</serial><address controller='1' unit='0'/></disk>
<disk><source file='root'/><target dev='sda'/><address controller='0' unit='0'/></disk>
<interface><source network='ovs' portgroup='back'/><link state='down'/><address bus='0x0a'/></interface>
<interface><source network='ovs' portgroup='front'/><address bus='0x09'/></interface></devices></domain>";

fn plan(source: &str) -> Value {
    planned(source.as_bytes(), &Choices::default())
}

#[test]
fn an_export_of_ovirt_keeps_its_buses_addresses_and_boot_order() {
    let plan = plan(OVIRT);
    let expected = json!({
        "secure_boot": true, "tpm": true, "disks/0/bus": null, "disks/1/bus": "virtio", "hardware/netboot": "first",
        "nics/0/network": "front", "nics/0/mac": "56:6f:00:00:00:07", "nics/1/down": true,
    });
    check(&plan, &expected);
    assert_eq!(line(&plan, "boot order"), "kept b, r");
    assert!(!plan.to_string().contains("hunter2"));
}

#[test]
fn an_export_of_xcp_ng_keeps_its_firmware_and_its_boot_disk() {
    let plan = plan(XEN);
    check(&plan, &json!({"secure_boot": true, "hardware/boot_disk": 1, "nics/0/network": "front"}));
    let lines = ["firmware", "boot order", "platform.nx"].map(|it| line(&plan, it));
    assert_eq!(lines, ["kept uefi", "kept r, n", "dropped "]);
}

#[test]
fn networks_of_xcp_ng_with_the_same_name_stay_apart() {
    let networks = |id: &str| {
        let card = format!(
            "<Item><InstanceID>o</InstanceID><ResourceType>10</ResourceType><ElementName>Front</ElementName>\
             <Connection>{id}</Connection></Item></VirtualH"
        );
        let vm = read(XEN.replace("</VirtualH", &card).as_bytes()).unwrap().remove(0);
        vm.cards.into_iter().map(|it| it.network.unwrap()).collect::<Vec<_>>()
    };
    let first = "11111111-2222-4333-8444-555555555555";
    let second = "11111111-2222-4333-8444-666666666666";
    assert_eq!(networks(first), ["Front", "Front"]);
    assert_eq!(networks(second), [format!("Front:{first}"), format!("Front:{second}")]);
}

#[test]
fn windows_of_xcp_ng_is_recognised_by_its_template() {
    let os = |source: &str| plan(source)["spec"]["hardware"]["os"].clone();
    let device = XEN.replace("nx=true", "device_id=0002");
    let template = XEN.replace(
        "</VirtualH",
        "<VirtualSystemOtherConfigurationData Name='other_config'><Value>a=b;base_template_name=Windows 11</Value>\
         </VirtualSystemOtherConfigurationData></VirtualH",
    );
    let described = device.replace(
        "<VirtualH",
        "<OperatingSystemSection><Description>Debian GNU/Linux 12</Description></OperatingSystemSection><VirtualH",
    );
    assert_eq!(os(&device), "windows");
    assert_eq!(os(&template), "windows");
    assert_ne!(os(&described), "windows");
    assert_ne!(os(&XEN.replace("nx=true", "viridian=true")), "windows");
}

#[test]
fn devices_are_ordered_by_their_addresses() {
    let ovf = plan(PLAIN);
    check(&ovf, &json!({"hardware/boot_disk": null, "nics/0/down": true}));
    assert_eq!(line(&ovf, "boot order"), "unstated 5");
    let marked = PLAIN
        .replace("</VirtualH", "<ExtraConfig key='bios.hddOrder' value='scsi10:0'/></VirtualH");
    assert_eq!(line(&plan(&marked), "boot order"), "kept 4");
    let expected = json!({
        "disks/0/bus": "sata", "disks/1/bus": null, "disks/1/serial": "S2", "hardware/boot_disk": null,
        "nics/0/network": "ovs-front", "nics/1/network": "ovs-back", "nics/1/down": true,
    });
    check(&plan(DOMAIN), &expected);
}

#[test]
fn the_disks_decide_only_what_the_source_leaves_open() {
    let mut efi = vec![0; 512];
    efi[450] = 0xef;
    efi[510..].copy_from_slice(&[0x55, 0xaa]);
    let heads = [Some(vec![0; 512]), Some(efi)];
    for (firmware, expected) in [(None, Firmware::Uefi), (Some(Firmware::Bios), Firmware::Bios)] {
        let plans = Plan::all(
            &read(PLAIN.as_bytes()).unwrap(),
            &Choices { firmware, ..Choices::default() },
        );
        let plan = plans.unwrap().remove(0);
        let mut spec = plan.spec.clone();
        assert!(boot::correct(&plan, &[None, None], &mut spec).is_empty());
        assert!(boot::correct(&plan, &heads, &mut spec).concat().contains("--firmware uefi"));
        assert_eq!((spec.firmware, spec.hardware.boot_disk), (expected, Some(1)));
    }
}

#[test]
fn boot_code_on_a_later_disk_does_not_decide_an_open_firmware() {
    let heads = [450, 0].map(|at: usize| {
        let mut head = vec![0_u8; 512];
        head[at] = 0xef;
        head[510..].copy_from_slice(&[0x55, 0xaa]);
        Some(head)
    });
    let plan = Plan::all(&read(PLAIN.as_bytes()).unwrap(), &Choices::default()).unwrap().remove(0);
    let mut spec = plan.spec.clone();
    assert_eq!(boot::correct(&plan, &heads, &mut spec).len(), 1);
    assert_eq!((spec.firmware, spec.hardware.boot_disk), (Firmware::Uefi, None));
}

#[test]
fn a_domain_without_a_boot_order_boots_as_with_hd() {
    let plan = plan(
        "<domain><memory>1024</memory><devices><disk><source file='root'/><target dev='vda'/></disk>
<disk><source file='logs'/><target dev='sda'/></disk></devices></domain>",
    );
    check(&plan, &json!({"disks/1/bus": "virtio", "hardware/boot_disk": 1}));
    assert_eq!(line(&plan, "boot order"), "unstated vda");
}

#[test]
fn an_unplugged_disk_of_ovirt_causes_a_warning() {
    for (value, is_warned) in [("false", true), ("true", false)] {
        let source =
            OVIRT.replace("<BootOrder>0</BootOrder>", &format!("<IsPlugged>{value}</IsPlugged>"));
        assert_eq!(plan(&source)["warnings"].to_string().contains("--disk l=none"), is_warned);
    }
}
