nodes: 3
observed:
  workload: {without_room: {3: 23622320128}}
