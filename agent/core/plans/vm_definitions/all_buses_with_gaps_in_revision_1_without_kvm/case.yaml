kvm: false
desired:
  secret: 2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001
  upstream: {link: br0, bridge: true}
order:
  name: one
  start: 1
  power: on
  spec:
    memory: 16777216
    firmware: bios
    disks:
      - {size: 512, number: 1, bus: virtio}
      - {size: 512, serial: licensed}
      - {size: 512, number: 8}
      - {size: 512, number: 15, bus: sata}
    nics: [{network: blue, model: vmxnet3}, {network: upstream, down: true}]
    hardware:
      revision: 1
      os: windows
      boot_disk: 15
      netboot: first
      cpu_model: Nehalem
      smbios: {uuid: 564d0000-0000-0000-0000-00000000abcd, manufacturer: "A & B, Inc.", serial: tag7}
