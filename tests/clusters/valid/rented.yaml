# Rented servers, each with a single address and a router outside of it. Two cards lead to their private network, and
# the spanning tree blocks one of them.
version: 1
cluster: {name: rented, domain: rented.example.net}
coordinators: [1, 2, 3]

links:
  wan: {nic: {name: eno1}}
  first: {nic: {name: eno2}}
  second: {nic: {name: eno3}}
  private: {bridge: {ports: [first, second], stp: true}}

networks:
  upstream:
    link: wan
    ipv4: {on_link: true}
    ipv6: {offset: 1}
  cluster:
    link: private
    ipv4:
      subnet: 10.43.1.0/24
      routes: [{to: 10.88.0.0/16, via: 10.43.1.253}]
  storage: {same_as: cluster}

node_defaults:
  osds: [{disk: {id: lab-osd0}, class: ssd}]

nodes:
  - id: 1
    name: n1
    networks:
      upstream:
        ipv4: {subnet: 100.64.1.77/32, gateway: 100.64.1.1}
        ipv6: {subnet: "fd43:1::/64", gateway: "fe80::1"}
  - id: 2
    name: n2
    networks:
      upstream:
        ipv4: {subnet: 100.64.2.77/32, gateway: 100.64.2.1}
        ipv6: {subnet: "fd43:2::/64", gateway: "fe80::1"}
  - id: 3
    name: n3
    networks:
      upstream:
        ipv4: {subnet: 100.64.3.77/32, gateway: 100.64.3.1}
        ipv6: {subnet: "fd43:3::/64", gateway: "fe80::1"}
