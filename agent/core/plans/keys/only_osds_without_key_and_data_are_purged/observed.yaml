# The hash of the key `old`.
old: {generation: 2, hashes: ["y6BrVzb6"]}
entities:
  client.kubernetes: {key: old}
  osd.0: {key: old}
osds: {0: {down: free}, 1: {down: in}, 2: {down: missed}, 3: {down: free}}
