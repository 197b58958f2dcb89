entries:
  0: {description: UiApp, path: [!other {kind: 4, subtype: 7, data: [1]}, !other {kind: 4, subtype: 6, data: [2]}]}
  1: {description: UEFI QEMU DVD-ROM QM00001, path: [!other {kind: 2, subtype: 1, data: [208, 65, 3, 10]}, !other {kind: 3, subtype: 18, data: [0, 0]}]}
  2: {description: UEFI PXEv4 (MAC:525400000101), path: [!other {kind: 2, subtype: 1, data: [208, 65, 3, 10]}, !other {kind: 3, subtype: 11, data: [82]}, !other {kind: 3, subtype: 12}]}
order: [0, 1, 2]
