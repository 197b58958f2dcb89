kvm: true
desired:
  architecture: arm64
  secret: 2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001
  upstream: {link: br0, bridge: true}
order:
  name: one
  start: 1
  power: on
  spec:
    cpus: 2
    memory: 1073741824
    disks: [{size: 512, bus: virtio}]
    nics: [{network: upstream}]
    hardware: {revision: 2, os: windows, no_nesting: true, second_iso: drivers}
