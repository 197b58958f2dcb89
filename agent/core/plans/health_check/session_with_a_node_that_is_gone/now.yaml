booted: true
links: {eth0: carrier, eth1: carrier}
status:
  version: '2.0'
  node: {cluster: lab, id: 1, name: n1}
  bundle: {source: /var/lib/trilith/bundle.cred, problems: []}
  peers: {n2: {since: 1795264100, silent: '10.0.0.2:29810: no answer'}, n3: {since: 1795264100}}
  subjects:
    ceph: {state: converged, since: 1795264100, has_converged: true, has_settled: true, steps_applied: 0, passes: 1, last_pass_us: 900, details: {role: leader, leader: n1, members: {n1: leader, n2: peon, n3: peon}, values: {members: {n1: leader, n2: peon, n3: peon}}}}
    frr: {state: degraded, problems: [{object: session with n2, reason: 'is not established (Active)'}], since: 1795264100, has_converged: true, has_settled: true, steps_applied: 0, passes: 1, last_pass_us: 900, details: {role: route reflector, members: {n2: active, router1: 'established since 2026-11-22T03:00:00Z'}, values: {sessions: {n2: {state: active}, router1: {state: established, since: 1795316400}}}}}
    libvirt: {state: converged, since: 1795264100, has_converged: true, has_settled: true, steps_applied: 0, passes: 1, last_pass_us: 900, details: {more: {kvm: works, libvirt: 11.3.0, machines: '2 running, 2 defined', qemu: 10.0.13}, values: {libvirt: {version: 11.3.0, qemu: 10.0.13, running_vms: 2, defined_vms: 2}, kvm: {works: true}}}}
    network: {state: converged, since: 1795264100, has_converged: true, has_settled: true, steps_applied: 0, passes: 1, last_pass_us: 900}
    osds: {state: converged, since: 1795264100, has_converged: true, has_settled: true, steps_applied: 0, passes: 1, last_pass_us: 900, details: {more: {nvme1n1: 'osd 3, active', sdb: 'osd 7, active'}, values: {osds: [{number: 3, disk: nvme1n1, state: active}, {number: 7, disk: sdb, state: active}]}}}
    patroni: {state: converged, since: 1795264100, has_converged: true, has_settled: true, steps_applied: 0, passes: 1, last_pass_us: 900, details: {role: sync standby, leader: n2, members: {n1: sync standby, n2: leader, n3: replica}, values: {members: {n1: sync standby, n2: leader, n3: replica}}}}
    services: {state: converged, since: 1795264100, has_converged: true, has_settled: true, steps_applied: 0, passes: 1, last_pass_us: 900}
    zookeeper: {state: converged, since: 1795264100, has_converged: true, has_settled: true, steps_applied: 0, passes: 1, last_pass_us: 900, details: {role: follower, leader: n3, members: {n1: follower, n2: follower, n3: leader}, values: {members: {n1: follower, n2: follower, n3: leader}}}}
