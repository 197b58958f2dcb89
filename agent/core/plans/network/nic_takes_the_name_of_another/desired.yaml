links:
  lan: {kind: !nic {name: enp5s0}, addresses: ["fd00::3/64"]}
  san: {kind: !nic {name: enp6s0}, addresses: ["fd01::3/64"]}
