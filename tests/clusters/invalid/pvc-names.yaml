# Each number and each name of PVC has one meaning.
version: 1
cluster: {name: lab, domain: lab.example.net}
coordinators: [1]
links: {lan: {nic: {driver: virtio_net}}}
networks:
  upstream: {link: lan, ipv4: {subnet: 10.0.0.0/24}}
  cluster: {same_as: upstream}
  storage: {same_as: upstream}
nodes:
  - {id: 1, name: a}
  - {id: 2, name: b}
pvc:
  clients: [10.0.0.9/24]
  networks: {office: 100, shop: 100, lab: 0}
  pools: {machines: [vms], machines-hdd: [vms], fast: [machines]}
