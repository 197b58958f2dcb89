ceph-mgr@n1.service:
  reads:
    /etc/ceph/ceph.conf: restart
    /run/trilith/ceph/mgr.n1.keyring: restart-at-once
    /run/trilith/ceph/monitors.keyring: nothing
  needs:
  - /run/trilith/permits/ceph-mgr
  permits:
  - /run/trilith/permits/ceph-restart
  limits: {}
ceph-mon@n1.service:
  reads:
    /etc/ceph/ceph.conf: restart
    /run/trilith/ceph/mon.keyring: restart-at-once
  needs:
  - /run/trilith/permits/ceph-mon
  permits:
  - /run/trilith/permits/ceph-restart
  limits:
    cpu_weight: 1000
    io_weight: 1000
chrony.service:
  reads:
    /etc/chrony/chrony.conf: restart
  needs: []
  permits: []
  limits: {}
frr.service:
  reads:
    /etc/frr/daemons: restart
    /etc/frr/frr.conf: reload
  needs: []
  permits: []
  limits:
    cpu_weight: 1000
    io_weight: 1000
libvirtd.service:
  reads:
    /etc/libvirt/libvirtd.conf: restart
    /etc/libvirt/qemu.conf: restart
    /run/trilith/libvirt/: restart
  needs: []
  permits: []
  limits: {}
machine.slice:
  reads: {}
  needs: []
  permits: []
  limits: {}
  without:
    coordinator: true
    osds:
      hdd: 0
      ssd: 1
      nvme: 0
nftables.service:
  reads:
    /etc/nftables.conf: reload
  needs: []
  permits: []
  limits: {}
patroni.service:
  reads:
    /run/trilith/patroni/: reload
  needs:
  - /run/trilith/permits/patroni
  permits: []
  limits:
    cpu_weight: 1000
    io_weight: 1000
prometheus.service:
  reads:
    /run/trilith/prometheus/: restart
  needs:
  - /run/trilith/prometheus/web.yml
  permits: []
  limits: {}
systemd-journald.service:
  reads:
    /etc/systemd/journald.conf.d/60-trilith.conf: restart
  needs: []
  permits: []
  limits: {}
trilith-api.service:
  reads:
    /run/trilith/api/: restart
  needs:
  - /run/trilith/api/settings.json
  permits: []
  limits: {}
trilith-controller.service:
  reads:
    /run/trilith/controller/: restart
  needs:
  - /run/trilith/controller/settings.json
  permits: []
  limits: {}
trilith-hostname.service:
  reads:
    /etc/hostname: reload
  needs: []
  permits: []
  limits: {}
trilith-keeper.service:
  reads:
    /run/trilith/keeper/: restart
  needs:
  - /run/trilith/keeper/settings.json
  permits: []
  limits: {}
trilith-monitor.service:
  reads:
    /run/trilith/monitor/: restart
  needs:
  - /run/trilith/monitor/settings.json
  permits: []
  limits: {}
trilith-network.service:
  reads:
    /run/trilith/network/: restart
  needs:
  - /run/trilith/network/settings.json
  permits: []
  limits: {}
zookeeper.service:
  reads:
    /etc/zookeeper/java.env: restart
    /etc/zookeeper/zoo.cfg: restart
    /run/trilith/zookeeper/: restart
  needs:
  - /run/trilith/permits/zookeeper
  permits:
  - /run/trilith/permits/zookeeper-restart
  limits:
    cpu_weight: 1000
    io_weight: 1000
ceph-osd@.service:
  folder: /var/lib/ceph/osd
  prefix: ceph-
  unit:
    reads:
      /etc/ceph/ceph.conf: restart
    needs:
    - /var/lib/ceph/osd/ceph-%i/ready
    permits:
    - /run/trilith/permits/ceph-restart
    stays_down:
    - /run/trilith/osds/down-%i
    limits:
      memory_low: 4294967296
      cpu_weight: 400
      io_weight: 400
trilith-osd@.service:
  folder: /run/trilith/osds
  prefix: disk-
  unit:
    reads: {}
    needs:
    - /run/trilith/osds/disk-%i/request
    permits: []
    limits: {}
