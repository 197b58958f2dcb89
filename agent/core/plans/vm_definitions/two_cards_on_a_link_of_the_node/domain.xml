<domain type='kvm' xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>
  <name>router</name>
  <uuid>2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa</uuid>
  <metadata><trilith:vm xmlns:trilith='https://trilith.dev/vm' start='2'/></metadata>
  <memory unit='KiB'>1048576</memory>
  <vcpu current='1'>4</vcpu>
  <maxMemory slots='16' unit='KiB'>4194304</maxMemory>
  <cpu mode='host-model'><topology sockets='1' cores='4' threads='1'/><numa><cell id='0' cpus='0-3' memory='1048576' unit='KiB'/></numa></cpu>
  <os>
    <type arch='x86_64' machine='q35'>hvm</type>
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
    <disk type='network' device='disk'>
      <driver name='qemu' type='raw' cache='none' discard='unmap' error_policy='stop' rerror_policy='stop'/>
      <source protocol='rbd' name='machines/vm-2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa-seed'><auth username='libvirt'><secret type='ceph' uuid='2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001'/></auth></source>
      <target dev='sda' bus='scsi'/>
      <address type='drive' controller='0' target='17'/>
      <readonly/>
    </disk>
    <disk type='file' device='cdrom'>
      <driver name='qemu' type='raw'/>
      <target dev='sdzz' bus='sata'/>
      <address type='drive' controller='0' bus='0' target='0' unit='0'/>
      <readonly/>
      <boot order='2'/>
    </disk>
    <interface type='direct'>
      <mac address='52:1c:8a:5f:e6:48'/>
      <source dev='vm-upstream' mode='bridge'/>
      <model type='virtio'/>
    </interface>
    <interface type='direct'>
      <mac address='52:91:9a:ce:45:a5'/>
      <source dev='vm-upstream' mode='bridge'/>
      <model type='virtio'/>
    </interface>
    <controller type='usb' model='none'/>
    <controller type='scsi' model='virtio-scsi'/>
    <serial type='unix'>
      <source mode='bind' path='/run/trilith-vms/2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa.sock'><seclabel model='dac' relabel='no'/></source>
      <log file='/var/log/libvirt/qemu/router.console.log' append='on'/>
      <target port='0'/>
    </serial>
    <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>
    <graphics type='vnc'><listen type='socket'/></graphics>
    <video><model type='vga'/></video>
    <rng model='virtio'><backend model='random'>/dev/urandom</backend></rng>
    <memballoon model='virtio'/>
    <panic model='isa'/>
  </devices>
  <qemu:commandline><qemu:arg value='-vnc'/><qemu:arg value='unix:/run/trilith-vms/2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa.vnc,id=api'/></qemu:commandline>
</domain>
