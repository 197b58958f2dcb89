nodes: 3
observed:
  vitals: {1: {}, 2: {hot: {coretemp Package id 0: 98}, stalled: {io: 31, memory: 2}}, 3: {}}
