# Three nodes with VLANs on a bond. Every secret contains the word "hush".
cluster_group: default
local_domain: upstream.local
recursive_dns_servers: [8.8.8.8, 8.8.4.4]
root_password: hush-root
timezone_location: Europe/Oslo
site_login: {name: ops, word: hush-site}
ipmi:
  users:
    pvc: {username: host, password: hush-bmc}
    admin: {username: boss, password: "{{ root_password }}"}
  hosts:
    hv1: {hostname: lom1, address: 10.100.0.101, channel: 1}
    hv2: {address: 192.168.100.102}
    hv3: {address: 192.168.100.103}
networks:
  left: {device: enp1s0f0, type: nic, mtu: 9000, custom_options: [{command: login hush-shell}]}
  both: {device: bond0, type: bond, mtu: 9000,
    bond_mode: 802.3ad, bond_devices: [enp1s0f0, enp1s0f1], bond_rate: slow}
  upstream: {device: vlan1000, type: vlan, raw_device: bond0, mtu: 1500,
    subnet: 10.100.0.0, netmask: 24, floating_ip: 10.100.0.250, gateway_ip: 10.100.0.254}
  cluster: {device: vlan1001, type: vlan, raw_device: bond0,
    subnet: 10.0.0.0, netmask: 24, floating_ip: 10.0.0.254, colour: blue}
  storage: {device: vlan1002, type: vlan, raw_device: bond0,
    subnet: 10.0.1.0, netmask: 24, floating_ip: 10.0.1.254}
pvc_nodes:
  - &node {hostname: hv1, node_id: 1, is_coordinator: yes,
    upstream_ip: by-id, cluster_ip: by-id, storage_ip: by-id}
  - {<<: *node, hostname: hv2, node_id: 2, cluster_ip: 10.0.0.2}
  - {<<: *node, hostname: hv3, node_id: 3, ipmi_password: "{{ ipmi['users'].pvc.password }}"}
pvc_asn: "65500"
pvc_routers: ["{{ networks.upstream.gateway_ip }}"]
pvc_bridge_device: bond0
pvc_api_tokens: [{token: hush-token}]
pvc_autobackup: {enabled: yes}
pvc_upstream_mtu: "{{ networks.upstream.mtu }}"
pvc_cluster_device: eth7
