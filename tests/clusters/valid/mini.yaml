# Three mini PCs with one disk for the system and for Ceph. The first has a bay with another disk.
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
node_defaults:
  system_disk: {kind: nvme}
  osds:
    - {system_size: 64GiB, encrypted: true}
nodes:
  - id: 1
    name: a
    osds:
      - {system_size: 64GiB, encrypted: true}
      - {disk: {kind: ssd}, per_disk: 2, auto_replace: true, encrypted: false}
  - {id: 2, name: b}
  - {id: 3, name: c}
