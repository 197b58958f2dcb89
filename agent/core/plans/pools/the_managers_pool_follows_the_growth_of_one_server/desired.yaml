pools: {machines: {size: 3, min_size: 2, domain: host}}
