links:
  lan: {kind: !nic {name: enp6s0}, addresses: ["fd00::3/64"]}
