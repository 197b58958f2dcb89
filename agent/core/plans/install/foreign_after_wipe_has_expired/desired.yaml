disk: {serial: SA}
release: {label: trilith_2, data: d2, tree: t2}
medium: m2
has_wipe_expired: true
