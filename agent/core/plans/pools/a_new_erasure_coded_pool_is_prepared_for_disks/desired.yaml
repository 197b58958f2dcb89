pools: {machines: {size: 3, min_size: 2, domain: host, classes: [{name: ssd, osds: 4}, {name: hdd, osds: 12}], erasure: {data: 4, parity: 2}}}
