# Every key of the cluster file, with a typical value. The examples and the order of the keys in docs/reference/cluster-file.md come from this file.
version: 1

cluster:
  name: attic
  domain: attic.example.net

coordinators: [1, 2, 3]

time:
  servers: [ntp1.example.net, 192.0.2.1]

dns:
  servers: [192.0.2.53, "2001:db8::53"]
  publish:
    server: 192.0.2.53
    port: 53
    key: trilith
    algorithm: hmac-sha512
    secret: dns
    zones: [example.net, 20.10.in-addr.arpa]
    networks: {front: vms.example.net}
    inherit: [e8d58606b5dc4a39]

links:
  nic0:
    nic: {name: enp65s0f0}
    card: {tso: false, gro: false, fec: rs, firmware_lldp: false}
  nic1:
    nic: {path: "0000:41:00.1"}
  front:
    bond: {mode: 802.3ad, ports: [nic0, nic1], lacp_rate: fast, hash_policy: layer3+4}
    mtu: 9000
  up:
    vlan: {parent: front, id: 30}
    mtu: 1500
  store0:
    nic: {driver: ixgbe}
  store:
    bridge: {ports: [store0], stp: true}
  sfp:
    nic: {name: enp66s0f0}
  mesh0:
    nic: {name: enp67s0f0}
  mesh1:
    nic: {name: enp67s0f1}
  mesh2:
    nic: {name: enp67s0f2}

networks:
  upstream:
    link: up
    mtu: 1500
    ipv4:
      subnet: 192.0.2.0/24
      gateway: 192.0.2.254
      on_link: false
      floating: 192.0.2.250
      offset: 30
      routes: [{to: 10.8.0.0/16, via: 192.0.2.253}]
      racks: {r4: {subnet: 10.4.0.0/24, gateway: 10.4.0.1}}
    ipv6:
      subnet: "2001:db8::/64"
      gateway: "fe80::1"
      on_link: false
      floating: "2001:db8::250"
      offset: 256
      routes: [{to: "fd08::/48", via: "fe80::2"}]
      racks: {r4: {subnet: "fd04::/64", gateway: "fe80::1"}}
  cluster:
    same_as: upstream
  storage:
    ring: [mesh0, mesh1, mesh2]
    ipv4: {subnet: 10.0.2.0/24}

node_defaults:
  system_disk: {kind: ssd, max_size: 500GB}
  mirror_disk: {kind: ssd, max_size: 500GB}
  encrypt_var: true
  network_boot_first: true
  osds:
    - disk: {kind: hdd, min_size: 16TB}
      count: 8
      per_disk: 1
      class: hdd
      db: {disk: {kind: nvme}, size: 160GiB}
      encrypted: true
      overwrite: [ZL2ABCDE]
      auto_replace: true
  reserve: {cpus: 6, memory: 65GiB}
  labels: {site: cellar}
  bmc: {user: trilith, secret: bmc}

nodes:
  - id: 1
    name: hv1
    match:
      mac: ["52:54:00:00:01:00"]
      serial: 7XKQ1N3
      uuid: 4c4c4544-0035-5a10-8051-b9c04f4d3232
      tpm: BMrUWaKAArY5TNAMFX4A9d3lz1yIAmnTEQ/yuVyRbV9xR0E5Rhy5e9ke2fDy4Mbr2F3RmEmFMTzzy2fcpR2y6WU=
    links:
      nic0: {nic: {mac: "52:54:00:00:01:00"}}
      store: {absent: true}
      mesh0: {nic: {mac: "52:54:00:00:01:01"}}
    networks:
      upstream:
        link: up
        mtu: 1500
        ipv4: {address: 192.0.2.11, subnet: 192.0.2.0/24, gateway: 192.0.2.254}
        ipv6: {address: "2001:db8::11", subnet: "2001:db8::/64", gateway: "fe80::1"}
      storage: {ipv4: {address: 10.0.2.11}}
    system_disk: {serial: S4EVNX0R123456}
    wipe: [S4EVNX0R123456]
    osds: [{disk: {kind: hdd}}, {system_size: 64GiB, class: hdd}]
    reserve: auto
    runs_vms: false
    witness: false
    labels: {rack: r1}
    bmc:
      address: 192.0.2.101
      protocol: redfish
      fingerprint: 5b0e6c1f3a9d47e28c64f1b07d3a95e2c8f4106b9e7d25a3c1f08b64d7e92a35
    outlets: [{agent: apc-snmp, address: 192.0.2.20, number: 7, user: trilith, secret: pdu}]
  - id: 2
    name: hv2
    match: {serial: 7XKQ2N3}
    system_disk: {id: nvme-SAMSUNG_MZQL21T9HCJR-00A07_S64GNX0R401234}
    vm_devices: {gpu: "0000:41:00.0", dongle: "0403:6001", front: "1-2"}
    labels: {rack: r2}
  - id: 3
    name: hv3
    match: {serial: 7XKQ3N3}
    system_disk: {path: pci-0000:01:00.0-nvme-1, transport: nvme}
    mirror_disk: {path: pci-0000:02:00.0-nvme-1}
    encrypt_var: false
    network_boot_first: false
    labels: {rack: r3}
  - id: 4
    name: hv4
    match: {serial: 7XKQ4N3}
    links:
      front: {bond: {mode: active-backup, ports: [nic0, nic1], primary: nic0}}
    var_disk: {wwn: "0x5002538e40b12345", model: Samsung SSD 870}
    encrypt_var: false
    labels: {rack: r4}

vms: {survive: 1, balance: auto, move_bandwidth: 500MiB, emulation: true}

pvc:
  clients: [192.0.2.0/24]
  networks: {office: 100}
  pools: {machines: [vms, fast]}

vm_networks:
  trunks:
    lan: {link: front, vlans: [100-199, 210]}
    fast: {link: sfp, vlans: [300-399], virtual_functions: 16}
  vnis: 10000-19999
  routed: [203.0.113.0/24, "2001:db8:1::/48"]
  nat: true

ceph:
  public_network: storage
  cluster_network: storage
  failure_domain: rack
  pool: {size: 3, min_size: 2, class: hdd}
  erasure: {data: 2, parity: 2}
  rebuild_reserve: false
  osd_memory: 6GiB

postgres:
  port: 5432
  max_connections: 300
  shared_buffers: 2GiB
  patroni: {ttl: 20s, loop_wait: 5s, retry_timeout: 5s, max_lag: 1MiB, synchronous: true}

zookeeper: {tick: 500ms, init_limit: 40, sync_limit: 6, max_connections: 60, heap: 1GiB}

backups:
  targets:
    nas1: {nfs: "nas.example.net:/backups", rate: 50MB, verify_every: 7d}
    nas2: {nfs: "[2001:db8::5]:/backups"}
    usb: {disk: /dev/disk/by-label/backups, node: 3}
    cloud: {s3: "https://s3.example.net/backups", region: eu-central-1, secret: s3-cloud, verify: false}
    past: {s3: "https://s3.example.net/backups", region: eu-central-1, secret: s3-cloud, as_of: "2026-12-24T18:00:00Z"}
    private:
      s3: "https://store.example.net/backups"
      secret: s3-cloud
      authority: |
        -----BEGIN CERTIFICATE-----
        MIIBeTCCAR+gAwIBAgIUc+Os1IuaBtt6sBZJGWJf5Gm//qMwCgYIKoZIzj0EAwIw
        EjEQMA4GA1UEAwwHZXhhbXBsZTAeFw0yNjEyMzExNTI2MjBaFw00NjEyMjYxNTI2
        MjBaMBIxEDAOBgNVBAMMB2V4YW1wbGUwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNC
        AAQGF6bvihJpHvMaX9F49vUYIQjGbVfK4zgDThZBZj7p9VQhoNvEZBhr+SxB9jA0
        J1OI/jdQ54m958t2gsnOyeuxo1MwUTAdBgNVHQ4EFgQUM1ontv13BkpC3qtg1VDZ
        ibxYUCcwHwYDVR0jBBgwFoAUM1ontv13BkpC3qtg1VDZibxYUCcwDwYDVR0TAQH/
        BAUwAwEB/zAKBggqhkjOPQQDAgNIADBFAiEAsw8epy0dR5VETwV4vkOJxrtgYwFN
        nDADA8J6dAxV36MCIDvVpaEUqpEMEZkdLa3QsqP0h4a4GF1o3TBjij8QQFAl
        -----END CERTIFICATE-----
    other: {nfs: "nas.example.net:/backups", from: cellar, key: cellar-backup-key}
  schedules:
    nightly:
      to: nas1
      labels: {tier: gold}
      every: 1d
      at: "02:00"
      keep: {last: 3, daily: 7, weekly: 4, monthly: 6}
      prove: true
  not_needed: {labels: {tier: test}}

frr:
  asn: 4200000030
  peers:
    - {address: 192.0.2.254, asn: 64900, secret: bgp-core, bfd: true, multihop: false}
  bfd: {multiplier: 3, receive: 150ms, transmit: 150ms}

update:
  source: https://releases.example.net/trilith
  trust: 8f434346648f6b96df89dda901c5176b10a6d83961dd3c1ac88b59b2dc327aa4
  channel: stable
  window: {days: [sat, sun], from: "02:00", to: "05:00"}
  trial: 20m

logging:
  remote: {address: "logs.example.net:6514", protocol: syslog-tls}
  keep: 4GiB

metrics: {network: cluster, port: 9555}

alerts:
  wait: 2m
  repeat: 12h
  heartbeat: {secret: heartbeat-url, every: 10m}
  receivers:
    ops:
      mail: {server: "mail.example.net:587", encryption: starttls, secret: smtp, oauth: "https://login.example.net/token", from: cloud@example.net, to: [ops@example.net]}
    pager: {webhook: {secret: pager-url}, urgency: outage}
    tickets: {webhook: {url: "https://tickets.example.net/hook", format: json, auth_secret: tickets}}
    nms: {snmp: {server: "nms.example.net:162", user: trilith, secret: snmp-traps}}
    siem: {syslog: {address: "siem.example.net:6514", protocol: syslog-tls}}

availability: {fencing: true, fence_after: 90s, boot_time: 20m}

ups:
  server: {address: 192.0.2.9, port: 3493, name: rack1, user: trilith, secret: ups}
  attached: {node: 1, driver: nutdrv_qx, options: {offdelay: 180}}
  command: shutdown.reboot 1
  after: 10m
  min_charge: 50

snmp: {clients: [192.0.2.7/32, "2001:db8:7::/64"], user: nms, secret: snmp}

history: {metrics: 90d, metrics_size: 8GiB, events: 180d}

api:
  name: cloud1.example.net
  acme:
    directory: https://ca.example.net/acme/directory
    authority: |
      -----BEGIN CERTIFICATE-----
      MIIBeTCCAR+gAwIBAgIUc+Os1IuaBtt6sBZJGWJf5Gm//qMwCgYIKoZIzj0EAwIw
      EjEQMA4GA1UEAwwHZXhhbXBsZTAeFw0yNjEyMzExNTI2MjBaFw00NjEyMjYxNTI2
      MjBaMBIxEDAOBgNVBAMMB2V4YW1wbGUwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNC
      AAQGF6bvihJpHvMaX9F49vUYIQjGbVfK4zgDThZBZj7p9VQhoNvEZBhr+SxB9jA0
      J1OI/jdQ54m958t2gsnOyeuxo1MwUTAdBgNVHQ4EFgQUM1ontv13BkpC3qtg1VDZ
      ibxYUCcwHwYDVR0jBBgwFoAUM1ontv13BkpC3qtg1VDZibxYUCcwDwYDVR0TAQH/
      BAUwAwEB/zAKBggqhkjOPQQDAgNIADBFAiEAsw8epy0dR5VETwV4vkOJxrtgYwFN
      nDADA8J6dAxV36MCIDvVpaEUqpEMEZkdLa3QsqP0h4a4GF1o3TBjij8QQFAl
      -----END CERTIFICATE-----
    contact: ops@example.net
    dns: {server: 192.0.2.53, port: 53, zone: example.net, cname: cloud.acme.example.net, key: acme, algorithm: hmac-sha512, secret: acme}
  oidc:
    issuer: https://id.example.net/realms/staff
    client_id: trilith
    secret: oidc
    authority: |
      -----BEGIN CERTIFICATE-----
      MIIBeTCCAR+gAwIBAgIUc+Os1IuaBtt6sBZJGWJf5Gm//qMwCgYIKoZIzj0EAwIw
      EjEQMA4GA1UEAwwHZXhhbXBsZTAeFw0yNjEyMzExNTI2MjBaFw00NjEyMjYxNTI2
      MjBaMBIxEDAOBgNVBAMMB2V4YW1wbGUwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNC
      AAQGF6bvihJpHvMaX9F49vUYIQjGbVfK4zgDThZBZj7p9VQhoNvEZBhr+SxB9jA0
      J1OI/jdQ54m958t2gsnOyeuxo1MwUTAdBgNVHQ4EFgQUM1ontv13BkpC3qtg1VDZ
      ibxYUCcwHwYDVR0jBBgwFoAUM1ontv13BkpC3qtg1VDZibxYUCcwDwYDVR0TAQH/
      BAUwAwEB/zAKBggqhkjOPQQDAgNIADBFAiEAsw8epy0dR5VETwV4vkOJxrtgYwFN
      nDADA8J6dAxV36MCIDvVpaEUqpEMEZkdLa3QsqP0h4a4GF1o3TBjij8QQFAl
      -----END CERTIFICATE-----
    scopes: [profile, groups]
    groups_claim: roles
    roles: {viewer: [staff], user: [developers], admin: [operations], owner: [cloud-owners]}

ssh:
  keys: [ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAILM+rvN+ot98qgEN796jTiQfZfG1KaT0PtFDJ/XFSqti alice]
