<domain type='qemu' xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>
  <name>one</name>
  <uuid>2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa</uuid>
  <metadata><trilith:vm xmlns:trilith='https://trilith.dev/vm' start='1'/></metadata>
  <memory unit='KiB'>16384</memory>
  <vcpu current='1'>4</vcpu>
  <cpu mode='custom'><model fallback='forbid'>Nehalem</model><topology sockets='1' cores='4' threads='1'/></cpu>
  <sysinfo type='smbios'><system>
    <entry name='manufacturer'>A &amp; B, Inc.</entry>
    <entry name='serial'>tag7</entry>
  </system></sysinfo>
  <os>
    <type arch='x86_64' machine='q35'>hvm</type>
    <smbios mode='sysinfo'/>
  </os>
  <features><acpi/><apic/></features>
  <clock offset='utc'/>
  <on_poweroff>destroy</on_poweroff>
  <on_reboot>restart</on_reboot>
  <on_crash>destroy</on_crash>
  <pm><suspend-to-mem enabled='no'/><suspend-to-disk enabled='no'/></pm>
  <devices>
    <emulator>/usr/bin/qemu-system-x86_64</emulator>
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
    <controller type='pci' model='pcie-to-pci-bridge'/>
    <controller type='sata' index='1'><address type='pci' bus='0' slot='10'/></controller>
    <controller type='sata' index='2'><address type='pci' bus='0' slot='11'/></controller>
    <controller type='sata' index='3'><address type='pci' bus='0' slot='12'/></controller>
    <disk type='network' device='disk'>
      <driver name='qemu' type='raw' cache='none' discard='unmap' error_policy='stop' rerror_policy='stop'/>
      <source protocol='rbd' name='machines/vm-2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa-disk1'><auth username='libvirt'><secret type='ceph' uuid='2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001'/></auth></source>
      <target dev='vda' bus='virtio'/>
      <serial>disk2</serial>
      <address type='pci' bus='0' slot='14'/>
    </disk>
    <disk type='network' device='disk'>
      <driver name='qemu' type='raw' cache='none' discard='unmap' error_policy='stop' rerror_policy='stop'/>
      <source protocol='rbd' name='machines/vm-2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa-disk2'><auth username='libvirt'><secret type='ceph' uuid='2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001'/></auth></source>
      <target dev='sdb' bus='scsi'/>
      <serial>licensed</serial>
      <address type='drive' controller='0' target='0' unit='2'/>
    </disk>
    <disk type='network' device='disk'>
      <driver name='qemu' type='raw' cache='none' discard='unmap' error_policy='stop' rerror_policy='stop'/>
      <source protocol='rbd' name='machines/vm-2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa-disk8'><auth username='libvirt'><secret type='ceph' uuid='2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001'/></auth></source>
      <target dev='sdc' bus='scsi'/>
      <serial>drive-scsi1-0-1</serial>
      <address type='drive' controller='0' target='0' unit='8'/>
    </disk>
    <disk type='network' device='disk'>
      <driver name='qemu' type='raw' cache='none' discard='unmap' error_policy='stop' rerror_policy='stop'/>
      <source protocol='rbd' name='machines/vm-2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa-disk15'><auth username='libvirt'><secret type='ceph' uuid='2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001'/></auth></source>
      <target dev='sdd' bus='sata'/>
      <serial>disk16</serial>
      <address type='drive' controller='3' target='0' unit='3'/>
      <boot order='2'/>
    </disk>
    <disk type='network' device='disk'>
      <driver name='qemu' type='raw' cache='none' discard='unmap' error_policy='stop' rerror_policy='stop'/>
      <source protocol='rbd' name='machines/vm-2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa-seed'><auth username='libvirt'><secret type='ceph' uuid='2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001'/></auth></source>
      <target dev='sde' bus='scsi'/>
      <address type='drive' controller='0' target='17'/>
      <readonly/>
    </disk>
    <disk type='file' device='cdrom'>
      <driver name='qemu' type='raw'/>
      <target dev='sdzz' bus='sata'/>
      <address type='drive' controller='0' bus='0' target='0' unit='0'/>
      <readonly/>
      <boot order='3'/>
    </disk>
    <interface type='ethernet'>
      <mac address='52:1c:8a:5f:e6:48'/>
      <target dev='tr-521c8a5fe648'/>
      <model type='vmxnet3'/>
      <address type='pci' bus='2' slot='0'/>
      <boot order='1'/>
    </interface>
    <interface type='bridge'>
      <mac address='52:91:9a:ce:45:a5'/>
      <source bridge='br0'/>
      <model type='virtio'/>
      <link state='down'/>
    </interface>
    <controller type='usb' model='none'/>
    <controller type='scsi' model='virtio-scsi'/>
    <serial type='unix'>
      <source mode='bind' path='/run/trilith-vms/2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa.sock'><seclabel model='dac' relabel='no'/></source>
      <log file='/var/log/libvirt/qemu/one.console.log' append='on'/>
      <target port='0'/>
    </serial>
    <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>
    <graphics type='vnc'><listen type='socket'/></graphics>
    <video><model type='vga'/></video>
    <rng model='virtio'><backend model='random'>/dev/urandom</backend></rng>
    <memballoon model='virtio'/>
    <panic model='isa'/>
  </devices>
  <qemu:commandline><qemu:arg value='-vnc'/><qemu:arg value='unix:/run/trilith-vms/2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa.vnc,id=api'/><qemu:arg value='-smbios'/><qemu:arg value='type=1,uuid=564d0000-0000-0000-0000-00000000abcd'/></qemu:commandline>
</domain>
