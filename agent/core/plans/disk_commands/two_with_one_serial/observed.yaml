disks:
  sda: {ids: [ata-A, wwn-1], paths: [pci-1], serial: SB, model: BIG, kind: hdd, size: 4000}
  sdb: {ids: [ata-B], paths: [pci-2], serial: SB, model: BIG, kind: hdd, size: 4000}
  nvme0n1: {ids: [nvme-N], serial: SN, kind: nvme, size: 900}
records:
  ata-B: {disk: {id: ata-B, name: SB, about: "4 kB, BIG, serial SB", bays: [pci-2]}, osds: [1], uuids: [b], db: [{id: nvme-N, name: SN, about: "900 B, serial SN"}]}
