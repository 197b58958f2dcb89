directory: {cluster: 6b1e1c5e-7c31-4c4f-9f0a-0d5a3c7d9a11, myid: '1', epoch: 2, files: [log.100000001, snapshot.0, snapshot.100000000]}
permit: false
server: !away 'nothing listens on port 2281'
others:
  2: !silent 'connection refused'
  3: !silent 'connection refused'
is_early: true
