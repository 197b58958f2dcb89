nodes: 3
silent: {3: no answer}
observed: {leaving: [3], fenced: [3], unreachable: [3]}
