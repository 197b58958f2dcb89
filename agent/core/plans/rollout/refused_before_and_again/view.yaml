wish: {number: 4, version: '2', state: running, who: 'operator:alice', at: 1795219200, again: true}
nodes:
  1: {name: n1, coordinator: true, word: {running: '1', proven: true, boot: b1, staged: '2', leads: [zookeeper, monitors]}}
  2: {name: n2, coordinator: true, word: {running: '1', proven: true, boot: b1, staged: '2', leads: [patroni, primary]}}
  3: {name: n3, coordinator: true, word: {running: '1', proven: true, boot: b1, staged: '2'}}
  4: {name: n4, coordinator: false, word: {running: '1', proven: true, boot: b5, work: {refused: it failed here}, activates: false, told_for: 3, failed: [{version: '2', why: 'ZooKeeper: this node was a follower and is away'}]}}
  5: {name: n5, coordinator: false, word: {running: '1', proven: true, boot: b1, staged: '2'}}
health:
  zookeeper: {1: leader, 2: follower, 3: follower}
  ceph: {quorum: [1, 2, 3], osds: {1: 1, 2: 1, 3: 1, 4: 2}, stop: {1: '', 2: '', 3: '', 4: ''}}
  patroni: {synchronous: true, max_lag: 1048576, members: {1: synchronous, 2: leader, 3: {streams: 0}}}
  machines: {1: {running: 0}, 2: {running: 0}, 3: {running: 0}, 4: {running: 0}, 5: {running: 0}}
