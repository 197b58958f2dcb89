# links: each becomes a virtual network card with the same MTU: private (a bridge of first and second), wan (a NIC)
# update.source, update.trust: replaced: the releases are on this machine, and nothing is downloaded
# ssh.keys: replaced by a new key
# secrets: replaced by new ones: the secrets file is not read
version: 1
cluster:
  name: rented
  domain: rented.example.net
coordinators:
- 1
- 2
- 3
networks:
  upstream:
    link: wan
    ipv4:
      on_link: true
    ipv6:
      offset: 1
  cluster:
    link: private
    ipv4:
      subnet: 10.43.1.0/24
      routes:
      - to: 10.88.0.0/16
        via: 10.43.1.253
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
  networks:
    upstream:
      ipv4:
        subnet: 100.64.1.77/32
        gateway: 100.64.1.1
      ipv6:
        subnet: fd43:1::/64
        gateway: fe80::1
  links:
    wan:
      nic:
        mac: 52:54:02:00:01:00
      mtu: 1500
    private:
      nic:
        mac: 52:54:02:00:01:01
      mtu: 1500
- id: 2
  name: n2
  networks:
    upstream:
      ipv4:
        subnet: 100.64.2.77/32
        gateway: 100.64.2.1
      ipv6:
        subnet: fd43:2::/64
        gateway: fe80::1
  links:
    wan:
      nic:
        mac: 52:54:02:00:02:00
      mtu: 1500
    private:
      nic:
        mac: 52:54:02:00:02:01
      mtu: 1500
- id: 3
  name: n3
  networks:
    upstream:
      ipv4:
        subnet: 100.64.3.77/32
        gateway: 100.64.3.1
      ipv6:
        subnet: fd43:3::/64
        gateway: fe80::1
  links:
    wan:
      nic:
        mac: 52:54:02:00:03:00
      mtu: 1500
    private:
      nic:
        mac: 52:54:02:00:03:01
      mtu: 1500
update:
  source: https://releases.invalid/
  trust: '5555555555555555555555555555555555555555555555555555555555555555'
