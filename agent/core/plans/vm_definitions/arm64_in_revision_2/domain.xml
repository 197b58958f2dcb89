<domain type='kvm' xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>
  <name>one</name>
  <uuid>2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa</uuid>
  <metadata><trilith:vm xmlns:trilith='https://trilith.dev/vm' start='1'/></metadata>
  <memory unit='KiB'>1048576</memory>
  <vcpu current='2'>2</vcpu>
  <iothreads>1</iothreads>
  <maxMemory slots='16' unit='KiB'>4194304</maxMemory>
  <cpu mode='host-passthrough'><topology sockets='1' cores='2' threads='1'/><numa><cell id='0' cpus='0-1' memory='1048576' unit='KiB'/></numa></cpu>
  <os>
    <type arch='aarch64' machine='virt'>hvm</type>
    <loader readonly='yes' type='pflash'>/usr/share/AAVMF/AAVMF_CODE.fd</loader>
    <nvram type='network'><source protocol='rbd' name='machines/vm-2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa-uefi'><auth username='libvirt'><secret type='ceph' uuid='2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001'/></auth></source></nvram>
  </os>
  <features><acpi/></features>
  <clock offset='utc'/>
  <on_poweroff>destroy</on_poweroff>
  <on_reboot>restart</on_reboot>
  <on_crash>destroy</on_crash>
  <devices>
    <emulator>/usr/bin/qemu-system-aarch64</emulator>
    <controller type='pci' model='pcie-root'/>
    <controller type='pci' model='pcie-root-port'/>
    <controller type='pci' model='pcie-root-port'/>
    <controller type='pci' model='pcie-root-port'/>
    <controller type='pci' model='pcie-root-port'/>
    <controller type='pci' model='pcie-root-port'/>
    <controller type='pci' model='pcie-root-port'/>
    <controller type='pci' model='pcie-root-port'/>
    <controller type='pci' model='pcie-root-port'/>
    <controller type='pci' model='pcie-root-port'/>
    <controller type='pci' model='pcie-root-port'/>
    <controller type='pci' model='pcie-root-port'/>
    <controller type='pci' model='pcie-root-port'/>
    <disk type='network' device='disk'>
      <driver name='qemu' type='raw' cache='none' discard='unmap' error_policy='stop' rerror_policy='stop' iothread='1'/>
      <source protocol='rbd' name='machines/vm-2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa-disk0'><auth username='libvirt'><secret type='ceph' uuid='2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001'/></auth></source>
      <target dev='vda' bus='virtio'/>
      <serial>disk1</serial>
      <address type='pci' bus='0' slot='13'/>
      <boot order='1'/>
    </disk>
    <disk type='network' device='disk'>
      <driver name='qemu' type='raw' cache='none' discard='unmap' error_policy='stop' rerror_policy='stop'/>
      <source protocol='rbd' name='machines/vm-2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa-seed'><auth username='libvirt'><secret type='ceph' uuid='2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001'/></auth></source>
      <target dev='sdb' bus='scsi'/>
      <address type='drive' controller='0' target='17'/>
      <readonly/>
    </disk>
    <disk type='file' device='cdrom'>
      <driver name='qemu' type='raw'/>
      <target dev='sdzz' bus='scsi'/>
      <address type='drive' controller='0' bus='0' target='255' unit='0'/>
      <readonly/>
      <boot order='2'/>
    </disk>
    <disk type='network' device='cdrom'>
      <driver name='qemu' type='raw'/><source protocol='rbd' name='machines/image-drivers'><auth username='libvirt'><secret type='ceph' uuid='2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001'/></auth></source>
      <target dev='sdzy' bus='scsi'/>
      <address type='drive' controller='0' bus='0' target='254' unit='0'/>
      <readonly/>
    </disk>
    <interface type='bridge'>
      <mac address='52:1c:8a:5f:e6:48'/>
      <source bridge='br0'/>
      <model type='virtio'/>
      <driver queues='2'/>
    </interface>
    <controller type='usb' model='none'/>
    <controller type='scsi' model='virtio-scsi'><driver iothread='1'/><address type='pci' bus='0' slot='30'/></controller>
    <serial type='unix'>
      <source mode='bind' path='/run/trilith-vms/2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa.sock'><seclabel model='dac' relabel='no'/></source>
      <log file='/var/log/libvirt/qemu/one.console.log' append='on'/>
      <target port='0'/>
    </serial>
    <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>
    <graphics type='vnc'><listen type='socket'/></graphics>
    <video><model type='virtio'/></video><input type='keyboard' bus='virtio'/><input type='tablet' bus='virtio'/>
    <rng model='virtio'><backend model='random'>/dev/urandom</backend></rng>
    <memballoon model='virtio' freePageReporting='on'/>
    <panic model='pvpanic'/>
  </devices>
  <qemu:commandline><qemu:arg value='-vnc'/><qemu:arg value='unix:/run/trilith-vms/2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa.vnc,id=api'/><qemu:env name='LD_PRELOAD' value='libtcmalloc_minimal.so.4'/></qemu:commandline>
</domain>
