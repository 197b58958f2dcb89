# The third node would get the broadcast address.
version: 1
cluster: {name: attic, domain: attic.example.net}
coordinators: [1, 2, 3]
links:
  lan: {nic: {driver: igc}}
networks:
  upstream: {link: lan, ipv4: {subnet: 10.33.0.0/24, offset: 252}}
  cluster: {same_as: upstream}
  storage: {same_as: upstream}
nodes:
  - {id: 1, name: a}
  - {id: 2, name: b}
  - {id: 3, name: c}
