links:
  - {name: enp6s0, index: 2, kind: nic, permanent_mac: "52:54:00:00:00:02"}
  - {name: enp7s0, index: 3, kind: nic, permanent_mac: "52:54:00:00:00:03"}
known:
  lan: {enp5s0: "52:54:00:00:00:02"}
  san: {enp6s0: "52:54:00:00:00:03"}
