# A floating address cannot move to another rack, and routed IPv6 needs its own link.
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
      floating: 10.2.0.250
  cluster:
    link: lan
    ipv6:
      racks:
        r1: {subnet: "fd01::/64", gateway: "fe80::1"}
        r2: {subnet: "fd02::/64", gateway: "fe80::1"}
  storage: {same_as: upstream}
nodes:
  - {id: 1, name: a, labels: {rack: r1}}
  - {id: 2, name: b, labels: {rack: r2}}
  - {id: 3, name: c, labels: {rack: r2}}
