# A backup deletes its snapshot as soon as the VM's node is back from a cut that has outlasted the watches in Ceph.
seed: 54
cluster: {nodes: 6, osds: 3, bmcs: [1, 2, 3, 4, 5, 6], fence_after: 60, boot_time: 660, is_large: true}
vms: 1
steps: [
  {at: 3892, lasts: 34055, fault: {kind: cut, nodes: [n4], network: null, way: both, stagger: 0}},
  {at: 16276, lasts: 9650, fault: {kind: stop, node: n2, unit: controller}},
  {at: 24695, action: {kind: move, vm: 1, to: n1}},
]
