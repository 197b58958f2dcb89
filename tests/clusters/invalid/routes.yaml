# Static routes that cannot work.
version: 1
cluster: {name: attic, domain: attic.example.net}
coordinators: [1, 2, 3]
links:
  lan: {nic: {driver: igc}}
networks:
  upstream: {link: lan, ipv4: {subnet: 10.33.0.0/24, gateway: 10.33.0.254}}
  cluster:
    link: lan
    ipv4:
      subnet: 10.77.0.0/24
      routes:
        - {to: 10.88.0.0/16, via: 10.77.0.9}
        - {to: 10.88.0.0/16, via: 10.77.0.8}
        - {to: 0.0.0.0/0, via: 10.77.0.9}
        - {to: 10.89.0.1/16, via: 10.77.0.9}
        - {to: 10.33.0.0/25, via: 10.77.0.9}
        - {to: 10.90.0.0/16, via: 10.78.0.9}
        - {to: 10.91.0.0/16, via: 10.77.0.2}
        - {to: 10.92.0.0/16}
  storage: {same_as: upstream}
nodes:
  - {id: 1, name: a}
  - {id: 2, name: b}
  - {id: 3, name: c}
