# The cluster for the tests of the networks of VMs. Node 3 is off.
version: 1
cluster: {name: nets, domain: nets.example.net}
coordinators: [1, 2, 3]
dns: {servers: [192.0.2.254]}
links:
  up0: {nic: {name: up0}}
  cl0: {nic: {name: cl0}}
  trunk0: {nic: {name: trunk0}}
networks:
  upstream:
    link: up0
    ipv4: {subnet: 192.0.2.0/24, gateway: 192.0.2.254, floating: 192.0.2.250}
    ipv6: {subnet: "2001:db8::/64", gateway: "2001:db8::fe"}
  cluster: {link: cl0, ipv4: {subnet: 10.0.1.0/24}}
  storage: {same_as: cluster}
nodes:
  - {id: 1, name: n1}
  - {id: 2, name: n2}
  - {id: 3, name: n3}
  - {id: 4, name: n4}
  - {id: 5, name: n5}
vm_networks:
  trunks:
    lan: {link: trunk0, vlans: [100-199]}
  routed: [203.0.113.0/24, "2001:db8:1::/48"]
frr:
  asn: 65001
  peers:
    - {address: 192.0.2.254, asn: 65000}
    - {address: "2001:db8::fe", asn: 65000}
  # Fifteen daemons of FRR share an emulated processor.
  bfd: {multiplier: 50, receive: 2s, transmit: 2s}
