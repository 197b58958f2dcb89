# Keys that a ring cannot have.
version: 1
cluster: {name: attic, domain: attic.example.net}
coordinators: [1, 2, 3]
links:
  lan: {nic: {driver: igc}}
  left: {nic: {name: eno2}}
  right: {nic: {name: eno3}, mtu: 9000}
networks:
  upstream: {ring: [left, right], ipv4: {subnet: 10.33.0.0/24}}
  cluster: {ring: [left, rigth], link: lan, ipv4: {subnet: 10.34.0.0/24, floating: 10.34.0.9}}
  storage: {ring: [left], ipv4: {subnet: 10.35.0.0/24}}
nodes:
  - {id: 1, name: a}
  - {id: 2, name: b}
  - {id: 3, name: c}
