disks:
  sda: {ids: [wwn-A], paths: [pci-1], serial: 5000c500a1b2c3d7, unit_serial: ZC1A2B3C0000C9301234, wwn: "0x5000c500a1b2c3d7", model: ST4000NM0025, kind: hdd, transport: sas, size: 4000787030016}
  sdm: {ids: [], paths: [pci-3], serial: 5000c500a1b2c3d7, unit_serial: ZC1A2B3C0000C9301234, wwn: "0x5000c500a1b2c3d7", model: ST4000NM0025, kind: hdd, transport: sas, size: 4000787030016}
requests: {sdm: {device: /dev/disk/by-id/wwn-A, cluster: 6b1e1c5e-7c31-4c4f-9f0a-0d5a3c7d9a11, make: true}}
outcomes: {sdm: osd 3}
states: {3: active}
