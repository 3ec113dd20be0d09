# Alerts for Bellwether. The runbooks of the manual explain what each means and what to do; alerts_test.yml tests that each fires, and that it
# does not fire without a reason. The label `instance` is one of the ten instances, `node` the node that reports the metric
# (added by prometheus.yml).
#
# If one Prometheus scrapes several meshes, all targets of a mesh also need a label `mesh` with its name. Without it, these rules
# treat all nodes as one mesh. With a single mesh, the label is optional.
#
# One cause fires one alert. So a rule sums up over observers, instances and links, and leaves out what an earlier rule reports.
groups:
  - name: bellwether
    rules:
      - alert: BellwetherNodeDown
        expr: up{job="bellwether"} == 0 unless on (mesh) count by (mesh, job) (up{job="bellwether"} == 0) > 5
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.node }} cannot be scraped"
          runbook: crates/manual/operations/runbooks.md#bellwethernodedown

      - alert: BellwetherManyNodesDown
        expr: count by (mesh, job) (up{job="bellwether"} == 0) > 5
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} nodes cannot be scraped"
          runbook: crates/manual/operations/runbooks.md#bellwethermanynodesdown

      - alert: BellwetherNodeNotReady
        expr: bellwether_ready == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} has not joined the mesh"
          runbook: crates/manual/operations/runbooks.md#bellwethernodenotready

      - alert: BellwetherNodeRestarts
        expr: changes(process_start_time_seconds{job="bellwether"}[15m]) > 2
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} restarted {{ $value }} times in 15 minutes"
          runbook: crates/manual/operations/runbooks.md#bellwethernoderestarts

      - alert: BellwetherMemberDown
        # For members that are no targets any more, such as pods that are gone.
        expr: |
          max by (mesh, job) (bellwether_members{state="down"}) > 0
          unless max by (mesh, job) (bellwether_members{state="down"}) <= count by (mesh, job) (up{job="bellwether"} == 0)
          unless max by (mesh, job) (sum by (mesh, job, node) (bellwether_members{state=~"self|alive"}))
            != min by (mesh, job) (sum by (mesh, job, node) (bellwether_members{state=~"self|alive"}))
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} members are down"
          runbook: crates/manual/operations/runbooks.md#bellwethermemberdown

      - alert: BellwetherNodeMissing
        expr: |
          max by (mesh, job) (bellwether_missing_nodes) > 0
          unless max by (mesh, job) (bellwether_missing_nodes) <= count by (mesh, job) (up{job="bellwether"} == 0)
          unless max by (mesh, job) (sum by (mesh, job, node) (bellwether_members{state=~"self|alive"}))
            != min by (mesh, job) (sum by (mesh, job, node) (bellwether_members{state=~"self|alive"}))
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "nodes that have failed and not returned: {{ $value }}"
          runbook: crates/manual/operations/runbooks.md#bellwethernodemissing

      - alert: BellwetherNodeOverdue
        # Ten minutes, because after a stop of the whole mesh, the first node to start finds all others overdue.
        expr: |
          max by (mesh, job) (bellwether_overdue_nodes) > 0
          unless max by (mesh, job) (bellwether_overdue_nodes) <= count by (mesh, job) (up{job="bellwether"} == 0)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "nodes that have stopped and not returned in time: {{ $value }}"
          runbook: crates/manual/operations/runbooks.md#bellwethernodeoverdue

      - alert: BellwetherMeshesJoined
        expr: max by (mesh, job) (bellwether_foreign_nodes) > 0
        labels:
          severity: critical
        annotations:
          summary: "two meshes have joined: {{ $value }} nodes came from another one"
          runbook: crates/manual/operations/runbooks.md#bellwethermeshesjoined

      - alert: BellwetherViewsDiffer
        expr: |
          max by (mesh, job) (sum by (mesh, job, node) (bellwether_members{state=~"self|alive"}))
            != min by (mesh, job) (sum by (mesh, job, node) (bellwether_members{state=~"self|alive"}))
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "nodes see different members: some see {{ $value }}, others fewer"
          runbook: crates/manual/operations/runbooks.md#bellwetherviewsdiffer

      - alert: BellwetherLinkHalfUp
        # Both ends see it. This names the node with the most such links; of two with as many, the one that cannot dial.
        expr: |
          count by (mesh, node) (sum by (mesh, node, peer) (bellwether_link_up) == 1)
          and (
            2 * count by (mesh, node) (sum by (mesh, node, peer) (bellwether_link_up) == 1)
              + (1 - min by (mesh, node) (bellwether_link_up{direction="out"}))
          ) == on (mesh) group_left max by (mesh) (
            2 * count by (mesh, node) (sum by (mesh, node, peer) (bellwether_link_up) == 1)
              + (1 - min by (mesh, node) (bellwether_link_up{direction="out"}))
          )
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} is linked with {{ $value }} peers in one direction only"
          runbook: crates/manual/operations/runbooks.md#bellwetherlinkhalfup

      - alert: BellwetherLinkDown
        # A member that is down has no links either.
        expr: |
          count by (mesh, peer) (
            sum by (mesh, node, peer) (bellwether_link_up) == 0
            unless on (mesh, node) bellwether_members{state="down"} > 0
          )
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} nodes have no link with {{ $labels.peer }}"
          runbook: crates/manual/operations/runbooks.md#bellwetherlinkdown

      - alert: BellwetherInterestUnconfirmed
        # A node that waits for several peers is named itself. Otherwise the peer is named, however many nodes wait for it.
        expr: |
          count by (mesh, node) (bellwether_interest_unconfirmed > 0) > 1
          or on (mesh, node) sum by (mesh, node) (label_replace(
            count by (mesh, peer) (
              bellwether_interest_unconfirmed > 0
              unless on (mesh, node) count by (mesh, node) (bellwether_interest_unconfirmed > 0) > 1
            ),
            "node", "$1", "peer", "(.*)"
          ))
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "subscriptions between {{ $labels.node }} and {{ $value }} other nodes are not confirmed"
          runbook: crates/manual/operations/runbooks.md#bellwetherinterestunconfirmed

      - alert: BellwetherSlowSubscriber
        expr: sum by (mesh, node, instance) (increase(bellwether_messages_dropped_total{reason="slow_subscriber"}[5m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "subscriptions of {{ $labels.instance }} on {{ $labels.node }} lost {{ printf \"%.0f\" $value }} messages in 5 minutes"
          runbook: crates/manual/operations/runbooks.md#bellwetherslowsubscriber

      - alert: BellwetherSubscriptionsDisconnected
        expr: sum by (mesh, node, instance) (increase(bellwether_subscriptions_disconnected_total[5m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} disconnected {{ printf \"%.0f\" $value }} slow subscriptions of {{ $labels.instance }} in 5 minutes"
          runbook: crates/manual/operations/runbooks.md#bellwethersubscriptionsdisconnected

      - alert: BellwetherQueueNearlyFull
        expr: bellwether_fullest_queue_ratio > 0.8
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "a subscription of {{ $labels.instance }} on {{ $labels.node }} has filled {{ $value | humanizePercentage }} of its buffer"
          runbook: crates/manual/operations/runbooks.md#bellwetherqueuenearlyfull

      - alert: BellwetherLinkLosesMessages
        expr: sum by (mesh, node, instance, reason) (increase(bellwether_messages_dropped_total{reason=~"link_overrun|backlog_overrun"}[5m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} missed {{ printf \"%.0f\" $value }} messages of {{ $labels.instance }} in 5 minutes ({{ $labels.reason }})"
          runbook: crates/manual/operations/runbooks.md#bellwetherlinklosesmessages

      - alert: BellwetherUnverified
        expr: sum by (mesh, node, instance) (increase(bellwether_messages_dropped_total{reason="unverified"}[5m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.node }} refused {{ printf \"%.0f\" $value }} frames of {{ $labels.instance }} that were not signed with the cluster secret"
          runbook: crates/manual/operations/runbooks.md#bellwetherunverified

      - alert: BellwetherPublishRefused
        expr: sum by (mesh, node, instance) (rate(bellwether_messages_dropped_total{reason="refused"}[5m])) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} keeps refusing messages published on {{ $labels.instance }}: it is stopping, they exceed a limit, or they cannot be stored"
          runbook: crates/manual/operations/runbooks.md#bellwetherpublishrefused

      - alert: BellwetherDeliverySlow
        # Of fewer than 100 messages, the slowest 1 % is a single one, such as what a node published while it joined.
        expr: |
          max by (mesh, node) (
            histogram_quantile(0.99, sum by (mesh, node, instance, le) (rate(bellwether_delivery_latency_seconds_bucket{instance!="logging"}[5m])))
              > 0.5
            and sum by (mesh, node, instance) (increase(bellwether_delivery_latency_seconds_bucket{le="+Inf"}[5m])) >= 100
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "messages reach {{ $labels.node }} late: p99 {{ $value | humanizeDuration }}"
          runbook: crates/manual/operations/runbooks.md#bellwetherdeliveryslow

      - alert: BellwetherNotStored
        expr: |
          count by (mesh, node) (max by (mesh, node, instance) (bellwether_storage_problem) == 1)
          unless on (mesh, node) bellwether_disk_problem{problem=~"fails|hangs"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.node }} cannot store or read messages of {{ $value }} instances"
          runbook: crates/manual/operations/runbooks.md#bellwethernotstored

      - alert: BellwetherDiskFails
        expr: max by (mesh, node) (bellwether_disk_problem{problem=~"fails|hangs"}) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "the disk of {{ $labels.node }} fails or hangs"
          runbook: crates/manual/operations/runbooks.md#bellwetherdiskfails

      - alert: BellwetherDiskSlow
        expr: |
          max by (mesh, node) (
            sum by (mesh, node, instance) (rate(bellwether_sync_seconds_total[5m]))
              / sum by (mesh, node, instance) (rate(bellwether_syncs_total[5m])) > 0.2
          )
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "the disk of {{ $labels.node }} takes {{ $value | humanizeDuration }} to store messages"
          runbook: crates/manual/operations/runbooks.md#bellwetherdiskslow

      - alert: BellwetherGroupLosesMessages
        expr: sum by (mesh, group) (increase(bellwether_group_deleted_messages_total[10m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "up to {{ printf \"%.0f\" $value }} messages were deleted before the work group {{ $labels.group }} had worked on them"
          runbook: crates/manual/operations/runbooks.md#bellwethergrouplosesmessages

      - alert: BellwetherGroupBehind
        expr: max by (mesh, group) (bellwether_group_retention_used_ratio) > 0.5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the work group {{ $labels.group }} has used {{ $value | humanizePercentage }} of its retention, or of its spool"
          runbook: crates/manual/operations/runbooks.md#bellwethergroupbehind

      - alert: BellwetherGroupIdle
        expr: |
          sum by (mesh, group) (bellwether_group_pending_messages) > 0
          unless sum by (mesh, group) (increase(bellwether_group_acknowledged_total[10m])) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} messages wait for the work group {{ $labels.group }}, and none was done for 10 minutes"
          runbook: crates/manual/operations/runbooks.md#bellwethergroupidle

      - alert: BellwetherDeadLetters
        expr: sum by (mesh, group) (increase(bellwether_group_dead_letters_total[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "workers of {{ $labels.group }} could not finish {{ printf \"%.0f\" $value }} messages in 15 minutes"
          runbook: crates/manual/operations/runbooks.md#bellwetherdeadletters

      - alert: BellwetherStreamLost
        expr: max by (mesh, home, kind, name) (bellwether_stream_problem{problem=~"lost|failed"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "the {{ $labels.kind }} {{ $labels.name }} on {{ $labels.home }} is lost, or its files cannot be opened"
          runbook: crates/manual/operations/runbooks.md#bellwetherstreamlost

      - alert: BellwetherStreamAway
        expr: max by (mesh, home, kind, name) (bellwether_stream_problem{problem="away"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "the {{ $labels.kind }} {{ $labels.name }} on {{ $labels.home }} cannot be used: its home is away"
          runbook: crates/manual/operations/runbooks.md#bellwetherstreamaway

      - alert: BellwetherStreamNoMajority
        expr: max by (mesh, home, kind, name) (bellwether_stream_problem{problem="no_majority"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "the {{ $labels.kind }} {{ $labels.name }} on {{ $labels.home }} cannot be used: most of its voters are away"
          runbook: crates/manual/operations/runbooks.md#bellwetherstreamnomajority

      - alert: BellwetherStreamDamaged
        expr: max by (mesh, home, kind, name) (bellwether_stream_problem{problem="damaged"}) > 0
        labels:
          severity: critical
        annotations:
          summary: "the {{ $labels.kind }} {{ $labels.name }} on {{ $labels.home }} has damaged messages that no copy has mended"
          runbook: crates/manual/operations/runbooks.md#bellwetherstreamdamaged

      - alert: BellwetherStreamFull
        expr: max by (mesh, home, kind, name) (bellwether_stream_problem{problem="near_limit",level="critical"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "the {{ $labels.kind }} {{ $labels.name }} on {{ $labels.home }} is at its limit, and refuses appends"
          runbook: crates/manual/operations/runbooks.md#bellwetherstreamfull

      - alert: BellwetherStreamNearLimit
        expr: max by (mesh, home, kind, name) (bellwether_stream_problem{problem="near_limit",level="warning"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the {{ $labels.kind }} {{ $labels.name }} on {{ $labels.home }} is near its limit"
          runbook: crates/manual/operations/runbooks.md#bellwetherstreamnearlimit

      - alert: BellwetherStreamCopiesMissing
        expr: max by (mesh, home, kind, name) (bellwether_stream_problem{problem="copies_missing"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the {{ $labels.kind }} {{ $labels.name }} on {{ $labels.home }} has fewer copies than it should"
          runbook: crates/manual/operations/runbooks.md#bellwetherstreamcopiesmissing

      - alert: BellwetherStreamsOutOfSpace
        expr: max by (mesh, home) (bellwether_stream_problem{problem="low_space",level="critical"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "the streams of {{ $labels.home }} have no space left, and refuse appends"
          runbook: crates/manual/operations/runbooks.md#bellwetherstreamsoutofspace

      - alert: BellwetherStreamsLowOnSpace
        expr: max by (mesh, home) (bellwether_stream_problem{problem="low_space",level="warning"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the streams of {{ $labels.home }} are near their common limit, or the end of the disk"
          runbook: crates/manual/operations/runbooks.md#bellwetherstreamslowonspace

      - alert: BellwetherSubscriptionFailed
        # Every node reports all subscriptions of the mesh. `for` must stay well below the 5 minutes after which nodes
        # forget a subscription without events.
        expr: max by (mesh, store) (bellwether_store_subscriptions{state="failed"}) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "failed subscriptions of the store {{ $labels.store }}: {{ $value }}"
          runbook: crates/manual/operations/runbooks.md#bellwethersubscriptionfailed

      - alert: BellwetherBreakerOpen
        # Not `state="open"`: each probe makes the breaker half open, which would restart `for`.
        expr: max by (mesh, node, service) (bellwether_circuit_breaker_state{state="closed"}) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the circuit breaker of {{ $labels.service }} on {{ $labels.node }} has not closed for 5 minutes"
          runbook: crates/manual/operations/runbooks.md#bellwetherbreakeropen

      - alert: BellwetherCopiesMissing
        # If a node has failed and every other node has a copy, the failure is the cause.
        expr: |
          max by (mesh, node) (
            bellwether_copies_wanted - bellwether_copies > 0
            unless (
              bellwether_copies >= on (mesh, node) group_left bellwether_members{state="alive"}
              and on (mesh, node) bellwether_missing_nodes > 0
            )
          )
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} copies of the messages of {{ $labels.node }} are missing or incomplete"
          runbook: crates/manual/operations/runbooks.md#bellwethercopiesmissing

      - alert: BellwetherStrangers
        # Tolerates a few: a member whose handshake takes too long, or that stops during it, is counted, too.
        expr: sum by (mesh, node) (increase(bellwether_strangers_total[10m])) > 10
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} refused {{ printf \"%.0f\" $value }} connections in 10 minutes: no cluster secret, or a handshake that took too long"
          runbook: crates/manual/operations/runbooks.md#bellwetherstrangers

      - alert: BellwetherForeignDatagrams
        expr: sum by (mesh, node) (rate(bellwether_foreign_datagrams_total[5m])) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} receives {{ printf \"%.0f\" $value }} foreign datagrams per second on the mesh port"
          runbook: crates/manual/operations/runbooks.md#bellwetherforeigndatagrams

      - alert: BellwetherBroadcastsFail
        expr: sum by (mesh, node) (increase(bellwether_broadcasts_failed_total[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ printf \"%.0f\" $value }} broadcasts failed on {{ $labels.node }} in 15 minutes"
          runbook: crates/manual/operations/runbooks.md#bellwetherbroadcastsfail

      - alert: BellwetherAlertsOpen
        # `of` is the severity of the mesh's alerts: the label `severity` is that of this rule.
        # Lost members have rules of their own. Released nodes do not count the alerts about them.
        expr: |
          max by (mesh, job, of) (label_replace(
            bellwether_alerts{state="open",severity="critical"} - on (mesh, job, node) group_left bellwether_loss_alerts
              or on (mesh, job, node, severity) bellwether_alerts{state="open",severity=~"error|critical"},
            "of", "$1", "severity", "(.*)"
          )) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} alerts of the mesh ({{ $labels.of }}) are not acknowledged"
          runbook: crates/manual/operations/runbooks.md#bellwetheralertsopen

      - alert: BellwetherFileDescriptors
        expr: process_open_fds{job="bellwether"} / process_max_fds{job="bellwether"} > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} uses {{ $value | humanizePercentage }} of its file descriptors"
          runbook: crates/manual/operations/runbooks.md#bellwetherfiledescriptors

      - alert: BellwetherCertificateExpires
        expr: bellwether_certificate_expires_timestamp_seconds - time() < 14 * 86400
        labels:
          severity: warning
        annotations:
          summary: "the certificate of {{ $labels.node }} is valid for {{ $value | humanizeDuration }}"
          runbook: crates/manual/operations/runbooks.md#bellwethercertificateexpires

      - alert: BellwetherTokenExpires
        # Clients may use a token at several nodes.
        expr: min by (mesh, job, principal) (bellwether_token_expires_timestamp_seconds) - time() < 14 * 86400
        labels:
          severity: warning
        annotations:
          summary: "a token of {{ $labels.principal }} is valid for {{ $value | humanizeDuration }}"
          runbook: crates/manual/operations/runbooks.md#bellwethertokenexpires

      - alert: BellwetherClockDrifts
        expr: abs(bellwether_clock_ahead_seconds) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the clock of {{ $labels.node }} differs by {{ printf \"%.1f\" $value }} s from those of most nodes"
          runbook: crates/manual/operations/runbooks.md#bellwetherclockdrifts

      - alert: BellwetherVersionsDiffer
        expr: count by (mesh, job) (count by (mesh, job, version) (bellwether_build_info)) > 1
        for: 1h
        labels:
          severity: info
        annotations:
          summary: "{{ $value }} versions run in one mesh"
          runbook: crates/manual/operations/runbooks.md#bellwetherversionsdiffer
