version: 1
cluster: {name: a, domain: a.example.net}
coordinators: [1]
links: {lan: {nic: {path: "0000:03:00.0"}}}
networks:
  upstream: {link: lan, ipv4: {subnet: 10.0.0.0/24}}
  cluster: {same_as: upstream}
  storage: {same_as: upstream}
nodes:
  - id: 1
    name: a
    vm_devices: {radio: "0a12:0001", stick: "0A12:0001", front: 1-2, left: 1-2}
