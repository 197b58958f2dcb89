node: 1
members: {1: node1, 2: node2, 3: node3}
cluster: 6b1e1c5e-7c31-4c4f-9f0a-0d5a3c7d9a11
