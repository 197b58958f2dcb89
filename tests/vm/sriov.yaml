# Two nodes, each with a NIC that has three virtual functions.
version: 1
cluster: {name: fast, domain: fast.example.net}
coordinators: [1]
time: {servers: [10.10.0.254]}
networks:
  upstream: {link: lan, ipv4: {subnet: 10.10.0.0/24, gateway: 10.10.0.254}}
  cluster: {same_as: upstream}
  storage: {same_as: upstream}
nodes:
  - id: 1
    name: hv1
    links: {lan: {nic: {mac: "52:54:00:00:01:00"}}, fast: {nic: {mac: "52:54:00:00:01:01"}}}
  - id: 2
    name: hv2
    links: {lan: {nic: {mac: "52:54:00:00:02:00"}}, fast: {nic: {mac: "52:54:00:00:02:01"}}}
vm_networks:
  trunks:
    fast: {link: fast, vlans: [100-199], virtual_functions: 3}
