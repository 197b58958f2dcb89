cluster: 6b1e1c5e-7c31-4c4f-9f0a-0d5a3c7d9a11
node: 1
name: hv1
rules:
  - {disk: {kind: hdd}, count: 1}
