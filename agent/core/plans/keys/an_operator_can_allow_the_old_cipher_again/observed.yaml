old: {generation: 1, hashes: [y6BrVzb6], is_type_forbidden: true}
entities:
  client.trilith: {key: AgAAAAAAAAAAACAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=}
ciphers:
  auth_preferred_cipher: {name: aes256k}
  auth_service_cipher: {name: aes256k}
  auth_allowed_ciphers: [{name: aes}, {name: aes256k}]
