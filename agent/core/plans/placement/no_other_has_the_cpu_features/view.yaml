wish: {number: 4, version: '2', state: running, who: alice, at: 1}
nodes:
  1: {name: n1, word: {running: '1', proven: true, boot: b1, parts: {machines: 2, hosting: {cpus: 16, room: 0, qemu: 10000002, features: "avx2 fma vendor:AMD", machines: {u1: {name: earlier, memory: 2147483648, cpus: 2, without: ""}, u2: {name: later, memory: 2147483648, cpus: 2, without: avx2}}}}}}
  2: {name: n2, word: {running: '1', proven: true, boot: b1, parts: {machines: 0, hosting: {cpus: 16, room: 68719476736, qemu: 10000002, features: "fma vendor:AMD", machines: {}}}}}
  3: {name: n3, word: {running: '1', proven: true, boot: b1, parts: {machines: 0, hosting: {cpus: 16, room: 8589934592, qemu: 10000002, features: "avx2 fma vendor:Intel", machines: {}}}}}
