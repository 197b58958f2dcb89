# The links of a ring differ, or have another use.
version: 1
cluster: {name: attic, domain: attic.example.net}
coordinators: [1, 2, 3]
links:
  lan: {nic: {driver: igc}}
  left: {nic: {name: eno2}}
  right: {nic: {name: eno3}, mtu: 9000}
  spare: {nic: {name: eno4}}
networks:
  upstream: {link: lan, ipv4: {subnet: 10.33.0.0/24, gateway: 10.33.0.254}}
  cluster: {ring: [left, right], ipv4: {subnet: 10.34.0.0/24}}
  storage: {ring: [lan, spare], ipv4: {subnet: 10.35.0.0/24}}
nodes:
  - {id: 1, name: a}
  - {id: 2, name: b}
  - {id: 3, name: c}
