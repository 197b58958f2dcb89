# yaml-language-server: $schema=cluster.schema.json
# Converted from a pvc-ansible inventory. Complete every line marked CHANGE, then run
# `trilith config check`. Keep this file in git: the secrets are in secrets.age.
version: 1

cluster:
  name: default
  domain: upstream.local

# IDs of the nodes that run ZooKeeper, the Ceph monitors and Patroni.
coordinators: [1, 2, 3]

# CHANGE: the inventory has no ntp_servers: enter your servers
# time: {servers: [ADDRESS]}

dns:
  servers: [8.8.8.8, 8.8.4.4]

# CHANGE: check the names of the NICs, which may differ under Debian 13
links:
  port0: {nic: {name: enp1s0f0}}
  bond0: {bond: {mode: 802.3ad, ports: [port0, port1], lacp_rate: slow}, mtu: 9000}
  vlan1000: {vlan: {parent: bond0, id: 1000}, mtu: 1500}
  vlan1001: {vlan: {parent: bond0, id: 1001}}
  vlan1002: {vlan: {parent: bond0, id: 1002}}
  port1: {nic: {name: enp1s0f1}}

# A node's address is the subnet plus its ID, unless it has one below.
networks:
  upstream:
    link: vlan1000
    ipv4:
      subnet: 10.100.0.0/24
      gateway: 10.100.0.254
      floating: 10.100.0.250
  cluster:
    link: vlan1001
    ipv4:
      subnet: 10.0.0.0/24
      floating: 10.0.0.254
  storage:
    link: vlan1002
    ipv4:
      subnet: 10.0.1.0/24

# A node without `system_disk` runs from memory. Disks with data of PVC stay untouched until `wipe`
# or `overwrite` names them, which destroys the data.
nodes:
  - id: 1
    name: hv1
    bmc: {address: 10.100.0.101, user: host, secret: bmc}
    # CHANGE: enter a MAC address and the disks of hv1
    # match: {mac: ["MAC"]}
    # system_disk: {serial: SERIAL}
    # osds: [{disk: {serial: SERIAL}}]
  - id: 2
    name: hv2
    bmc: {address: 192.168.100.102, user: host, secret: bmc}
    # CHANGE: enter a MAC address and the disks of hv2
    # match: {mac: ["MAC"]}
    # system_disk: {serial: SERIAL}
    # osds: [{disk: {serial: SERIAL}}]
  - id: 3
    name: hv3
    bmc: {address: 192.168.100.103, user: host, secret: bmc}
    # CHANGE: enter a MAC address and the disks of hv3
    # match: {mac: ["MAC"]}
    # system_disk: {serial: SERIAL}
    # osds: [{disk: {serial: SERIAL}}]

# CHANGE: if VMs use bridged networks, enter their VLAN IDs
# vm_networks: {trunks: {lan: {link: bond0, vlans: [100-199]}}}

# BGP routers, in the same AS as the cluster. Add `bfd: false` to those without BFD.
frr:
  asn: 65500
  peers:
    - {address: 10.100.0.254}

# Port and names of the metrics differ from those of PVC.
metrics:
  network: upstream

# CHANGE: enter a public key, or SSH is off
# ssh: {keys: [KEY]}
