nodes: 3
problems:
  1: {zookeeper: [{object: quorum, reason: a member is missing}]}
  2: {var: [{object: /var, reason: only 1 GiB is free}]}
observed:
  vitals: {1: {}, 2: {hung: [zookeeper], crashed: [patroni]}, 3: {}}
  since: {node-n2: 1795218950}
