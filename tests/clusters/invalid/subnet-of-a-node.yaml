# The subnet of a node has no router.
version: 1
cluster: {name: attic, domain: attic.example.net}
coordinators: [1, 2, 3]
links:
  lan: {nic: {driver: igc}}
networks:
  upstream: {link: lan, ipv4: {subnet: 10.33.0.0/24, gateway: 10.33.0.254}}
  cluster: {same_as: upstream}
  storage: {same_as: upstream}
nodes:
  - {id: 1, name: a}
  - {id: 2, name: b}
  - {id: 3, name: c, networks: {upstream: {ipv4: {subnet: 10.35.0.0/24}}}}
