# yaml-language-server: $schema=cluster.schema.json
# Converted from a pvc-ansible inventory. Complete every line marked CHANGE, then run
# `trilith config check`. Keep this file in git: the secrets are in secrets.age.
version: 1

cluster:
  name: site-a
  domain: north.example.net

# IDs of the nodes that run ZooKeeper, the Ceph monitors and Patroni.
coordinators: [1]

time:
  servers: [time.north.example.net]

# CHANGE: the inventory has no recursive_dns_servers: enter your servers
# dns: {servers: [ADDRESS]}

# CHANGE: check the names of the NICs, which may differ under Debian 13
links:
  port0: {nic: {name: eno1}}

# A node's address is the subnet plus its ID, unless it has one below.
networks:
  upstream:
    link: port0
    ipv4:
      subnet: 10.7.0.0/24
      gateway: 10.7.0.254
      floating: 10.7.0.250
  cluster: {same_as: upstream}
  storage: {same_as: upstream}

# A node without `system_disk` runs from memory. Disks with data of PVC stay untouched until `wipe`
# or `overwrite` names them, which destroys the data.
nodes:
  - id: 1
    name: hv1
    bmc: {address: lom1, user: "1234", secret: bmc}
    # CHANGE: write the IP address or the full DNS name in `bmc` above
    networks:
      upstream: {ipv4: {address: 10.7.0.11}}
    # CHANGE: halve the reserved CPUs if a core has only one thread
    reserve: {cpus: 12}
    system_disk: {id: ata-DISK_1}
    # CHANGE: enter a MAC address and the disks of hv1
    # match: {mac: ["MAC"]}
    # osds: [{disk: {serial: SERIAL}}]
  - id: 2
    name: hv2
    bmc: {address: 10.7.1.2, user: power, secret: bmc-2}
    networks:
      # CHANGE: no upstream address in PVC: check that subnet + 2 is free
      upstream: {}
    # CHANGE: halve the reserved CPUs if a core has only one thread
    reserve: {cpus: 6}
    # CHANGE: enter a MAC address and the disks of hv2
    # match: {mac: ["MAC"]}
    # system_disk: {serial: SERIAL}
    # osds: [{disk: {serial: SERIAL}}]

ceph:
  osd_memory: 2GiB

zookeeper:
  heap: 384MiB

# BGP routers, in the same AS as the cluster. Add `bfd: false` to those without BFD.
frr:
  asn: 65001
  peers:
    - {address: 10.9.0.1, multihop: true}

# SSH keys that may log in as root.
ssh:
  keys:
    - "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAILM+rvN+ot98qgEN796jTiQfZfG1KaT0PtFDJ/XFSqti alice"
