links:
  lan: {kind: !nic {name: enp5s0}, addresses: ["fd00::3/64"]}
