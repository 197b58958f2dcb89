# links: each becomes a virtual network card with the same MTU: lan (a NIC)
# osds: 5 OSDs are replaced by 4 on files of this machine, one for each rule: a rollout restarts whole nodes
# system_disk: removed: nodes are not installed; a folder replaces the slots
# update.source, update.trust: replaced: the releases are on this machine, and nothing is downloaded
# ssh.keys: replaced by a new key
# secrets: replaced by new ones: the secrets file is not read
version: 1
cluster:
  name: lab
  domain: lab.example.net
coordinators:
- 1
- 2
- 3
networks:
  upstream:
    link: lan
    ipv4:
      subnet: 10.0.0.0/24
      gateway: 10.0.0.254
  cluster:
    same_as: upstream
  storage:
    same_as: upstream
node_defaults: {}
nodes:
- id: 1
  name: a
  osds:
  - disk:
      id: lab-osd0
    class: nvme
  - disk:
      id: lab-osd1
    class: ssd
  links:
    lan:
      nic:
        mac: 52:54:02:00:01:00
      mtu: 1500
- id: 2
  name: b
  links:
    lan:
      nic:
        mac: 52:54:02:00:02:00
      mtu: 1500
  osds:
  - disk:
      id: lab-osd0
    class: nvme
- id: 3
  name: c
  links:
    lan:
      nic:
        mac: 52:54:02:00:03:00
      mtu: 1500
  osds:
  - disk:
      id: lab-osd0
    class: nvme
update:
  source: https://releases.invalid/
  trust: '5555555555555555555555555555555555555555555555555555555555555555'
