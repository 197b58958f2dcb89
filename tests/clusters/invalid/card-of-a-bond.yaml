# Only a NIC has the settings of a card.
version: 1
cluster: {name: lab, domain: lab.example.net}
coordinators: [1, 2, 3]
links:
  nic0: {nic: {name: eth0}}
  nic1: {nic: {name: eth1}}
  lan: {bond: {mode: active-backup, ports: [nic0, nic1]}, card: {tso: false}}
networks:
  upstream:
    link: lan
    ipv4: {subnet: 10.0.0.0/24, gateway: 10.0.0.254}
  cluster: {same_as: upstream}
  storage: {same_as: upstream}
nodes:
  - {id: 1, name: a}
  - {id: 2, name: b}
  - {id: 3, name: c}
