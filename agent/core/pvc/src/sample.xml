<domain type='kvm'>
  <name>Shop_1.example.net</name>
  <uuid>7a1f0c52-93d4-4e0b-8a55-0b6c1d2e3f40</uuid>
  <description>Fish &amp; &lt;chips&gt;</description>
  <memory>32768</memory>
  <vcpu>1</vcpu>
  <cputune><shares>512</shares></cputune>
  <os><type arch='x86_64' machine='pc-i440fx-2.7'>hvm</type></os>
  <devices>
    <disk type='network'><source protocol='rbd' name='slow/shop.data'/><target dev='sdb' bus='scsi'/></disk>
    <disk type='network'><source protocol='rbd' name='vms/shop_sda'/><target dev='sda' bus='scsi'/></disk>
    <disk type='file'><source file='/dev/shm/vhostmd0'/><target dev='sdz' bus='usb'/></disk>
    <interface type='bridge'><source bridge='vmbr100'/><mac address='52:54:00:12:34:56'/><model type='virtio'/></interface>
    <serial type='pty'><log file='/var/log/shop.log'/></serial>
  </devices>
</domain>
