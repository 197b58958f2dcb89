kvm: true
desired:
  secret: 2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001
  upstream: {link: br0, bridge: true}
order:
  name: one
  start: 1
  power: on
  control: {generation: 5}
  spec:
    cpus: 4
    memory: 8589934592
    secure_boot: true
    tpm: true
    iso: setup
    disks: [{size: 512, bus: sata}]
    nics: [{network: upstream, model: e1000e}]
    hardware: {revision: 2, os: windows, clock: Europe/Berlin, second_iso: drivers, no_seed: true}
