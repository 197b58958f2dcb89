nodes: 3
groups: {active+clean: 33}
down: 6
