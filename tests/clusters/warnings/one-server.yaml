# One server that does everything, and gives a PCI device to VMs.
version: 1
cluster: {name: single, domain: single.example.net}
coordinators: [1]
time: {servers: [10.10.0.254]}
links: {lan: {nic: {mac: "52:54:00:00:01:00"}}}
networks:
  upstream: {link: lan, ipv4: {subnet: 10.10.0.0/24, gateway: 10.10.0.254}}
  cluster: {same_as: upstream}
  storage: {same_as: upstream}
nodes:
  - id: 1
    name: hv1
    osds: [{disk: {serial: DATA}}]
    reserve: {cpus: 1, memory: 4GiB}
    vm_devices: {spare: "00:1e.0"}
ceph:
  pool: {size: 1, min_size: 1}
