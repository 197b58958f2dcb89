disks:
  sda: {ids: [ata-A, wwn-1], paths: [pci-1], serial: SA, model: BIG, kind: hdd, size: 4000}
  sdb: {ids: [ata-B], paths: [pci-2], serial: SB, model: BIG, kind: hdd, size: 4000}
requests: {sda: {device: /dev/disk/by-id/ata-A, cluster: 6b1e1c5e-7c31-4c4f-9f0a-0d5a3c7d9a11, marks: [90204252-85a7-8f98-8de3-0642dcdf89, 6e598f47-0aaf-8318-85d5-2db5c7fb13, 0c92d527-56ab-8080-8dfe-62358cb762], make: true}}
outcomes: {sda: "osd 3\nuuid a"}
states: {3: active}
removals:
  ata-B: [removed, {record: {disk: {id: ata-B, name: SB, about: "4 kB, BIG, serial SB", bays: [pci-2]}, osds: [1], uuids: [b]}, erasure: !failed 'it takes no writes: EIO'}]
