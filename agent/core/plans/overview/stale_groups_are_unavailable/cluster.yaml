nodes: 3
groups: {active+clean: 20, stale+active+clean: 13}
down: 3
