disks:
  sda:
    block: {ids: [ata-SA], serial: SA, model: FAST 500, size: 500000000000, kind: ssd, transport: sata}
    signatures: [LVM2_member, gpt]
