# Published names without a secret, and outside of the zones.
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
dns:
  publish:
    server: 10.0.0.53
    key: my key
    algorithm: hmac-md5
    zones: [example.net]
    networks: {front: vms.anexample.net}
    inherit: [lab]
