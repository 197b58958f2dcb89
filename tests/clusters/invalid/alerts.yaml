# Receivers that could not work, or would send a password in plain text.
version: 1
cluster: {name: lab, domain: lab.example.net}
coordinators: [1]
links: {lan: {nic: {driver: virtio_net}}}
networks:
  upstream: {link: lan, ipv4: {subnet: 10.0.0.0/24}}
  cluster: {same_as: upstream}
  storage: {same_as: upstream}
nodes:
  - {id: 1, name: a}
  - {id: 2, name: b}
alerts:
  wait: 1s
  heartbeat: {every: 5m}
  receivers:
    none: {urgency: outage}
    plain: {mail: {server: "mail:25", encryption: none, secret: smtp, from: a@example.net, to: []}}
    named: {mail: {server: "mail:25", from: "Cloud <a@example.net>", to: [b@example.net]}}
    both: {webhook: {url: "https://example.net/", secret: hook}}
history: {metrics: 1h, metrics_size: 1MiB}
