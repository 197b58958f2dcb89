# The hash of the key `old`.
old: {generation: 2, hashes: ["y6BrVzb6"]}
entities:
  client.libvirt: {key: old}
  client.vms-1: {key: old}
  client.vms-2: {key: new}
  mgr.joining: {key: new}
