wish: {number: 4, version: '2', state: running, who: 'operator:alice', at: 1795219200}
nodes:
  1: {name: n1, coordinator: true, word: {running: '1', proven: true, boot: b1, staged: '2', leads: [zookeeper, monitors, patroni]}}
  2: {name: n2, coordinator: true, word: {running: '1', proven: true, boot: b1, staged: '2', leads: [primary]}}
  3: {name: n3, coordinator: true, witness: true, word: {running: '1', proven: true, boot: b1, staged: '2'}}
health:
  zookeeper: {1: leader, 2: follower, 3: follower}
  ceph: {quorum: [1, 2, 3], osds: {1: 1, 2: 1}, stop: {1: '', 2: ''}}
  patroni: {synchronous: true, max_lag: 1048576, members: {1: leader, 2: synchronous}}
  machines: {1: {running: 0}, 2: {running: 0}, 3: {running: 0}}
