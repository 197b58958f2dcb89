# links: each becomes a virtual network card with the same MTU: core (a NIC), wan (a NIC)
# update.source, update.trust: replaced: the releases are on this machine, and nothing is downloaded
# ssh.keys: replaced by a new key
# secrets: replaced by new ones: the secrets file is not read
version: 1
cluster:
  name: ipv6
  domain: ipv6.example.net
coordinators:
- 1
- 2
- 3
networks:
  upstream:
    link: wan
    ipv6:
      subnet: fd44::/64
      gateway: fd44:ff::1
      on_link: true
      floating: fd44::250
  cluster:
    link: core
    ipv6:
      subnet: fd44:1::/64
      routes:
      - to: fd88::/48
        via: fd44:1::ffff:ffff:ffff:fffd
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
