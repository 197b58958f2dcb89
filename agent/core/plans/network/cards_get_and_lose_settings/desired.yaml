# eth1 has the default of its driver, eth2 overrides it, eth3 has its FEC already, and eth5 loses its FEC.
links:
  p1: {kind: !nic {name: eth1}}
  p2: {kind: !nic {name: eth2}}
  p3: {kind: !nic {name: eth3}}
  p4: {kind: !nic {name: eth4}}
  p5: {kind: !nic {name: eth5}}
cards:
  p2: {tso: true}
  p3: {fec: rs, firmware_lldp: false}
  p4: {fec: none, gro: false, firmware_lldp: false}
