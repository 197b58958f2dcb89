links:
  - {name: enp5s0, index: 9, kind: nic, permanent_mac: "52:54:00:00:00:09"}
known:
  lan: {enp5s0: "52:54:00:00:00:02"}
  san: {enp6s0: "52:54:00:00:00:03"}
