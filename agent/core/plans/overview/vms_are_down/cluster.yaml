nodes: 3
silent: {3: no answer}
observed:
  workload: {down: {web1: [n1, it has crashed], db1: [n3, no node has room]}}
