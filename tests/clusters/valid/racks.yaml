# Two racks with routers between them. A backup server is behind the routers of the cluster network.
version: 1
cluster: {name: racks, domain: racks.example.net}
coordinators: [1, 2, 3]

links:
  wan: {nic: {name: eno1}}
  core: {nic: {name: eno2}, mtu: 9000}

networks:
  upstream:
    link: wan
    ipv4:
      racks:
        r1: {subnet: 10.41.0.0/24, gateway: 10.41.0.254}
        r2: {subnet: 10.42.0.0/24, gateway: 10.42.0.254}
      routes: [{to: 10.89.0.0/16, via: 10.41.0.9}, {to: 10.89.0.0/16, via: 10.42.0.9}]
  cluster:
    link: core
    ipv4:
      racks:
        r1: {subnet: 10.41.1.0/24, gateway: 10.41.1.254}
        r2: {subnet: 10.42.1.0/24, gateway: 10.42.1.254}
      routes: [{to: 10.88.0.0/16}]
    ipv6:
      racks:
        r1: {subnet: "fd41:1::/64", gateway: "fd41:1::fe"}
        r2: {subnet: "fd42:1::/64", gateway: "fd42:1::fe"}
  storage: {same_as: cluster}

node_defaults:
  osds: [{disk: {id: lab-osd0}, class: ssd}]

nodes:
  - {id: 1, name: n1, labels: {rack: r1}}
  - {id: 2, name: n2, labels: {rack: r1}}
  - {id: 3, name: n3, labels: {rack: r2}}
