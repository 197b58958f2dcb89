old: {generation: 1, hashes: [y6BrVzb6]}
entities:
  mgr.n1: {key: AgAAAAAAAAAAACAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=}
  osd.0: {key: old}
osds: {0: {host: hv1}}
ciphers:
  auth_preferred_cipher: {name: aes}
  auth_service_cipher: {name: aes}
  auth_allowed_ciphers: [{name: aes}, {name: aes256k}]
