disks:
  sda:
    block: {ids: [ata-SA], serial: SA, model: FAST 500, size: 500000000000, kind: ssd, transport: sata}
    signatures: [ext4, gpt, vfat]
    system:
      layout:
        esp: {number: 1, kind: c12a7328-f81f-11d2-ba4b-00a0c93ec93b, uuid: 'esp', label: trilith-esp}
        slots:
          - [{number: 2, kind: 4f68bce3-e8cd-4db1-96e7-fbcaf984b709, uuid: '1', label: trilith_1.10}, {number: 3, kind: 2c7357ed-ebd2-46d9-aec1-23d437ec2bf5, uuid: '2', label: trilith_1.10}]
          - [{number: 4, kind: 4f68bce3-e8cd-4db1-96e7-fbcaf984b709, uuid: '3', label: trilith_1.9}, {number: 5, kind: 2c7357ed-ebd2-46d9-aec1-23d437ec2bf5, uuid: '4', label: trilith_1.9}]
        var: {number: 6, kind: c459012a-150e-4d1f-b99d-925b11cffa1e, uuid: 'var', label: trilith-var}
      installed_from: m1
      var: !ours m1
