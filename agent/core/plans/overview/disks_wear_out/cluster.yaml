nodes: 3
observed:
  vitals:
    1: {disks: {sda: {serial: A1, health: {passed: false}}, sdb: {serial: A2, health: {defects: 8}}}}
    2: {disks: {sda: {serial: B1, health: {defects: 9}, has_new_defects: true}}}
    3: {disks: {nvme0n1: {serial: C1, health: {used: 93}}, sda: {serial: C2, health: {}}}}
