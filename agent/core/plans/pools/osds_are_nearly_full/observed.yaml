cluster: {health: HEALTH_WARN, checks: {OSD_DOWN: {summary: 1 osds down}, OSD_NEARFULL: {summary: 2 nearfull osd(s)}}, monitors: {of: 3, all: 3}}
