# Tests that the figures of availability.yml cover 30 days, no more and no less. The input is one result of the
# half-hour rules for each day, because evaluating a month of scrapes takes too long for a test.
rule_files:
  - availability.yml
evaluation_interval: 12h
group_eval_order: [bellwether-now, bellwether-half-hour, bellwether-month]
tests:
  - name: the figures cover 30 days
    # At noon of day 35, days 6 to 35 count. Days 0 to 5 are an outage. On day 6, availability is 25 %, and 20
    # messages and jobs are slow; on day 7, 980 are fast.
    interval: 1d
    input_series:
      - series: 'node:bellwether_available:sum30m{node="a"}'
        values: "0x5 30 120x28"
      - series: 'node:bellwether_available:count30m{node="a"}'
        values: "120x35"
      - series: 'mesh:bellwether_available:sum30m'
        values: "0x5 30 120x28"
      - series: 'mesh:bellwether_available:count30m'
        values: "120x35"
      - series: 'subscription:bellwether_healthy:sum30m{store="main",subscription="billing"}'
        values: "0x5 30 120x28"
      - series: 'subscription:bellwether_healthy:count30m{store="main",subscription="billing"}'
        values: "120x35"
      - series: 'service:bellwether_circuit_breaker_calls:rate30m{service="rates",outcome="successful"}'
        values: "0x5 1 4x28"
      - series: 'service:bellwether_circuit_breaker_calls:rate30m{service="rates",outcome="failed"}'
        values: "4x5 3 0x28"
      - series: 'instance:bellwether_delivery_latency_seconds_bucket:rate30m{instance="events",le="0.1"}'
        values: "0x6 980 0x27"
      - series: 'instance:bellwether_delivery_latency_seconds_bucket:rate30m{instance="events",le="0.2"}'
        values: "1000x5 20 980 0x27"
      - series: 'instance:bellwether_delivery_latency_seconds_bucket:rate30m{instance="events",le="+Inf"}'
        values: "1000x5 20 980 0x27"
      - series: 'group:bellwether_group_job_seconds_bucket:rate30m{group="mail",le="1.0"}'
        values: "0x6 980 0x27"
      - series: 'group:bellwether_group_job_seconds_bucket:rate30m{group="mail",le="2.5"}'
        values: "1000x5 20 980 0x27"
      - series: 'group:bellwether_group_job_seconds_bucket:rate30m{group="mail",le="+Inf"}'
        values: "1000x5 20 980 0x27"
    promql_expr_test:
      - expr: round(node:bellwether_available:ratio30d, 0.0001)
        eval_time: 852h
        exp_samples:
          - {labels: '{node="a"}', value: 0.975}
      - expr: round(mesh:bellwether_available:ratio30d, 0.0001)
        eval_time: 852h
        exp_samples:
          - {labels: '{}', value: 0.975}
      - expr: round(mesh:bellwether_nodes_available:ratio30d, 0.0001)
        eval_time: 852h
        exp_samples:
          - {labels: '{}', value: 0.975}
      - expr: round(subscription:bellwether_healthy:ratio30d, 0.0001)
        eval_time: 852h
        exp_samples:
          - {labels: '{store="main",subscription="billing"}', value: 0.975}
      - expr: round(service:bellwether_calls_successful:ratio30d, 0.0001)
        eval_time: 852h
        exp_samples:
          - {labels: '{service="rates"}', value: 0.975}
      - expr: round(instance:bellwether_delivery_latency_seconds:p99_30d, 0.0001)
        eval_time: 852h
        exp_samples:
          - {labels: '{instance="events"}', value: 0.15}
      - expr: round(group:bellwether_group_job_seconds:p99_30d, 0.0001)
        eval_time: 852h
        exp_samples:
          - {labels: '{group="mail"}', value: 1.75}
