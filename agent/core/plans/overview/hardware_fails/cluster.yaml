nodes: 3
observed:
  vitals:
    1:
      hardware:
        - {kind: power, name: PS2 (63h), condition: failed, detail: Power Supply AC lost}
        - {kind: disk, name: sda, condition: unknown, detail: a RAID volume}
        - {kind: fan, name: 6 checked, condition: healthy, detail: ""}
    2:
      disks: {"bus/0 -d megaraid,1": {serial: B1, health: {passed: false}}}
      hardware: [{kind: disk, name: "bus/0 -d megaraid,1", condition: failed, detail: FAILING}]
    3: {hardware: [{kind: memory, name: mc0, condition: warning, detail: 12 corrected errors in a day}]}
