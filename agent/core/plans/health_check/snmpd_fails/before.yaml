version: '2.0'
from: '1.0'
limit: 900
parts:
  node: n1
  links: [eth0, eth1]
  network: []
  services: []
  zookeeper: follower
  ceph: peon
  osds: ['3', '7']
  patroni: replica
  bgp: [n2, router1]
  libvirt: true
  kvm: true
  peers: [n2, n3]
