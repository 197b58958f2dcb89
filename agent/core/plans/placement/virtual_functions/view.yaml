nodes:
  1: {name: n1, word: {running: '1', proven: true, boot: b1, parts: {machines: 2, hosting: {cpus: 16, room: 0, qemu: 1, functions: {fast: 2}, machines: {u1: {name: a, memory: 2147483648, cpus: 2, functions: {fast: 1}}, u2: {name: b, memory: 2147483648, cpus: 2, functions: {fast: 1}}}}}}}
  2: {name: n2, word: {running: '1', proven: true, boot: b1, parts: {machines: 1, hosting: {cpus: 16, room: 68719476736, qemu: 1, functions: {fast: 2}, machines: {u3: {name: c, memory: 2147483648, cpus: 2, functions: {fast: 1}}}}}}}
