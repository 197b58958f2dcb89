boot: b1
orders:
  boot: b1
  is_closed: true
  vms:
    00000000-0000-4000-8000-000000000001: {name: web1, start: 1, power: on, spec: {memory: 1073741824, firmware: bios}}
    00000000-0000-4000-8000-000000000002: {name: web2, start: 3, power: on, spec: {memory: 1073741824, firmware: bios}}
domains:
  00000000-0000-4000-8000-000000000002: {start: 3, state: running}
starts:
  00000000-0000-4000-8000-000000000002: {start: 3, state: ended, why: moved}
