old: {generation: 1, hashes: []}
entities:
  client.trilith: {key: old}
  osd.0: {key: first, pending_key: second}
