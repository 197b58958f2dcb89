wish: {number: 4, version: '2', state: running, who: alice, at: 1}
nodes:
  1: {name: n1, word: {running: '1', proven: true, boot: b1, parts: {machines: 1, hosting: {cpus: 16, room: 0, qemu: 10001000, processor: A, machines: {u1: {name: web, memory: 2147483648, cpus: 2, machine: [10, 0]}}}}}}
  2: {name: n2, word: {running: '1', proven: true, boot: b1, parts: {machines: 0, hosting: {cpus: 16, room: 68719476736, qemu: 17000000, oldest_machine: [11, 0], processor: A, machines: {}}}}}
  3: {name: n3, word: {running: '1', proven: true, boot: b1, parts: {machines: 0, hosting: {cpus: 16, room: 68719476736, qemu: 17000000, oldest_machine: [11, 0], processor: A, machines: {}}}}}
