cluster: {health: HEALTH_WARN, checks: {TOO_FEW_OSDS: {summary: OSD count 0 < osd_pool_default_size 3}}, monitors: {of: 2, all: 3}, rules: [replicated_rule]}
