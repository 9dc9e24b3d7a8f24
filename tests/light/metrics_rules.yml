# For `promtool test rules`. The hosts h1 and h3 are in trouble; h2 takes over the problems from h1.
rule_files:
  - ../../node/api/metrics/files/corral.rules.yml
tests:
  - interval: 1m
    input_series:
      - series: corral_problem_start_time_seconds{job="corral",host="h1",kind="host-down",severity="critical",subject="h3"}
        values: 7 7 stale
      - series: corral_problem_start_time_seconds{job="corral",host="h2",kind="host-down",severity="critical",subject="h3"}
        values: _ _ 7+0x20
      - {series: 'up{job="corral",host="h2"}', values: 1+0x20}
      - {series: 'up{job="corral",host="h3"}', values: 0+0x20}
      - {series: 'corral_problems{job="corral"}', values: 1+0x8 stale}
      - {series: 'corral_raft_term{job="corral"}', values: 1+0x8 2+1x12}
      - {series: 'corral_host_memory_working_set_bytes{host="h1"}', values: 96+0x20}
      - {series: 'corral_host_memory_bytes{host="h1"}', values: 100+0x20}
      - {series: 'corral_host_memory_working_set_bytes{host="h2"}', values: 90+0x20}
      - {series: 'corral_host_memory_bytes{host="h2"}', values: 100+0x20}
      - {series: 'corral_balancer_requests_total{stack="shop",service="lb"}', values: 0+100x20}
      - {series: 'corral_balancer_errors_total{stack="shop",service="lb"}', values: 0+6x20}
      - {series: 'corral_balancer_requests_total{stack="blog",service="lb"}', values: 0+100x20}
      - {series: 'corral_balancer_errors_total{stack="blog",service="lb"}', values: 0+4x20}
      - {series: 'corral_metrics_dropped_series{host="h1"}', values: 3+0x20}
      - {series: 'corral_metrics_dropped_series{host="h2"}', values: 0+0x20}
    promql_expr_test:
      - expr: count by (alertname, subject, host) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="CorralProblem",subject="h3"}', value: 1}
      - expr: count by (alertname, host, stack) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="CorralProblem"}', value: 1}
          - {labels: '{alertname="CorralHostNotScraped",host="h3"}', value: 1}
          - {labels: '{alertname="CorralProblemsUnknown"}', value: 1}
          - {labels: '{alertname="CorralFrequentElections"}', value: 1}
          - {labels: '{alertname="CorralHostMemoryLow",host="h1"}', value: 1}
          - {labels: '{alertname="CorralBalancerErrors",stack="shop"}', value: 1}
          - {labels: '{alertname="CorralSeriesDropped",host="h1"}', value: 1}
