# Tests of availability.yml, from the metrics of nodes to the figures. Run them with `promtool test rules FILE`.
#
# promtool evaluates all groups at the interval below. It does not divide 30 minutes, so no sample lies on the edge of a
# window, where Prometheus 2 and 3 differ. After 260 minutes there are 66 samples. The last 7 are not yet in all of
# their 8 windows, so the total weight is 62.5 samples: an outage of 5 samples is 8 %. `1x9` means ten samples.
rule_files:
  - availability.yml
evaluation_interval: 4m
group_eval_order: [bellwether-now, bellwether-half-hour, bellwether-month]
tests:
  - name: a node that is down or not ready is unavailable
    # a is down for 5 samples, then not ready for 5. c is never reached. Prometheus itself is no node.
    interval: 4m
    input_series:
      - series: 'up{job="bellwether",node="a"}'
        values: "1x19 0x4 1x40"
      - series: 'bellwether_ready{job="bellwether",node="a"}'
        values: "1x19 stale _x4 0x4 1x35"
      - series: 'up{job="bellwether",node="b"}'
        values: "1x65"
      - series: 'bellwether_ready{job="bellwether",node="b"}'
        values: "1x65"
      - series: 'up{job="bellwether",node="c"}'
        values: "0x65"
      - series: 'up{job="prometheus",node="p"}'
        values: "0x65"
    promql_expr_test:
      - expr: round(node:bellwether_available:ratio30d, 0.0001)
        eval_time: 260m
        exp_samples:
          - {labels: '{node="a"}', value: 0.84}
          - {labels: '{node="b"}', value: 1}
          - {labels: '{node="c"}', value: 0}
      - expr: round(mesh:bellwether_available:ratio30d, 0.0001)
        eval_time: 260m
        exp_samples:
          - {labels: '{}', value: 1}
      - expr: round(mesh:bellwether_nodes_available:ratio30d, 0.0001)
        eval_time: 260m
        exp_samples:
          - {labels: '{}', value: 0.6133}
  - name: a mesh is unavailable while all of its nodes are
    # a and b are down for 10 samples each, 5 of them at the same time. Their last `bellwether_ready` lingers.
    interval: 4m
    input_series:
      - series: 'up{job="bellwether",mesh="prod",node="a"}'
        values: "1x19 0x9 1x35"
      - series: 'bellwether_ready{job="bellwether",mesh="prod",node="a"}'
        values: "1x19 _x10 1x35"
      - series: 'up{job="bellwether",mesh="prod",node="b"}'
        values: "1x24 0x9 1x30"
      - series: 'bellwether_ready{job="bellwether",mesh="prod",node="b"}'
        values: "1x24 _x10 1x30"
      - series: 'up{job="bellwether",mesh="test",node="a"}'
        values: "1x65"
      - series: 'bellwether_ready{job="bellwether",mesh="test",node="a"}'
        values: "1x65"
    promql_expr_test:
      - expr: round(mesh:bellwether_available:ratio30d, 0.0001)
        eval_time: 260m
        exp_samples:
          - {labels: '{mesh="prod"}', value: 0.92}
          - {labels: '{mesh="test"}', value: 1}
      - expr: round(mesh:bellwether_nodes_available:ratio30d, 0.0001)
        eval_time: 260m
        exp_samples:
          - {labels: '{mesh="prod"}', value: 0.84}
          - {labels: '{mesh="test"}', value: 1}
  - name: a pod that is no target is unavailable
    # The pod is gone for 10 samples, and returns with another address.
    interval: 4m
    input_series:
      - series: 'up{job="bellwether",node="a",instance="192.0.2.11:7480"}'
        values: "1x19 stale"
      - series: 'bellwether_ready{job="bellwether",node="a",instance="192.0.2.11:7480"}'
        values: "1x19 stale"
      - series: 'up{job="bellwether",node="a",instance="192.0.2.12:7480"}'
        values: "_x30 1x35"
      - series: 'bellwether_ready{job="bellwether",node="a",instance="192.0.2.12:7480"}'
        values: "_x30 1x35"
    promql_expr_test:
      - expr: round(node:bellwether_available:ratio30d, 0.0001)
        eval_time: 260m
        exp_samples:
          - {labels: '{node="a"}', value: 0.84}
      - expr: round(mesh:bellwether_available:ratio30d, 0.0001)
        eval_time: 260m
        exp_samples:
          - {labels: '{}', value: 0.84}
  - name: a removed node counts for a day
    interval: 4m
    input_series:
      - series: 'up{job="bellwether",node="a"}'
        values: "1 stale"
      - series: 'bellwether_ready{job="bellwether",node="a"}'
        values: "1 stale"
    promql_expr_test:
      - expr: round(node:bellwether_available, 0.0001)
        eval_time: 1436m
        exp_samples:
          - {labels: '{node="a"}', value: 0}
      - expr: round(node:bellwether_available, 0.0001)
        eval_time: 1444m
        exp_samples: []
  - name: a new node counts from its first scrape
    # 40 samples with a weight of 36.5; in the first, the node is not ready.
    interval: 4m
    input_series:
      - series: 'up{job="bellwether",node="a"}'
        values: "_x26 1x39"
      - series: 'bellwether_ready{job="bellwether",node="a"}'
        values: "_x26 0 1x38"
    promql_expr_test:
      - expr: round(node:bellwether_available:ratio30d, 0.0001)
        eval_time: 260m
        exp_samples:
          - {labels: '{node="a"}', value: 0.9726}
  - name: a subscription counts once, and only while it is known
    # billing is unhealthy for 5 samples; b restarts meanwhile, and is cut off later. mail exists for 20 samples.
    interval: 4m
    input_series:
      - series: 'bellwether_subscription_healthy{node="a",store="main",subscription="billing"}'
        values: "1x19 0x4 1x40"
      - series: 'bellwether_subscription_healthy{node="b",store="main",subscription="billing"}'
        values: "1x19 0 stale _x3 1x9 0x9 1x20"
      - series: 'bellwether_subscription_healthy{node="a",store="main",subscription="mail"}'
        values: "_x10 1x14 0x4 stale"
      - series: 'bellwether_subscription_healthy{node="a",store="archive",subscription="mail"}'
        values: "1x65"
    promql_expr_test:
      - expr: round(subscription:bellwether_healthy:ratio30d, 0.0001)
        eval_time: 260m
        exp_samples:
          - {labels: '{store="main",subscription="billing"}', value: 0.92}
          - {labels: '{store="main",subscription="mail"}', value: 0.75}
          - {labels: '{store="archive",subscription="mail"}', value: 1}
  - name: failed and refused calls count against a service
    # In each step, 90 + 5 of 90 + 10 calls succeed. The average of the two nodes would be 0.75.
    interval: 4m
    input_series:
      - series: 'bellwether_circuit_breaker_calls_total{node="a",service="rates",outcome="successful"}'
        values: "0+90x65"
      - series: 'bellwether_circuit_breaker_calls_total{node="a",service="rates",outcome="failed"}'
        values: "0x65"
      - series: 'bellwether_circuit_breaker_calls_total{node="a",service="rates",outcome="refused"}'
        values: "0x65"
      - series: 'bellwether_circuit_breaker_calls_total{node="b",service="rates",outcome="successful"}'
        values: "0+5x65"
      - series: 'bellwether_circuit_breaker_calls_total{node="b",service="rates",outcome="failed"}'
        values: "0+2x65"
      - series: 'bellwether_circuit_breaker_calls_total{node="b",service="rates",outcome="refused"}'
        values: "0+3x65"
      - series: 'bellwether_circuit_breaker_calls_total{node="a",service="down",outcome="successful"}'
        values: "0x65"
      - series: 'bellwether_circuit_breaker_calls_total{node="a",service="down",outcome="failed"}'
        values: "0+1x65"
      - series: 'bellwether_circuit_breaker_calls_total{node="a",service="down",outcome="refused"}'
        values: "0+9x65"
      - series: 'bellwether_circuit_breaker_calls_total{node="a",service="unused",outcome="successful"}'
        values: "7x65"
      - series: 'bellwether_circuit_breaker_calls_total{node="a",service="unused",outcome="failed"}'
        values: "0x65"
      - series: 'bellwether_circuit_breaker_calls_total{node="a",service="unused",outcome="refused"}'
        values: "0x65"
    promql_expr_test:
      - expr: round(service:bellwether_calls_successful:ratio30d, 0.0001)
        eval_time: 260m
        exp_samples:
          - {labels: '{service="rates"}', value: 0.95}
          - {labels: '{service="down"}', value: 0}
  - name: a restart does not change the availability of a service
    # Before its restart, a has 900 successful calls; b has 100 failed calls. The counts at the start are older.
    interval: 4m
    input_series:
      - series: 'bellwether_circuit_breaker_calls_total{node="a",service="rates",outcome="successful"}'
        values: "5000x19 5000+90x10 0x34"
      - series: 'bellwether_circuit_breaker_calls_total{node="b",service="rates",outcome="successful"}'
        values: "0x65"
      - series: 'bellwether_circuit_breaker_calls_total{node="b",service="rates",outcome="failed"}'
        values: "70x19 70+10x10 170x34"
    promql_expr_test:
      - expr: round(service:bellwether_calls_successful:ratio30d, 0.0001)
        eval_time: 260m
        exp_samples:
          - {labels: '{service="rates"}', value: 0.9}
  - name: the p99 of deliveries comes from the buckets of all nodes
    # Of 1,000 messages, 980 take up to 0.1 s and 20 up to 0.2 s, so the 990th is at 0.15 s. Alone, a has a p99 of
    # 0.099 s and b of 0.195 s.
    interval: 4m
    input_series:
      - series: 'bellwether_delivery_latency_seconds_bucket{node="a",instance="events",le="0.1"}'
        values: "0+980x65"
      - series: 'bellwether_delivery_latency_seconds_bucket{node="a",instance="events",le="0.2"}'
        values: "0+980x65"
      - series: 'bellwether_delivery_latency_seconds_bucket{node="a",instance="events",le="+Inf"}'
        values: "0+980x65"
      - series: 'bellwether_delivery_latency_seconds_bucket{node="b",instance="events",le="0.1"}'
        values: "0x65"
      - series: 'bellwether_delivery_latency_seconds_bucket{node="b",instance="events",le="0.2"}'
        values: "0+20x65"
      - series: 'bellwether_delivery_latency_seconds_bucket{node="b",instance="events",le="+Inf"}'
        values: "0+20x65"
      - series: 'bellwether_delivery_latency_seconds_bucket{node="a",instance="audit",le="0.1"}'
        values: "0x65"
      - series: 'bellwether_delivery_latency_seconds_bucket{node="a",instance="audit",le="+Inf"}'
        values: "0x65"
    promql_expr_test:
      - expr: round(instance:bellwether_delivery_latency_seconds:p99_30d, 0.0001)
        eval_time: 260m
        exp_samples:
          - {labels: '{instance="events"}', value: 0.15}
  - name: the p99 of jobs weighs hours by their jobs, across a restart
    # 20 jobs take 1 to 2.5 s. After a restart, 980 jobs take up to 1 s, so the 990th is at 1.75 s. The jobs of
    # video take longer than the last bucket.
    interval: 4m
    input_series:
      - series: 'bellwether_group_job_seconds_bucket{node="a",group="mail",le="1.0"}'
        values: "500x39 98+98x9 980x15"
      - series: 'bellwether_group_job_seconds_bucket{node="a",group="mail",le="2.5"}'
        values: "500x9 500+2x10 520x18 98+98x9 980x15"
      - series: 'bellwether_group_job_seconds_bucket{node="a",group="mail",le="+Inf"}'
        values: "500x9 500+2x10 520x18 98+98x9 980x15"
      - series: 'bellwether_group_job_seconds_bucket{node="a",group="video",le="1800.0"}'
        values: "0x65"
      - series: 'bellwether_group_job_seconds_bucket{node="a",group="video",le="+Inf"}'
        values: "0+1x65"
    promql_expr_test:
      - expr: round(group:bellwether_group_job_seconds:p99_30d, 0.0001)
        eval_time: 260m
        exp_samples:
          - {labels: '{group="mail"}', value: 1.75}
          - {labels: '{group="video"}', value: 1800}
