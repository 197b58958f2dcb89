# No IPv4 address at all. The router is outside of the subnet.
version: 1
cluster: {name: ipv6, domain: ipv6.example.net}
coordinators: [1, 2, 3]

links:
  wan: {nic: {name: eno1}}
  core: {nic: {name: eno2}, mtu: 9000}

networks:
  upstream:
    link: wan
    ipv6: {subnet: "fd44::/64", gateway: "fd44:ff::1", on_link: true, floating: "fd44::250"}
  cluster:
    link: core
    ipv6:
      subnet: "fd44:1::/64"
      routes: [{to: "fd88::/48", via: "fd44:1::ffff:ffff:ffff:fffd"}]
  storage: {same_as: cluster}

node_defaults:
  osds: [{disk: {id: lab-osd0}, class: ssd}]

nodes:
  - {id: 1, name: n1}
  - {id: 2, name: n2}
  - {id: 3, name: n3}
