disks:
  sda: {ids: [ata-A, wwn-1], paths: [pci-1], serial: SA, model: BIG, kind: hdd, size: 4000}
  nvme0n1: {ids: [nvme-N], serial: SN, kind: nvme, size: 900}
