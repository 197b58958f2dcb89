links:
  - {name: eth1, index: 1, kind: nic, driver: e1000e, up: true, carrier: true, group: 29810}
  - {name: eth2, index: 2, kind: nic, driver: e1000e, up: true, carrier: true, group: 29810}
  - {name: eth3, index: 3, kind: nic, driver: i40e, up: true, carrier: true, group: 29810}
  - {name: eth4, index: 4, kind: nic, driver: ice, up: true, carrier: true, group: 29810}
  - {name: eth5, index: 5, kind: nic, driver: igb, up: true, carrier: true, group: 29810}
cards:
  3: {encoding: rs}
  5: {encoding: rs, gro: "on"}
