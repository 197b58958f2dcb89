# Targets and schedules that name what they cannot use.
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
    usb: {disk: /dev/disk/by-label/backups, node: 4}
    nas: {nfs: "nas:/backups"}
    same: {nfs: "nas:/backups"}
    other: {nfs: "nas:/backups", from: cellar, key: cellar-key}
  schedules:
    lost: {to: tape}
    foreign: {to: other}
