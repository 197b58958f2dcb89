booted: true
links: {eth0: carrier, eth1: carrier}
status:
  version: '2.0'
  node: {cluster: lab, id: 4, name: n4}
  bundle: {source: /var/lib/trilith/bundle.cred, problems: []}
  peers: {n1: {since: 1795264100}, n2: {since: 1795264100, silent: '10.0.0.2:29810: no answer'}, n3: {since: 1795264100, silent: '10.0.0.3:29810: no answer'}}
  subjects:
    frr: {state: degraded, problems: [{object: n2, reason: 'is not established (Active)'}], since: 1795264100, has_converged: true, has_settled: true, steps_applied: 0, passes: 1, last_pass_us: 900, details: {members: {n1: 'established since 2026-11-22T03:00:00Z', n2: active}, values: {sessions: {n1: {state: established, since: 1795316400}, n2: {state: active}}}}}
    libvirt: {state: converged, since: 1795264100, has_converged: true, has_settled: true, steps_applied: 0, passes: 1, last_pass_us: 900, details: {more: {kvm: works, libvirt: 11.3.0, machines: '2 running, 2 defined', qemu: 10.0.13}, values: {libvirt: {version: 11.3.0, qemu: 10.0.13, running_vms: 2, defined_vms: 2}, kvm: {works: true}}}}
    network: {state: converged, since: 1795264100, has_converged: true, has_settled: true, steps_applied: 0, passes: 1, last_pass_us: 900}
    osds: {state: degraded, problems: [{object: sdb, reason: its OSD 7 is booting}], since: 1795264100, has_converged: true, has_settled: true, steps_applied: 0, passes: 1, last_pass_us: 900, details: {more: {nvme1n1: 'osd 3, booting', sdb: 'osd 7, booting'}, values: {osds: [{number: 3, disk: nvme1n1, state: booting}, {number: 7, disk: sdb, state: booting}]}}}
    services: {state: converged, since: 1795264100, has_converged: true, has_settled: true, steps_applied: 0, passes: 1, last_pass_us: 900}
