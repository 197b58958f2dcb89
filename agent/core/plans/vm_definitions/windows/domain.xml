<domain type='kvm' xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>
  <name>one</name>
  <uuid>2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa</uuid>
  <metadata><trilith:vm xmlns:trilith='https://trilith.dev/vm' start='1'/></metadata>
  <memory unit='KiB'>8388608</memory>
  <vcpu current='4'>16</vcpu>
  <iothreads>1</iothreads>
  <maxMemory slots='16' unit='KiB'>33554432</maxMemory>
  <cpu mode='host-model'><topology sockets='1' cores='16' threads='1'/><maxphysaddr mode='emulate' bits='46'/><numa><cell id='0' cpus='0-15' memory='8388608' unit='KiB'/></numa></cpu>
  <genid>ced9ddcae17019fa85285175ab523770</genid>
  <os>
    <type arch='x86_64' machine='q35'>hvm</type>
    <loader readonly='yes' secure='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.secboot.fd</loader>
    <nvram type='network'><source protocol='rbd' name='machines/vm-2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa-uefi'><auth username='libvirt'><secret type='ceph' uuid='2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001'/></auth></source></nvram>
  </os>
  <features><acpi/><apic/><smm state='on'/><hyperv mode='custom'><relaxed state='on'/><vapic state='on'/><spinlocks state='on' retries='8191'/><vpindex state='on'/><runtime state='on'/><synic state='on'/><stimer state='on'/><tlbflush state='on'/><ipi state='on'/></hyperv></features>
  <clock offset='timezone' timezone='Europe/Berlin'><timer name='rtc' tickpolicy='catchup'/><timer name='pit' tickpolicy='delay'/><timer name='hpet' present='no'/><timer name='hypervclock' present='yes'/></clock>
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
    <controller type='sata' index='1'><address type='pci' bus='0' slot='10'/></controller>
    <disk type='network' device='disk'>
      <driver name='qemu' type='raw' cache='none' discard='unmap' error_policy='stop' rerror_policy='stop'/>
      <source protocol='rbd' name='machines/vm-2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa-disk0'><auth username='libvirt'><secret type='ceph' uuid='2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001'/></auth></source>
      <target dev='sda' bus='sata'/>
      <serial>disk1</serial>
      <address type='drive' controller='1' target='0' unit='0'/>
      <boot order='1'/>
    </disk>
    <disk type='network' device='cdrom'>
      <driver name='qemu' type='raw'/><source protocol='rbd' name='machines/image-setup'><auth username='libvirt'><secret type='ceph' uuid='2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001'/></auth></source>
      <target dev='sdzz' bus='sata'/>
      <address type='drive' controller='0' bus='0' target='0' unit='0'/>
      <readonly/>
      <boot order='2'/>
    </disk>
    <disk type='network' device='cdrom'>
      <driver name='qemu' type='raw'/><source protocol='rbd' name='machines/image-drivers'><auth username='libvirt'><secret type='ceph' uuid='2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001'/></auth></source>
      <target dev='sdzy' bus='sata'/>
      <address type='drive' controller='0' bus='0' target='0' unit='1'/>
      <readonly/>
    </disk>
    <interface type='bridge'>
      <mac address='52:1c:8a:5f:e6:48'/>
      <source bridge='br0'/>
      <model type='e1000e'/>
    </interface>
    <tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm>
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
