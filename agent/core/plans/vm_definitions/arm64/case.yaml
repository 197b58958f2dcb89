kvm: true
desired:
  architecture: arm64
  secret: 2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001
  upstream: {link: br0, bridge: true}
order:
  name: web1
  start: 7
  power: on
  spec:
    cpus: 2
    memory: 4294967296
    disks: [{size: 21474836480, image: debian-13}, {size: 1099511627776}]
    nics: [{network: upstream}]
    tpm: true
