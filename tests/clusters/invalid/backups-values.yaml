# Wrong and missing values of targets and schedules.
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
  - {id: 1, name: a}
  - {id: 2, name: b}
  - {id: 3, name: c}
  - {id: 4, name: d}
backups:
  targets:
    url: {nfs: "nfs://nas/backups"}
    both: {nfs: "nas:/backups", s3: "https://s3.example.net/b"}
    device: {disk: /dev/sdb, rate: 1KB}
    cloud: {s3: "https://s3.example.net", node: 1}
    other: {nfs: "nas:/backups", from: cellar, verify_every: 7d}
  schedules:
    fast: {every: 5s}
