# One layout of OSDs on each node. The disk for the metadata has no space for a third OSD.
version: 1
cluster: {name: lab, domain: lab.example.net}
coordinators: [1]
time: {servers: [10.30.0.254]}
links: {lan: {nic: {name: eth0}}}
networks:
  upstream: {link: lan, ipv4: {subnet: 10.30.0.0/24, gateway: 10.30.0.254}}
  cluster: {same_as: upstream}
  storage: {same_as: upstream}
nodes:
  - {id: 1, name: n1, osds: [{disk: {path: bay0}, class: ssd, auto_replace: true}]}
  - {id: 2, name: n2, osds: [{disk: {path: bay0}, class: ssd, per_disk: 2}]}
  - id: 3
    name: n3
    osds:
      - {disk: {path: bay0}, class: ssd, db: {disk: {path: bay1}, size: 4GiB}, auto_replace: true}
      - {disk: {path: bay2}, class: ssd, db: {disk: {path: bay1}, size: 4GiB}}
