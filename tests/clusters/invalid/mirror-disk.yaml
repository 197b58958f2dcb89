# Mirrors that cannot work.
version: 1
cluster: {name: attic, domain: attic.example.net}
coordinators: [1, 2, 3]
links:
  lan: {nic: {driver: igc}}
networks:
  upstream: {link: lan, ipv4: {subnet: 10.33.0.0/24, gateway: 10.33.0.254}}
  cluster: {same_as: upstream}
  storage: {same_as: upstream}
nodes:
  - {id: 1, name: a, mirror_disk: {serial: A2}}
  - {id: 2, name: b, system_disk: {serial: B1}, mirror_disk: {serial: B1}}
  - {id: 3, name: c, system_disk: {kind: nvme}, mirror_disk: {kind: nvme}, osds: [{system_size: 64GiB}]}
  - {id: 4, name: d, system_disk: {serial: D1}, mirror_disk: {kind: ssd}, osds: [{disk: {kind: ssd, min_size: 1TB}}]}
