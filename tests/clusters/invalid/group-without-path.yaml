# A group of Keycloak without its path. The record for ACME is in another zone, which is right.
version: 1
cluster: {name: lab, domain: lab.example.net}
coordinators: [1, 2, 3]
links:
  lan: {nic: {driver: virtio_net}}
networks:
  upstream:
    link: lan
    ipv4: {subnet: 10.0.0.0/24, gateway: 10.0.0.254, floating: 10.0.0.250}
  cluster: {same_as: upstream}
  storage: {same_as: upstream}
nodes:
  - {id: 1, name: a}
  - {id: 2, name: b}
  - {id: 3, name: c}
api:
  name: cloud.example.net
  acme:
    directory: https://10.0.0.52/directory
    dns: {server: 10.0.0.53, zone: acme.example.org, cname: _cloud.acme.example.org, key: acme, secret: acme}
  oidc:
    issuer: https://10.0.0.54/realms/staff
    client_id: trilith
    roles: {owner: [/cloud-owners], admin: [ops]}
