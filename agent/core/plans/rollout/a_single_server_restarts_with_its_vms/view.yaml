wish: {number: 4, version: '2', state: running, who: 'operator:alice', at: 1795219200}
nodes:
  1: {name: n1, coordinator: true, word: {running: '1', proven: true, boot: b1, staged: '2', leads: [zookeeper, monitors]}}
health:
  zookeeper: {1: leader}
  ceph: {quorum: [1], osds: {1: 1}, stop: {1: unsafe}}
  patroni: {synchronous: true, max_lag: 1048576, members: {1: leader}}
  machines: {1: {running: 1, stuck: {db1: there is no other node}}}
