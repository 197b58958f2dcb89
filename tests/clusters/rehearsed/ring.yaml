# networks.cluster.ring: replaced by a switch: the clients of the rehearsal are not in the ring
# links: each becomes a virtual network card with the same MTU: lan (a NIC), left (a NIC)
# update.source, update.trust: replaced: the releases are on this machine, and nothing is downloaded
# ssh.keys: replaced by a new key
# secrets: replaced by new ones: the secrets file is not read
version: 1
cluster:
  name: ring
  domain: ring.example.net
coordinators:
- 1
- 2
- 3
networks:
  upstream:
    link: lan
    ipv4:
      subnet: 10.40.0.0/24
      gateway: 10.40.0.1
      offset: 30
      floating: 10.40.0.30
  cluster:
    ipv4:
      subnet: 10.40.1.0/24
    ipv6:
      subnet: fd40:1::/64
    link: left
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
    lan:
      nic:
        mac: 52:54:02:00:01:00
      mtu: 1500
    left:
      nic:
        mac: 52:54:02:00:01:01
      mtu: 9000
- id: 2
  name: n2
  links:
    lan:
      nic:
        mac: 52:54:02:00:02:00
      mtu: 1500
    left:
      nic:
        mac: 52:54:02:00:02:01
      mtu: 9000
- id: 3
  name: n3
  links:
    lan:
      nic:
        mac: 52:54:02:00:03:00
      mtu: 1500
    left:
      nic:
        mac: 52:54:02:00:03:01
      mtu: 9000
update:
  source: https://releases.invalid/
  trust: '5555555555555555555555555555555555555555555555555555555555555555'
