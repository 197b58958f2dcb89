# shellcheck shell=bash
# Writes the VMs of other hypervisors into the current folder, which has vma.py. $1 is target/guests.
guests=$1

# A disk with a hole, which ends within a block.
{ head -c 3M /dev/urandom; head -c 5000K /dev/zero; head -c 1025K /dev/urandom; } >data
head -c 160M /dev/urandom >large
qemu-img convert -O raw "$guests/foreign.qcow2" system

qemu-img convert -f raw -O vmdk -o subformat=streamOptimized system system.vmdk
cat >debian.ovf <<END
<?xml version="1.0" encoding="UTF-8"?>
<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1"
    xmlns:r="http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_ResourceAllocationSettingData"
    xmlns:vmw="http://www.vmware.com/schema/ovf">
  <References><File ovf:id="file1" ovf:href="system.vmdk" ovf:size="$(stat --format=%s system.vmdk)"/></References>
  <DiskSection>
    <Disk ovf:diskId="disk1" ovf:fileRef="file1" ovf:capacity="$(stat --format=%s system)"
        ovf:format="http://www.vmware.com/interfaces/specifications/vmdk.html#streamOptimized"/>
  </DiskSection>
  <VirtualSystem ovf:id="ova">
    <OperatingSystemSection ovf:id="96" vmw:osType="debian12_64Guest"/>
    <VirtualHardwareSection>
      <Item><r:InstanceID>1</r:InstanceID><r:ResourceType>3</r:ResourceType><r:VirtualQuantity>1</r:VirtualQuantity></Item>
      <Item><r:InstanceID>2</r:InstanceID><r:ResourceType>4</r:ResourceType><r:VirtualQuantity>512</r:VirtualQuantity>
        <r:AllocationUnits>byte * 2^20</r:AllocationUnits></Item>
      <Item><r:InstanceID>3</r:InstanceID><r:ResourceType>6</r:ResourceType><r:ResourceSubType>VirtualSCSI</r:ResourceSubType></Item>
      <Item><r:InstanceID>4</r:InstanceID><r:ResourceType>17</r:ResourceType><r:Parent>3</r:Parent>
        <r:HostResource>ovf:/disk/disk1</r:HostResource></Item>
      <Item><r:InstanceID>5</r:InstanceID><r:ResourceType>10</r:ResourceType><r:ResourceSubType>VmxNet3</r:ResourceSubType>
        <r:Address>00:50:56:01:02:03</r:Address><r:Connection>VM Network</r:Connection></Item>
      <vmw:Config ovf:required="false" vmw:key="firmware" vmw:value="efi"/>
    </VirtualHardwareSection>
  </VirtualSystem>
</Envelope>
END
sha256sum --tag debian.ovf system.vmdk | sed 's/ //; s/ //' >debian.mf
tar --create --format=ustar --remove-files --file=debian.ova debian.ovf debian.mf system.vmdk

# As after Debian's installer, this guest has no BOOTX64.EFI, and needs a boot entry.
mmove -i system@@1M ::EFI/BOOT/BOOTX64.EFI ::EFI/debian/shimx64.efi
mmove -i system@@1M ::EFI/BOOT/grubx64.efi ::EFI/debian/grubx64.efi
mrd -i system@@1M ::EFI/BOOT
cat >debian.conf <<END
name: vma
bios: ovmf
boot: order=sata1
memory: 512
ostype: l26
net0: e1000e=BC:24:11:04:05:06,bridge=vmbr0
sata0: local-lvm:vm-100-disk-0
sata1: local-lvm:vm-100-disk-1
END
printf 'name: small\nmemory: 64\nsata0: local-lvm:vm-101-disk-0\n' >small.conf
"$guests/dissect/bin/python" vma.py debian.vma debian.conf sata0=data sata1=system
"$guests/dissect/bin/python" vma.py small.vma small.conf sata0=data
head -c "$(stat --format=%s data)" large >earlier
"$guests/dissect/bin/python" vma.py earlier.vma small.conf sata0=earlier
zstd -1 --quiet --rm debian.vma
rm system

# esxi NAME DISK [PARENT]: a VM in the datastore of esxi.go.
esxi() {
    mkdir -p "store/$1"
    ln "$2" "store/$1/disk-flat.vmdk"
    printf '%s\n' '# Disk DescriptorFile' version=1 CID=0000000a "parentCID=${3:-ffffffff}" 'createType="vmfs"' \
        "${3:+parentFileNameHint=\"base.vmdk\"}" "RW $(($(stat --format=%s "$2") / 512)) VMFS \"disk-flat.vmdk\"" \
        >"store/$1/disk.vmdk"
    printf '%s = "%s"\n' displayName "$1" memSize 64 scsi0:0.present TRUE scsi0:0.fileName disk.vmdk >"store/$1/vm.vmx"
}
for name in 'R&D 1' running woken written; do esxi "$name" data; done
esxi snapshot data 00000009
esxi stalled large
head -c 1M large >second
esxi elsewhere second
printf '%s = "%s"\n' scsi0:1.present TRUE scsi0:1.fileName /vmfs/volumes/5f-01/elsewhere/disk.vmdk >>'store/R&D 1/vm.vmx'
echo 'hunter2 <&>' >password
echo hunter2 >wrong
openssl req -x509 -newkey rsa:2048 -noenc -subj /CN=localhost.localdomain -keyout key.pem -out certificate.pem 2>&1

cksum debian.ova debian.vma.zst data large >sums
