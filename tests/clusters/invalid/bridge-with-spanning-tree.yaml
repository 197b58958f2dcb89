# Three nodes in a ring, without a switch.
version: 1
cluster: {name: attic, domain: attic.example.net}
coordinators: [1, 2, 3]
links:
  lan: {nic: {driver: igc}}
  left: {nic: {path: "0000:02:00.0"}}
  right: {nic: {path: "0000:02:00.1"}}
  ring: {bridge: {ports: [left, right], rstp: true}}
networks:
  upstream: {link: lan, ipv4: {subnet: 10.33.0.0/24, gateway: 10.33.0.254}}
  cluster: {link: ring, ipv4: {subnet: 10.34.0.0/24}}
  storage: {same_as: cluster}
nodes:
  - {id: 1, name: a}
  - {id: 2, name: b}
  - {id: 3, name: c}
