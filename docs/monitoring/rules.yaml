# Rules for your own Prometheus, with the job `trilith`. The cluster's own alerts do not need them.
groups:
  - name: trilith
    rules:
      - alert: TrilithUnreachable
        expr: absent(up{job="trilith"} == 1)
        for: 2m
        labels: {severity: critical}
        annotations: {summary: No node of the cluster answers.}
      - alert: TrilithOutage
        expr: max by (job, id) (trilith_cluster_problems{urgency="outage"})
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.id }}: something does not work. Run `trilith status`."}
      - alert: TrilithRisk
        expr: max by (job, id) (trilith_cluster_problems{urgency="risk"})
        for: 3m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.id }}: the next failure may be an outage. Run `trilith status`."}
      - alert: TrilithForecast
        expr: max by (job, id) (trilith_cluster_problems{urgency="later"})
        for: 30m
        labels: {severity: info}
        annotations: {summary: "{{ $labels.id }}: this becomes a problem. Run `trilith status`."}
      - alert: TrilithNoNodeToSpare
        expr: max by (job) (trilith_cluster_may_lose_node) == 0
        for: 6h
        labels: {severity: warning}
        annotations: {summary: Some node must not fail. Run `trilith status`.}
      - alert: TrilithLinkErrors
        expr: sum by (job, node, link) (rate(trilith_link_errors_total[10m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.link }} of {{ $labels.node }} has damaged packets. Check its cable."}
      - alert: TrilithSlowOsd
        expr: max by (job, osd) (trilith_osd_latency_seconds) > 0.5
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "Writes on {{ $labels.osd }} take more than half a second. Check its disk."}
