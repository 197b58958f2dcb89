nodes: 4
observed:
  vitals: {1: {clock: no-server}, 2: {clock: unconfirmed}, 3: {clock: no-server}, 4: {clock: no-server}}
