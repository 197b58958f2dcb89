nodes: 3
silent: {2: no answer}
reached: [2]
observed:
  vitals: {1: {}, 2: {unreached: [1, 3]}, 3: {}}
