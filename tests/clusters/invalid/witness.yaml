# Two witnesses, one of them with the work of a server.
version: 1
cluster: {name: lab, domain: lab.example.net}
coordinators: [1, 2, 3]
links: {lan: {nic: {driver: virtio_net}}}
networks:
  upstream: {link: lan, ipv4: {subnet: 10.0.0.0/24}}
  cluster: {same_as: upstream}
  storage: {same_as: upstream}
nodes:
  - {id: 1, name: a}
  - {id: 2, name: b, witness: true}
  - {id: 3, name: c, witness: true, runs_vms: true, osds: [{disk: {kind: nvme}}]}
  - {id: 4, name: d, witness: true}
ceph: {pool: {size: 1}}
