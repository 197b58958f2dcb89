disks:
  sda:
    block: {ids: [ata-SA], serial: SA, model: FAST 500, size: 500000000000, kind: ssd, transport: sata}
    late_driver: qla4xxx
  sdz:
    block: {ids: [ata-USB1], serial: USB1, model: STICK, size: 1500000000, transport: usb}
    booted: true
    removable: true
    signatures: [gpt, vfat]
