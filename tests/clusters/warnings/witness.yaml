# Two servers and a witness for the container lab. Each server has one of two copies.
version: 1

cluster:
  name: lab
  domain: lab.example.net

coordinators: [1, 2, 3]

# The gateway is the lab's host.
time:
  servers: [10.30.0.254]
dns:
  servers: [10.30.0.254]

links:
  wan: {mtu: 1500}
  core: {mtu: 9000}

networks:
  upstream:
    link: wan
    ipv4: {subnet: 10.30.0.0/24, gateway: 10.30.0.254, floating: 10.30.0.250}
  cluster:
    link: core
    ipv4: {subnet: 10.30.1.0/24}
    ipv6: {subnet: "fd30:1::/64", floating: "fd30:1::250"}
  storage: {same_as: cluster}

node_defaults:
  osds:
    - {disk: {id: lab-osd0}, class: ssd}

nodes:
  - id: 1
    name: n1
    links: {wan: {nic: {mac: "52:54:00:30:01:00"}}, core: {nic: {mac: "52:54:00:30:01:01"}}}
  - id: 2
    name: n2
    links: {wan: {nic: {mac: "52:54:00:30:02:00"}}, core: {nic: {mac: "52:54:00:30:02:01"}}}
  - id: 3
    name: n3
    witness: true
    links: {wan: {nic: {mac: "52:54:00:30:03:00"}}, core: {nic: {mac: "52:54:00:30:03:01"}}}

ceph:
  pool: {size: 2}

postgres:
  patroni: {ttl: 20s, loop_wait: 5s, retry_timeout: 5s, synchronous: true}
