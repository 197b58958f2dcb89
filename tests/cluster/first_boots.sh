# shellcheck shell=bash
# Writes the files for first_boots.rs into the current folder. $1 is target/guests.
guests=$1
ln -s "$guests/debian-13.qcow2" "$guests/lvm.key" .
cp "$guests"/lvm/{first,second}.qcow2 .
for key in old new; do ssh-keygen -q -t ed25519 -N '' -f $key; done
printf '#cloud-config\nruncmd: [echo ran >>/var/runs]\n' >count.yaml
# It lacks its version, and the quotes around the address.
printf 'ethernets:\n  front:\n    match: {macaddress: 52:54:00:00:00:01}\n    set-name: front\n    dhcp4: true\n' >network.yaml

# As oVirt exports it, with the disk that has GRUB last.
disk() {
    echo "<Item><InstanceId>$1</InstanceId><ResourceType>17</ResourceType><HostResource>ovf:/disk/$1</HostResource></Item>"
}
cat >lvm.ovf <<END
<Envelope>
  <References><File id="a" href="second.qcow2"/><File id="b" href="first.qcow2"/></References>
  <DiskSection>
    <Disk diskId="a" fileRef="a" disk-interface="VirtIO_SCSI" boot="false"/>
    <Disk diskId="b" fileRef="b" disk-interface="VirtIO_SCSI" boot="true"/>
  </DiskSection>
  <VirtualSystem id="lvm"><BiosType>1</BiosType><VirtualHardwareSection>
    <Item><ResourceType>4</ResourceType><VirtualQuantity>384</VirtualQuantity></Item>
    $(disk a; disk b)
    <Item><ResourceType>10</ResourceType><ResourceSubType>3</ResourceSubType><MACAddress>56:6f:00:00:00:04</MACAddress></Item>
  </VirtualHardwareSection></VirtualSystem>
</Envelope>
END

truncate --size=4M efi.raw
printf 'label: gpt\nstart=1MiB, size=2MiB, type=uefi\n' | sfdisk --quiet efi.raw
head -c 1M /dev/urandom | tee noise.raw | dd of=efi.raw bs=1M seek=2 iflag=fullblock conv=notrunc status=none
head -c 2M efi.raw >cut.raw
qemu-img convert -f raw -O vmdk efi.raw whole.vmdk
head -c -4096 whole.vmdk >cut.vmdk
cp whole.vmdk Küche.vmdk
printf '.encoding = "windows-1252"\ndisplayName = "efi"\nmemSize = 64\nsata0:0.present = 1\nsata0:0.fileName = "K\xfcche.vmdk"\n' >efi.vmx
