disk: {serial: SA}
release: {label: trilith_1.8, data: d2, tree: t2}
medium: m2
