old: {generation: 1, hashes: [y6BrVzb6]}
entities:
  client.trilith: {key: AgAAAAAAAAAAACAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=}
  client.kubernetes: {key: old}
ciphers:
  auth_preferred_cipher: {name: aes256k}
  auth_service_cipher: {name: aes256k}
  auth_allowed_ciphers: [{name: aes}, {name: aes256k}]
