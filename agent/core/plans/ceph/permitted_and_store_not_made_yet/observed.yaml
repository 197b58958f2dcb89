stores: {}
monitor: !away 'no socket'
manager_permit: false
monitor_permit: "FSID=6b1e1c5e-7c31-4c4f-9f0a-0d5a3c7d9a11\nMONITORS=\"node1=[v2:10.0.0.1:3300/0] node2=[v2:10.0.0.2:3300/0] node3=[v2:10.0.0.3:3300/0]\"\nMAKE_STORE=yes\nCLUSTER_EXISTS=yes\n"
others:
  2: !says {data: !present {cluster: 6b1e1c5e-7c31-4c4f-9f0a-0d5a3c7d9a11}, role: leader}
  3: !says {data: !present {cluster: 6b1e1c5e-7c31-4c4f-9f0a-0d5a3c7d9a11}, role: peon}
search: {cluster: 6b1e1c5e-7c31-4c4f-9f0a-0d5a3c7d9a11, name: node1, monitors: 'node1=[v2:10.0.0.1:3300/0] node2=[v2:10.0.0.2:3300/0] node3=[v2:10.0.0.3:3300/0]'}
found: {}
