# links: each becomes a virtual network card with the same MTU: core (a NIC), wan (a NIC)
# update.source, update.trust: replaced: the releases are on this machine, and nothing is downloaded
# ssh.keys: replaced by a new key
# secrets: replaced by new ones: the secrets file is not read
version: 1
cluster:
  name: racks
  domain: racks.example.net
coordinators:
- 1
- 2
- 3
networks:
  upstream:
    link: wan
    ipv4:
      racks:
        r1:
          subnet: 10.41.0.0/24
          gateway: 10.41.0.254
        r2:
          subnet: 10.42.0.0/24
          gateway: 10.42.0.254
      routes:
      - to: 10.89.0.0/16
        via: 10.41.0.9
      - to: 10.89.0.0/16
        via: 10.42.0.9
  cluster:
    link: core
    ipv4:
      racks:
        r1:
          subnet: 10.41.1.0/24
          gateway: 10.41.1.254
        r2:
          subnet: 10.42.1.0/24
          gateway: 10.42.1.254
      routes:
      - to: 10.88.0.0/16
    ipv6:
      racks:
        r1:
          subnet: fd41:1::/64
          gateway: fd41:1::fe
        r2:
          subnet: fd42:1::/64
          gateway: fd42:1::fe
  storage:
    same_as: cluster
node_defaults:
  osds:
  - disk:
      id: lab-osd0
    class: ssd
nodes:
- id: 1
  name: n1
  labels:
    rack: r1
  links:
    wan:
      nic:
        mac: 52:54:02:00:01:00
      mtu: 1500
    core:
      nic:
        mac: 52:54:02:00:01:01
      mtu: 9000
- id: 2
  name: n2
  labels:
    rack: r1
  links:
    wan:
      nic:
        mac: 52:54:02:00:02:00
      mtu: 1500
    core:
      nic:
        mac: 52:54:02:00:02:01
      mtu: 9000
- id: 3
  name: n3
  labels:
    rack: r2
  links:
    wan:
      nic:
        mac: 52:54:02:00:03:00
      mtu: 1500
    core:
      nic:
        mac: 52:54:02:00:03:01
      mtu: 9000
update:
  source: https://releases.invalid/
  trust: '5555555555555555555555555555555555555555555555555555555555555555'
