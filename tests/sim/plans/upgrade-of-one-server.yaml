# The only server restarts for an upgrade, with its VMs.
seed: 1
cluster: {nodes: 1, osds: 1, bmcs: [], fence_after: 60, boot_time: 660}
vms: 2
steps: [
  {at: 1000, action: {kind: upgrade}},
]
