# Polling without a password, for a mistyped prefix and an unusable name.
version: 1
cluster: {name: lab, domain: lab.example.net}
coordinators: [1]
links: {lan: {nic: {driver: virtio_net}}}
networks:
  upstream: {link: lan, ipv4: {subnet: 10.0.0.0/24}}
  cluster: {same_as: upstream}
  storage: {same_as: upstream}
nodes:
  - {id: 1, name: a}
  - {id: 2, name: b}
snmp: {clients: [192.0.2.7/24], user: "-e"}
