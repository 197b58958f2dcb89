# With one part of parity, no node could restart.
version: 1
cluster: {name: lab, domain: lab.example.net}
coordinators: [1, 2, 3]
links:
  lan: {nic: {driver: virtio_net}}
networks:
  upstream:
    link: lan
    ipv4: {subnet: 10.0.0.0/24, gateway: 10.0.0.254}
  cluster: {same_as: upstream}
  storage: {same_as: upstream}
node_defaults: {osds: [{disk: {kind: hdd}}]}
nodes:
  - {id: 1, name: a}
  - {id: 2, name: b}
  - {id: 3, name: c}
ceph: {erasure: {data: 2, parity: 1}}
