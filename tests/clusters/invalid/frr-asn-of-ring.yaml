# The cluster has the AS number of a node in its ring.
version: 1
cluster: {name: ring, domain: ring.example.net}
coordinators: [1, 2, 3]

links:
  lan: {nic: {name: eno1}}
  left: {nic: {name: enp2s0f0}, mtu: 9000}
  right: {nic: {name: enp2s0f1}, mtu: 9000}

networks:
  upstream:
    link: lan
    ipv4: {subnet: 10.40.0.0/24, gateway: 10.40.0.1, offset: 30, floating: 10.40.0.30}
  cluster:
    ring: [left, right]
    ipv4: {subnet: 10.40.1.0/24}
    ipv6: {subnet: "fd40:1::/64"}
  storage: {same_as: cluster}

node_defaults:
  osds: [{disk: {id: lab-osd0}, class: ssd}]

nodes:
  - {id: 1, name: n1}
  - {id: 2, name: n2}
  - {id: 3, name: n3}
frr: {asn: 4294900002}
