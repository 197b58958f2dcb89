# A node begins its reboot while a VM starts there. The VM must not be asked to shut down, and then stay off.
seed: 1
cluster: {nodes: 4, osds: 3, bmcs: [], fence_after: 60, boot_time: 660}
vms: 1
steps: [
  {at: 0, action: {kind: stop, vm: 1}},
  {at: 40000, action: {kind: start, vm: 1}},
  {at: 41200, lasts: 6000, fault: {kind: stall, vm: 1}},
  {at: 41200, lasts: 26000, fault: {kind: stop, node: host of vm1, unit: agent}},
  {at: 41700, fault: {kind: reboot, node: host of vm1, boot: 10}},
]
