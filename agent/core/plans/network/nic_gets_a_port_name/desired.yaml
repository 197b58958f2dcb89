links:
  lan: {kind: !nic {name: enp6s0f0}, addresses: ["fd00::3/64"]}
