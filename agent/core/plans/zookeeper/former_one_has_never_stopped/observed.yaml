directory: {cluster: 6b1e1c5e-7c31-4c4f-9f0a-0d5a3c7d9a11, myid: '1', former: true, epoch: 9, files: [log.900000001, snapshot.0]}
permit: false
server: alone
others:
  2: !says {data: !present {cluster: 6b1e1c5e-7c31-4c4f-9f0a-0d5a3c7d9a11}, role: leader}
  3: !says {data: !present {cluster: 6b1e1c5e-7c31-4c4f-9f0a-0d5a3c7d9a11}, role: follower}
