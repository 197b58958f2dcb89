nodes: 3
observed: {leaving: [3], fenced: [3]}
