<domain type='kvm' xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>
  <name>one</name>
  <uuid>2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa</uuid>
  <metadata><trilith:vm xmlns:trilith='https://trilith.dev/vm' start='1'/></metadata>
  <memory unit='KiB'>268435456</memory>
  <vcpu current='48'>48</vcpu>
  <iothreads>1</iothreads>
  <maxMemory slots='16' unit='KiB'>335544320</maxMemory>
  <cpu mode='host-model'><topology sockets='2' cores='24' threads='1'/><feature policy='disable' name='avx512f'/><feature policy='disable' name='svm'/><feature policy='disable' name='vmx'/><maxphysaddr mode='emulate' bits='43'/><numa><cell id='0' cpus='0-23' memory='134217728' unit='KiB'/><cell id='1' cpus='24-47' memory='134217728' unit='KiB'/></numa></cpu>
  <genid>e6f7b786bec0d8dad9052cd4e81d9347</genid>
  <os>
    <type arch='x86_64' machine='q35'>hvm</type>
    <loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader>
    <nvram type='network'><source protocol='rbd' name='machines/vm-2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa-uefi'><auth username='libvirt'><secret type='ceph' uuid='2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001'/></auth></source></nvram>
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
    <disk type='network' device='disk'>
      <driver name='qemu' type='raw' cache='none' discard='unmap' error_policy='stop' rerror_policy='stop'/>
      <source protocol='rbd' name='machines/vm-2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa-disk0'><auth username='libvirt'><secret type='ceph' uuid='2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001'/></auth></source>
      <target dev='sda' bus='scsi'/>
      <address type='drive' controller='0' target='0' unit='0'/>
      <boot order='1'/>
    </disk>
    <disk type='network' device='disk'>
      <driver name='qemu' type='raw' cache='none' discard='unmap' error_policy='stop' rerror_policy='stop' iothread='1'/>
      <source protocol='rbd' name='machines/vm-2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa-disk1'><auth username='libvirt'><secret type='ceph' uuid='2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001'/></auth></source>
      <target dev='vdb' bus='virtio'/>
      <serial>disk2</serial>
      <address type='pci' bus='0' slot='14'/>
    </disk>
    <disk type='network' device='disk'>
      <driver name='qemu' type='raw' cache='none' discard='unmap' error_policy='stop' rerror_policy='stop'/>
      <source protocol='rbd' name='machines/vm-2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa-seed'><auth username='libvirt'><secret type='ceph' uuid='2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001'/></auth></source>
      <target dev='sdc' bus='scsi'/>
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
    <disk type='file' device='cdrom'>
      <driver name='qemu' type='raw'/>
      <target dev='sdzy' bus='sata'/>
      <address type='drive' controller='0' bus='0' target='0' unit='1'/>
      <readonly/>
    </disk>
    <interface type='ethernet'>
      <mac address='52:1c:8a:5f:e6:48'/>
      <target dev='tr-521c8a5fe648'/>
      <model type='virtio'/>
      <driver queues='8'/>
      <boot order='3'/>
    </interface>
    <controller type='usb' model='qemu-xhci' ports='15'><address type='pci' bus='0' slot='29'/></controller>
    <controller type='scsi' model='virtio-scsi'><driver iothread='1'/><address type='pci' bus='0' slot='30'/></controller>
    <input type='tablet' bus='usb'/>
    <serial type='unix'>
      <source mode='bind' path='/run/trilith-vms/2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa.sock'><seclabel model='dac' relabel='no'/></source>
      <log file='/var/log/libvirt/qemu/one.console.log' append='on'/>
      <target port='0'/>
    </serial>
    <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>
    <graphics type='vnc'><listen type='socket'/></graphics>
    <video><model type='vga'/></video>
    <rng model='virtio'><backend model='random'>/dev/urandom</backend></rng>
    <memballoon model='virtio' freePageReporting='on'/>
    <panic model='isa'/>
  </devices>
  <qemu:commandline><qemu:arg value='-vnc'/><qemu:arg value='unix:/run/trilith-vms/2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa.vnc,id=api'/><qemu:env name='LD_PRELOAD' value='libtcmalloc_minimal.so.4'/></qemu:commandline>
</domain>
