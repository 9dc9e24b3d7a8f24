# Alert rules for a Corral cluster. The first one passes on all that `node problems` lists.
groups:
  - name: corral
    rules:
      - alert: CorralProblem
        expr: max by (job, environment, kind, severity, subject) (corral_problem_start_time_seconds)
        for: 2m
        annotations:
          summary: "{{ $labels.subject }}: {{ $labels.kind }}. `node problems` says what to try."
      - alert: CorralHostNotScraped
        expr: up{job="corral"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.host }}."
      - alert: CorralProblemsUnknown
        expr: absent(corral_problems{job="corral"})
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "No host tells the problems of the cluster. Check the targets of Prometheus, and its key."
      - alert: CorralFrequentElections
        expr: max by (job) (delta(corral_raft_term[15m])) > 5
        labels:
          severity: warning
        annotations:
          summary: "The hosts hold elections again and again. Try `node doctor`."
      - alert: CorralHostMemoryLow
        expr: corral_host_memory_working_set_bytes / (corral_host_memory_bytes > 0) > 0.95
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.host }} uses more than 95% of its memory."
      - alert: CorralBalancerErrors
        expr: >-
          sum by (job, environment, stack, service) (rate(corral_balancer_errors_total[5m]))
          / sum by (job, environment, stack, service) (rate(corral_balancer_requests_total[5m])) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "More than 5% of the requests to {{ $labels.stack }}/{{ $labels.service }} fail."
      - alert: CorralSeriesDropped
        expr: corral_metrics_dropped_series > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.host }} has too many series, and leaves some out."
