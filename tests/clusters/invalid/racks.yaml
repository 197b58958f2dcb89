# Racks that overlap or have no router, and a node in an unknown rack.
version: 1
cluster: {name: attic, domain: attic.example.net}
coordinators: [1, 2, 3]
links:
  lan: {nic: {driver: igc}}
networks:
  upstream:
    link: lan
    ipv4:
      racks:
        r1: {subnet: 10.1.0.0/24, gateway: 10.1.0.254}
        r2: {subnet: 10.2.0.0/24, gateway: 10.2.0.254}
        r3: {subnet: 10.2.0.0/25, gateway: 10.2.0.100}
        r4: {subnet: 10.4.0.0/24}
  cluster: {same_as: upstream}
  storage: {same_as: upstream}
nodes:
  - {id: 1, name: a, labels: {rack: r1}}
  - {id: 2, name: b, labels: {rack: r2}}
  - {id: 3, name: c, labels: {rack: r9}}
