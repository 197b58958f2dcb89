links:
  left:
    kind: !nic {mac: "52:54:00:00:00:01"}
    addresses: [10.0.0.3/32]
  right:
    kind: !nic {mac: "52:54:00:00:00:02"}
    addresses: [10.0.0.3/32]
