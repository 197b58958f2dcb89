# One network on one NIC, and nodes that differ. Every secret contains the word "hush".
site: north
local_domain: "{{ site }}.example.net"
ntp_servers: ["time.{{ local_domain }}"]
enable_prometheus_exporters: no
staff:
  - name: alice
    keys:
      - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAILM+rvN+ot98qgEN796jTiQfZfG1KaT0PtFDJ/XFSqti alice
      - ssh-ed25519 lost laptop
      - hush-not-a-key
    removed: [ssh-ed25519 lost]
admin_users: "{{ staff }}"
networks:
  upstream: &lan {device: eno1, type: nic, subnet: 10.7.0.0, netmask: 255.255.255.0,
    gateway_ip: 10.7.0.254, floating_ip: 10.7.0.250/24}
  cluster: *lan
  storage: *lan
pvc_nodes:
  - hostname: hv1.north.example.net
    node_id: 1
    is_coordinator: True
    upstream_ip: 10.7.0.11
    ipmi: {host: lom1, user: "1234", password: !unsafe "hush{{one"}
    cpu_tuning: {osd_cpus: 4}
  - hostname: hv2
    node_id: 2
    upstream_ip: ""
    ipmi_host: 10.7.1.2
    ipmi_user: power
    ipmi_password: !vault |
      $ANSIBLE_VAULT;1.1;AES256
      hush
cpu_tuning: {enabled: yes, nodes: {system_cpus: 2, osd_cpus: 1}}
pvc_routers: ["", 10.9.0.1]
pvc_osd_memory_limit: 2147483648
pvc_zookeeper_heap_limit: 384m
bootstrap:
  "52:54:00:00:00:01":
    node: {hostname: hv1}
    config: {system_disks: [/dev/disk/by-id/ata-DISK_1], release: bookworm}
    bmc: {password: hush-factory}
  "52:54:00:00:00:02":
    node: {hostname: hv2}
    config: {system_disks: [/dev/sda]}
