links:
  p1: {kind: !nic {name: eth1}, master: bond0}
  bond0: {kind: !bond {mode: active-backup, up_delay: 60000}}
