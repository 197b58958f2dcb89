# The hash of the key `old`.
old: {generation: 2, hashes: ["y6BrVzb6"]}
entities:
  client.bootstrap-mgr: {key: old}
  client.kubernetes: {key: old}
  client.libvirt: {key: old, caps: {osd: profile rbd pool=machines}}
  client.osd-lockbox.u3: {key: old}
  client.trilith: {key: old, caps: {mon: allow r}}
  client.vms-1: {key: old}
  mgr.former: {key: old}
  osd.0: {key: old}
  osd.1: {key: old, pending_key: new}
  osd.2: {key: new}
  osd.3: {key: old}
osds: {0: {host: hv1}, 1: {host: hv1}, 2: {host: hv2}, 3: {host: hv3, uuid: u3}}
