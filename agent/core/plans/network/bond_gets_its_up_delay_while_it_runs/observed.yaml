links:
  - {name: eth1, index: 2, kind: nic, master: bond0, up: true, carrier: true, group: 29810}
  - {name: bond0, index: 3, kind: !bond {mode: active-backup, miimon: 100}, up: true, carrier: true, group: 29810}
