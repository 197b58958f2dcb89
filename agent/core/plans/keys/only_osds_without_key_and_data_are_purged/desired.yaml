generation: 2
