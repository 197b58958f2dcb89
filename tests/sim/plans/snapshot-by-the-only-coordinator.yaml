# The only coordinator takes snapshots while it has lost Ceph's network to the other node.
seed: 2
cluster: {nodes: 2, osds: 2, bmcs: [], fence_after: 90, boot_time: 660}
vms: 2
steps: [
  {at: 1000, lasts: 70000, fault: {kind: partition, nodes: [n1], network: storage}},
  {at: 12000, action: {kind: snapshot, vm: 1}},
  {at: 12000, action: {kind: snapshot, vm: 2}},
  {at: 13000, action: {kind: backup}},
]
