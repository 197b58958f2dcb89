# Mistakes in rules that share the system disk.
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
nodes:
  - {id: 1, name: a, osds: [{system_size: 64GiB}]}
  - {id: 2, name: b, system_disk: {kind: nvme}, osds: [{system_size: 8GiB}]}
  - {id: 3, name: c, system_disk: {kind: nvme}, osds: [{system_size: 64GiB, per_disk: 2}]}
  - {id: 4, name: d, system_disk: {kind: nvme}, osds: [{system_size: 64GiB, disk: {kind: hdd}}]}
  - {id: 5, name: e, osds: [{disk: {kind: hdd}, auto_replace: sometimes}]}
