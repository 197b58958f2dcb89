directory: {cluster: 6b1e1c5e-7c31-4c4f-9f0a-0d5a3c7d9a11, myid: "1", epoch: 2, files: [log.100000001, snapshot.0]}
permit: true
server: !serving {role: follower, zxid: 4294967303}
restart_lock: {due: true, fresh: 8, stand: {asks: 7, vote: {node: 1, ticket: 7}}}
others:
  2: !silent 'connection refused'
  3: !says {data: !present {cluster: 6b1e1c5e-7c31-4c4f-9f0a-0d5a3c7d9a11}, role: leader, turn: {vote: {node: 1, ticket: 7}}}
