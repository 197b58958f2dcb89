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
    vm_devices: {gpu: "41:00.0", video: "0000:41:00.0", nic: "03:00.0"}
