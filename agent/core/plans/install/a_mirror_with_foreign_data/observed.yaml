disks:
  sda:
    block: {ids: [ata-SA], serial: SA, model: FAST 500, size: 500000000000, kind: ssd, transport: sata}
  sdb:
    block: {ids: [ata-SB], serial: SB, model: FAST 500, size: 500000000000, kind: ssd, transport: sata}
    signatures: [ceph_bluestore]
