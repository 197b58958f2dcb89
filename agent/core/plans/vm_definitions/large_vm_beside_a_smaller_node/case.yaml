kvm: true
hidden: "address-bits:46 avx512f vmx"
desired:
  secret: 2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001
  upstream: {link: br0, bridge: true}
order:
  name: one
  start: 1
  power: on
  spec:
    cpus: 48
    memory: 274877906944
    disks: [{size: 512}, {size: 512, bus: virtio}]
    nics: [{network: blue}]
    hardware: {revision: 2, no_nesting: true, netboot: last}
