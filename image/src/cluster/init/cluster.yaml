# yaml-language-server: $schema=cluster.schema.json
# With this line, editors complete and check the file. `trilith config schema > cluster.schema.json` creates the schema.
#
# Cluster CLUSTER_NAME: an example with three nodes that have one NIC each. `trilith discover` completes it.
# By hand, change every line marked CHANGE, then run
#   trilith config check               reports every problem, with line and reason
#   trilith config explain --node 1    shows everything that follows from this file for one node
#
# The addresses in this example are reserved for documentation (RFC 5737) and lead nowhere.
#
# Keep this file in git: it contains no secrets. They are in secrets.age, which is encrypted.
# Other files of this folder do contain secrets, such as node bundles: .gitignore keeps them out of git.
version: 1

cluster:
  name: "CLUSTER_NAME"
  domain: CLUSTER_NAME.internal # CHANGE if you have your own domain: node hv1 is hv1.CLUSTER_NAME.internal

# IDs of the nodes that run ZooKeeper, the Ceph monitors and Patroni. With three of them, one may fail.
coordinators: [1, 2, 3]

time:
  servers: [192.0.2.254] # CHANGE: NTP servers; without any, the coordinators agree on a time among themselves
dns:
  servers: [192.0.2.254] # CHANGE: DNS resolvers

# Network links that every node has. Each node names the NIC of `lan` below.
links:
  lan:
    mtu: 1500

networks:
  upstream:
    link: lan
    ipv4:
      subnet: 192.0.2.0/24 # CHANGE: node 1 gets 192.0.2.1, node 2 gets 192.0.2.2, …
      gateway: 192.0.2.254 # CHANGE: your router
  # One network carries everything here. With more NICs or VLANs, give `cluster` and `storage` a link and a subnet each.
  cluster: {same_as: upstream}
  storage: {same_as: upstream}

# Settings that all nodes share.
node_defaults:
  # CHANGE for nodes without disks of their own below: the OS is installed on the only SSD of at most 300 GB. To choose
  # one disk exactly, use serial, wwn, model or path. A disk that is not blank is left alone until the node's
  # `wipe: [SERIAL]` names it. In VMs, virtual disks count as rotating: write `kind: hdd` here and below.
  system_disk: {kind: ssd, max_size: 300GB}
  # CHANGE likewise: Ceph gets the only NVMe disk of at least 400 GB.
  osds:
    - disk: {kind: nvme, min_size: 400GB}

# CHANGE: `trilith discover` enters your servers here, with their NICs and disks. By hand, write the MAC address of each
# server twice: `match` recognises the server, `links` chooses its NIC.
nodes:
  - id: 1
    name: hv1
    match: {mac: ["02:00:00:00:01:00"]}
    links: {lan: {nic: {mac: "02:00:00:00:01:00"}}}
  - id: 2
    name: hv2
    match: {mac: ["02:00:00:00:02:00"]}
    links: {lan: {nic: {mac: "02:00:00:00:02:00"}}}
  - id: 3
    name: hv3
    match: {mac: ["02:00:00:00:03:00"]}
    links: {lan: {nic: {mac: "02:00:00:00:03:00"}}}

# SSH keys that may log in as root; there is no password. The private half of the first key is in the secrets file:
# `trilith cluster secrets show ssh-admin` prints it. Any others are yours, from ~/.ssh.
ssh:
  keys:
    - SSH_PUBLIC_KEY

# A new VM is refused unless the VMs of any one node have room on the others.
vms: {survive: 1}

# Nothing is backed up until there is a target: an NFS share, an S3 store or a disk. See docs/guides/backups.md.
# backups:
#   targets:
#     nas: {nfs: "192.168.10.20:/backups"}
#   schedules:
#     nightly: {to: nas}

# Nobody hears of a failure until there is a receiver. `trilith cluster secrets set smtp` asks for USER:PASSWORD.
# A cluster without power or network sends nothing. So it calls the URL in the secret `heartbeat-url`: let a service
# outside the site alert you when the calls stop. `heartbeat: {}` declines this.
# alerts:
#   heartbeat: {secret: heartbeat-url}
#   receivers:
#     ops:
#       mail: {server: "mail.example.net:587", secret: smtp, from: cloud@example.net, to: [ops@example.net]}

# The management controller (BMC) of a node goes below the node's `id`, to restart a server that hangs. Its password
# is a secret, which `trilith cluster secrets set bmc` asks for:
#   bmc: {address: 192.0.2.101, user: trilith, secret: bmc}
