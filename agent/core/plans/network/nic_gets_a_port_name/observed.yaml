links:
  - {name: enp6s0f0np0, index: 2, kind: nic, permanent_mac: "52:54:00:00:00:02"}
  - {name: enp6s0f1np1, index: 3, kind: nic, permanent_mac: "52:54:00:00:00:03"}
