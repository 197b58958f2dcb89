links:
  - {name: eth0, index: 2, kind: nic, mac: "52:54:00:00:00:01", up: true, carrier: false, group: 29810}
  - {name: eth1, index: 3, kind: nic, mac: "52:54:00:00:00:02", up: true, carrier: true, group: 29810}
