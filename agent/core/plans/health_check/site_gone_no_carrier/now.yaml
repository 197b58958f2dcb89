booted: true
links: {eth0: no-carrier, eth1: no-carrier}
status:
  version: '2.0'
  node: {cluster: lab, id: 1, name: n1}
  bundle: {source: /var/lib/trilith/bundle.cred, problems: []}
  peers: {n2: {since: 1795264100, silent: '10.0.0.2:29810: no answer'}, n3: {since: 1795264100, silent: '10.0.0.3:29810: no answer'}}
  subjects:
    ceph: {state: degraded, problems: [{object: mon.n1, reason: 'is not in quorum: probing'}], since: 1795264100, has_converged: true, has_settled: true, steps_applied: 0, passes: 1, last_pass_us: 900, details: {members: {n1: out of quorum}, values: {members: {n1: out of quorum}}}}
    frr: {state: degraded, problems: [{object: n2, reason: 'is not established (Active)'}], since: 1795264100, has_converged: true, has_settled: true, steps_applied: 0, passes: 1, last_pass_us: 900, details: {role: route reflector, members: {n2: active, router1: active}, values: {sessions: {n2: {state: active}, router1: {state: active}}}}}
    libvirt: {state: converged, since: 1795264100, has_converged: true, has_settled: true, steps_applied: 0, passes: 1, last_pass_us: 900, details: {more: {kvm: works, libvirt: 11.3.0, machines: '2 running, 2 defined', qemu: 10.0.13}, values: {libvirt: {version: 11.3.0, qemu: 10.0.13, running_vms: 2, defined_vms: 2}, kvm: {works: true}}}}
    network: {state: degraded, problems: [{object: eth0, reason: no carrier}, {object: eth1, reason: no carrier}], since: 1795264100, has_converged: true, has_settled: true, steps_applied: 0, passes: 1, last_pass_us: 900}
    osds: {state: degraded, problems: [{object: sdb, reason: its OSD 7 is booting}], since: 1795264100, has_converged: true, has_settled: true, steps_applied: 0, passes: 1, last_pass_us: 900, details: {more: {nvme1n1: 'osd 3, booting', sdb: 'osd 7, booting'}, values: {osds: [{number: 3, disk: nvme1n1, state: booting}, {number: 7, disk: sdb, state: booting}]}}}
    patroni: {state: degraded, problems: [{object: cluster, reason: no leader}], since: 1795264100, has_converged: true, has_settled: true, steps_applied: 0, passes: 1, last_pass_us: 900, details: {members: {n1: stopped}, values: {members: {n1: stopped}}}}
    services: {state: converged, since: 1795264100, has_converged: true, has_settled: true, steps_applied: 0, passes: 1, last_pass_us: 900}
    zookeeper: {state: degraded, problems: [{object: server, reason: not serving}], since: 1795264100, has_converged: true, has_settled: true, steps_applied: 0, passes: 1, last_pass_us: 900, details: {members: {n1: not serving}, values: {members: {n1: not serving}}}}
