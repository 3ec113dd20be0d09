# Recording rules for availability and the p99 over 30 days. The manual defines the figures, and alerts.yml explains
# the labels. Prometheus must keep its data for more than 30 days: --storage.tsdb.retention.time=35d.
#
# Only the rules of the last group divide or take quantiles. They read sums, because an average of ratios or of
# quantiles would give a quiet hour the weight of a busy hour.
groups:
  # 1 or 0, at the global evaluation interval.
  - name: bellwether-now
    rules:
      # A node that cannot be scraped has no `bellwether_ready`, and a pod that is not running does not even have `up`.
      # The last line keeps such a pod at 0 for a day; after that it counts as removed. It reads the rule's previous
      # result, so that a Prometheus that was down does not count the time until its first scrape as an outage.
      - record: node:bellwether_available
        expr: |
          max by (mesh, node) (up{job="bellwether"}) * max by (mesh, node) (bellwether_ready)
          or 0 * max by (mesh, node) (up{job="bellwether"})
          or (0 * node:bellwether_available and on (mesh, node) last_over_time(up{job="bellwether"}[1d]))

      - record: mesh:bellwether_available
        expr: max by (mesh) (node:bellwether_available)

      # Every node reports all subscriptions of the mesh. `max`, because a node that is cut off misses their heartbeats.
      - record: subscription:bellwether_healthy
        expr: max by (mesh, store, subscription) (bellwether_subscription_healthy)

  # Leaves 2,880 samples of each series for 30 days. The windows overlap, so that no event falls between two of them;
  # the ratios and quantiles do not change by counting everything twice. `rate` comes before `sum`, so that it sees the
  # restart of each node.
  - name: bellwether-half-hour
    interval: 15m
    rules:
      - record: node:bellwether_available:sum30m
        expr: sum_over_time(node:bellwether_available[30m])
      - record: node:bellwether_available:count30m
        expr: count_over_time(node:bellwether_available[30m])

      - record: mesh:bellwether_available:sum30m
        expr: sum_over_time(mesh:bellwether_available[30m])
      - record: mesh:bellwether_available:count30m
        expr: count_over_time(mesh:bellwether_available[30m])

      - record: subscription:bellwether_healthy:sum30m
        expr: sum_over_time(subscription:bellwether_healthy[30m])
      - record: subscription:bellwether_healthy:count30m
        expr: count_over_time(subscription:bellwether_healthy[30m])

      - record: service:bellwether_circuit_breaker_calls:rate30m
        expr: sum by (mesh, service, outcome) (rate(bellwether_circuit_breaker_calls_total[30m]))

      - record: instance:bellwether_delivery_latency_seconds_bucket:rate30m
        expr: sum by (mesh, instance, le) (rate(bellwether_delivery_latency_seconds_bucket[30m]))

      - record: group:bellwether_group_job_seconds_bucket:rate30m
        expr: sum by (mesh, group, le) (rate(bellwether_group_job_seconds_bucket[30m]))

  # Queries look back 5 minutes for a sample, so a longer interval would leave gaps. `>= 0` drops the NaN that results
  # from a month without calls, messages or jobs.
  - name: bellwether-month
    interval: 4m
    rules:
      - record: node:bellwether_available:ratio30d
        expr: |
          sum_over_time(node:bellwether_available:sum30m[30d])
            / sum_over_time(node:bellwether_available:count30m[30d])

      - record: mesh:bellwether_available:ratio30d
        expr: |
          sum_over_time(mesh:bellwether_available:sum30m[30d])
            / sum_over_time(mesh:bellwether_available:count30m[30d])

      - record: mesh:bellwether_nodes_available:ratio30d
        expr: |
          sum by (mesh) (sum_over_time(node:bellwether_available:sum30m[30d]))
            / sum by (mesh) (sum_over_time(node:bellwether_available:count30m[30d]))

      - record: subscription:bellwether_healthy:ratio30d
        expr: |
          sum_over_time(subscription:bellwether_healthy:sum30m[30d])
            / sum_over_time(subscription:bellwether_healthy:count30m[30d])

      - record: service:bellwether_calls_successful:ratio30d
        expr: |
          sum by (mesh, service) (
            sum_over_time(service:bellwether_circuit_breaker_calls:rate30m{outcome="successful"}[30d])
          ) / sum by (mesh, service) (sum_over_time(service:bellwether_circuit_breaker_calls:rate30m[30d])) >= 0

      - record: instance:bellwether_delivery_latency_seconds:p99_30d
        expr: |
          histogram_quantile(0.99, sum_over_time(instance:bellwether_delivery_latency_seconds_bucket:rate30m[30d])) >= 0

      - record: group:bellwether_group_job_seconds:p99_30d
        expr: histogram_quantile(0.99, sum_over_time(group:bellwether_group_job_seconds_bucket:rate30m[30d])) >= 0
