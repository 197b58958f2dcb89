kvm: false
desired: {architecture: arm64, secret: 2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c001}
order:
  name: counter
  start: 1
  power: on
  spec: {memory: 16777216, firmware: bios, disks: [{size: 1048576, image: counter}]}
