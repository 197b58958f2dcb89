stores: {node1: {cluster: 6b1e1c5e-7c31-4c4f-9f0a-0d5a3c7d9a11, quorum: true}}
monitor: !away 'no socket'
manager_permit: false
others:
  2: !silent 'connection refused'
  3: !silent 'connection refused'
is_early: true
