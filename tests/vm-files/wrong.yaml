version: 1
name: shop
volume: {} # !
networks:
  front:
    subnets:
      - net: 10.20.0/24 # !
vms:
  a:
    memory: 2048 # !
    powr: off # !
    disks:
      - size: 10 gigs # !
        password: x # !
        image: Debian # !
  b: {cpus: 2} # !
  c{1,2}:
    memory: 1GiB
    user_data: missing # !
    labels: {trilith.file: other} # !
  c2: {memory: 1GiB} # !
  Web_1: {memory: 1GiB} # !
