# The metadata of node c gets no disk.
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
  bmc: {user: admin, secret: bmc}
  osds:
    - {disk: {kind: hdd}, count: 12, db: {disk: {kind: nvme}, size: 160GiB}, encrypted: true}
nodes:
  - {id: 1, name: a, bmc: {address: 10.9.0.1}}
  - {id: 2, name: b, bmc: {address: 10.9.0.2}}
  - {id: 3, name: c, bmc: {address: 10.9.0.3}, osds: [{disk: {kind: ssd}, class: hdd, db: {disk: {kind: ssd}, size: 9GiB}}]}
