# Tests for each alert of alerts.yml, one in which it fires and one in which it does not. Run them with `promtool test rules
# alerts_test.yml`.
rule_files:
  - alerts.yml
evaluation_interval: 1m
tests:
  - name: BellwetherNodeDown fires
    interval: 1m
    input_series:
      - series: 'up{job="bellwether",node="a",instance="192.0.2.11:7480"}'
        values: "0x10"
    alert_rule_test:
      - eval_time: 2m
        alertname: BellwetherNodeDown
        exp_alerts:
          - exp_labels:
              severity: critical
              job: bellwether
              node: a
              instance: 192.0.2.11:7480
            exp_annotations:
              summary: 'a cannot be scraped'
              runbook: crates/manual/operations/runbooks.md#bellwethernodedown
  - name: BellwetherNodeDown does not fire
    interval: 1m
    input_series:
      - series: 'up{job="bellwether",node="a",instance="192.0.2.11:7480"}'
        values: "0 0 1x8"
    alert_rule_test:
      - eval_time: 2m
        alertname: BellwetherNodeDown
        exp_alerts: []
  - name: BellwetherNodeNotReady fires
    interval: 1m
    input_series:
      - series: 'bellwether_ready{job="bellwether",node="a"}'
        values: "0x10"
    alert_rule_test:
      - eval_time: 3m
        alertname: BellwetherNodeNotReady
        exp_alerts:
          - exp_labels:
              severity: warning
              job: bellwether
              node: a
            exp_annotations:
              summary: 'a has not joined the mesh'
              runbook: crates/manual/operations/runbooks.md#bellwethernodenotready
  - name: BellwetherNodeNotReady does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_ready{job="bellwether",node="a"}'
        values: "0 0 1x8"
    alert_rule_test:
      - eval_time: 3m
        alertname: BellwetherNodeNotReady
        exp_alerts: []
  - name: BellwetherNodeRestarts fires
    interval: 1m
    input_series:
      - series: 'process_start_time_seconds{job="bellwether",node="a"}'
        values: "100 200 300 400x10"
    alert_rule_test:
      - eval_time: 10m
        alertname: BellwetherNodeRestarts
        exp_alerts:
          - exp_labels:
              severity: warning
              job: bellwether
              node: a
            exp_annotations:
              summary: 'a restarted 3 times in 15 minutes'
              runbook: crates/manual/operations/runbooks.md#bellwethernoderestarts
  - name: BellwetherNodeRestarts does not fire
    interval: 1m
    input_series:
      - series: 'process_start_time_seconds{job="bellwether",node="a"}'
        values: "100x4 200x10"
    alert_rule_test:
      - eval_time: 10m
        alertname: BellwetherNodeRestarts
        exp_alerts: []
  - name: BellwetherMemberDown fires
    interval: 1m
    input_series:
      - series: 'bellwether_members{job="bellwether",node="a",state="down"}'
        values: "1x10"
      - series: 'bellwether_members{job="bellwether",node="b",state="down"}'
        values: "0x10"
    alert_rule_test:
      - eval_time: 3m
        alertname: BellwetherMemberDown
        exp_alerts:
          - exp_labels:
              severity: warning
              job: bellwether
            exp_annotations:
              summary: '1 members are down'
              runbook: crates/manual/operations/runbooks.md#bellwethermemberdown
  - name: BellwetherMemberDown does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_members{job="bellwether",node="a",state="down"}'
        values: "0x10"
      - series: 'bellwether_members{job="bellwether",node="a",state="suspect"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 3m
        alertname: BellwetherMemberDown
        exp_alerts: []
  - name: BellwetherViewsDiffer fires
    interval: 1m
    input_series:
      - series: 'bellwether_members{job="bellwether",node="a",state="self"}'
        values: "1x10"
      - series: 'bellwether_members{job="bellwether",node="a",state="alive"}'
        values: "2x10"
      - series: 'bellwether_members{job="bellwether",node="b",state="self"}'
        values: "1x10"
      - series: 'bellwether_members{job="bellwether",node="b",state="alive"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 3m
        alertname: BellwetherViewsDiffer
        exp_alerts:
          - exp_labels:
              severity: critical
              job: bellwether
            exp_annotations:
              summary: 'nodes see different members: some see 3, others fewer'
              runbook: crates/manual/operations/runbooks.md#bellwetherviewsdiffer
  - name: BellwetherViewsDiffer does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_members{job="bellwether",node="a",state="self"}'
        values: "1x10"
      - series: 'bellwether_members{job="bellwether",node="a",state="alive"}'
        values: "1x10"
      - series: 'bellwether_members{job="bellwether",node="b",state="self"}'
        values: "1x10"
      - series: 'bellwether_members{job="bellwether",node="b",state="alive"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 3m
        alertname: BellwetherViewsDiffer
        exp_alerts: []
  - name: BellwetherViewsDiffer does not fire for two meshes of different size
    interval: 1m
    input_series:
      - series: 'bellwether_members{job="bellwether",mesh="prod",node="a",state="self"}'
        values: "1x10"
      - series: 'bellwether_members{job="bellwether",mesh="prod",node="a",state="alive"}'
        values: "2x10"
      - series: 'bellwether_members{job="bellwether",mesh="prod",node="b",state="self"}'
        values: "1x10"
      - series: 'bellwether_members{job="bellwether",mesh="prod",node="b",state="alive"}'
        values: "2x10"
      - series: 'bellwether_members{job="bellwether",mesh="test",node="a",state="self"}'
        values: "1x10"
      - series: 'bellwether_members{job="bellwether",mesh="test",node="a",state="alive"}'
        values: "0x10"
    alert_rule_test:
      - eval_time: 3m
        alertname: BellwetherViewsDiffer
        exp_alerts: []
  - name: BellwetherLinkHalfUp fires
    interval: 1m
    input_series:
      - series: 'bellwether_link_up{job="bellwether",node="a",peer="b",direction="in"}'
        values: "1x10"
      - series: 'bellwether_link_up{job="bellwether",node="a",peer="b",direction="out"}'
        values: "0x10"
    alert_rule_test:
      - eval_time: 2m
        alertname: BellwetherLinkHalfUp
        exp_alerts:
          - exp_labels:
              severity: warning
              node: a
            exp_annotations:
              summary: 'a is linked with 1 peers in one direction only'
              runbook: crates/manual/operations/runbooks.md#bellwetherlinkhalfup
  - name: BellwetherLinkHalfUp does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_link_up{job="bellwether",node="a",peer="b",direction="in"}'
        values: "1x10"
      - series: 'bellwether_link_up{job="bellwether",node="a",peer="b",direction="out"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 2m
        alertname: BellwetherLinkHalfUp
        exp_alerts: []
  - name: BellwetherLinkDown fires
    interval: 1m
    input_series:
      - series: 'bellwether_link_up{job="bellwether",node="a",peer="b",direction="in"}'
        values: "0x10"
      - series: 'bellwether_link_up{job="bellwether",node="a",peer="b",direction="out"}'
        values: "0x10"
    alert_rule_test:
      - eval_time: 2m
        alertname: BellwetherLinkDown
        exp_alerts:
          - exp_labels:
              severity: warning
              peer: b
            exp_annotations:
              summary: '1 nodes have no link with b'
              runbook: crates/manual/operations/runbooks.md#bellwetherlinkdown
  - name: BellwetherLinkDown does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_link_up{job="bellwether",node="a",peer="b",direction="in"}'
        values: "1x10"
      - series: 'bellwether_link_up{job="bellwether",node="a",peer="b",direction="out"}'
        values: "0x10"
    alert_rule_test:
      - eval_time: 2m
        alertname: BellwetherLinkDown
        exp_alerts: []
  - name: BellwetherLinkDown fires for one of two meshes with nodes of the same names
    interval: 1m
    input_series:
      - series: 'bellwether_link_up{job="bellwether",mesh="prod",node="a",peer="b",direction="in"}'
        values: "1x10"
      - series: 'bellwether_link_up{job="bellwether",mesh="prod",node="a",peer="b",direction="out"}'
        values: "1x10"
      - series: 'bellwether_link_up{job="bellwether",mesh="test",node="a",peer="b",direction="in"}'
        values: "0x10"
      - series: 'bellwether_link_up{job="bellwether",mesh="test",node="a",peer="b",direction="out"}'
        values: "0x10"
    alert_rule_test:
      - eval_time: 2m
        alertname: BellwetherLinkDown
        exp_alerts:
          - exp_labels:
              severity: warning
              mesh: test
              peer: b
            exp_annotations:
              summary: '1 nodes have no link with b'
              runbook: crates/manual/operations/runbooks.md#bellwetherlinkdown
  - name: BellwetherInterestUnconfirmed fires
    interval: 1m
    input_series:
      - series: 'bellwether_interest_unconfirmed{job="bellwether",node="a",peer="b"}'
        values: "2x10"
    alert_rule_test:
      - eval_time: 2m
        alertname: BellwetherInterestUnconfirmed
        exp_alerts:
          - exp_labels:
              severity: warning
              node: b
            exp_annotations:
              summary: 'subscriptions between b and 1 other nodes are not confirmed'
              runbook: crates/manual/operations/runbooks.md#bellwetherinterestunconfirmed
  - name: BellwetherInterestUnconfirmed does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_interest_unconfirmed{job="bellwether",node="a",peer="b"}'
        values: "2 0x10"
    alert_rule_test:
      - eval_time: 2m
        alertname: BellwetherInterestUnconfirmed
        exp_alerts: []
  - name: BellwetherSlowSubscriber fires
    interval: 1m
    input_series:
      - series: 'bellwether_messages_dropped_total{job="bellwether",node="a",instance="events",reason="slow_subscriber"}'
        values: "0+10x10"
    alert_rule_test:
      - eval_time: 6m
        alertname: BellwetherSlowSubscriber
        exp_alerts:
          - exp_labels:
              severity: warning
              node: a
              instance: events
            exp_annotations:
              summary: 'subscriptions of events on a lost 50 messages in 5 minutes'
              runbook: crates/manual/operations/runbooks.md#bellwetherslowsubscriber
  - name: BellwetherSlowSubscriber does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_messages_dropped_total{job="bellwether",node="a",instance="events",reason="slow_subscriber"}'
        values: "7x10"
      - series: 'bellwether_messages_dropped_total{job="bellwether",node="a",instance="events",reason="refused"}'
        values: "0+10x10"
    alert_rule_test:
      - eval_time: 6m
        alertname: BellwetherSlowSubscriber
        exp_alerts: []
  - name: BellwetherSubscriptionsDisconnected fires
    interval: 1m
    input_series:
      - series: 'bellwether_subscriptions_disconnected_total{job="bellwether",node="a",instance="events"}'
        values: "0+1x10"
    alert_rule_test:
      - eval_time: 6m
        alertname: BellwetherSubscriptionsDisconnected
        exp_alerts:
          - exp_labels:
              severity: warning
              node: a
              instance: events
            exp_annotations:
              summary: 'a disconnected 5 slow subscriptions of events in 5 minutes'
              runbook: crates/manual/operations/runbooks.md#bellwethersubscriptionsdisconnected
  - name: BellwetherSubscriptionsDisconnected does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_subscriptions_disconnected_total{job="bellwether",node="a",instance="events"}'
        values: "3x10"
    alert_rule_test:
      - eval_time: 6m
        alertname: BellwetherSubscriptionsDisconnected
        exp_alerts: []
  - name: BellwetherQueueNearlyFull fires
    interval: 1m
    input_series:
      - series: 'bellwether_fullest_queue_ratio{job="bellwether",node="a",instance="events"}'
        values: "0.9x10"
    alert_rule_test:
      - eval_time: 2m
        alertname: BellwetherQueueNearlyFull
        exp_alerts:
          - exp_labels:
              severity: warning
              job: bellwether
              node: a
              instance: events
            exp_annotations:
              summary: 'a subscription of events on a has filled 90% of its buffer'
              runbook: crates/manual/operations/runbooks.md#bellwetherqueuenearlyfull
  - name: BellwetherQueueNearlyFull does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_fullest_queue_ratio{job="bellwether",node="a",instance="events"}'
        values: "0.8x10"
    alert_rule_test:
      - eval_time: 2m
        alertname: BellwetherQueueNearlyFull
        exp_alerts: []
  - name: BellwetherLinkLosesMessages fires
    interval: 1m
    input_series:
      - series: 'bellwether_messages_dropped_total{job="bellwether",node="a",instance="events",reason="backlog_overrun"}'
        values: "0+2x10"
    alert_rule_test:
      - eval_time: 6m
        alertname: BellwetherLinkLosesMessages
        exp_alerts:
          - exp_labels:
              severity: warning
              node: a
              instance: events
              reason: backlog_overrun
            exp_annotations:
              summary: 'a missed 10 messages of events in 5 minutes (backlog_overrun)'
              runbook: crates/manual/operations/runbooks.md#bellwetherlinklosesmessages
  - name: BellwetherLinkLosesMessages does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_messages_dropped_total{job="bellwether",node="a",instance="events",reason="backlog_overrun"}'
        values: "2x10"
      - series: 'bellwether_messages_dropped_total{job="bellwether",node="a",instance="events",reason="link_overrun"}'
        values: "0x10"
      - series: 'bellwether_messages_dropped_total{job="bellwether",node="a",instance="events",reason="slow_subscriber"}'
        values: "0+1x10"
    alert_rule_test:
      - eval_time: 6m
        alertname: BellwetherLinkLosesMessages
        exp_alerts: []
  - name: BellwetherUnverified fires
    interval: 1m
    input_series:
      - series: 'bellwether_messages_dropped_total{job="bellwether",node="a",instance="events",reason="unverified"}'
        values: "0+1x10"
    alert_rule_test:
      - eval_time: 6m
        alertname: BellwetherUnverified
        exp_alerts:
          - exp_labels:
              severity: critical
              node: a
              instance: events
            exp_annotations:
              summary: 'a refused 5 frames of events that were not signed with the cluster secret'
              runbook: crates/manual/operations/runbooks.md#bellwetherunverified
  - name: BellwetherUnverified does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_messages_dropped_total{job="bellwether",node="a",instance="events",reason="unverified"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 6m
        alertname: BellwetherUnverified
        exp_alerts: []
  - name: BellwetherPublishRefused fires
    interval: 1m
    input_series:
      - series: 'bellwether_messages_dropped_total{job="bellwether",node="a",instance="events",reason="refused"}'
        values: "0+1x20"
    alert_rule_test:
      - eval_time: 15m
        alertname: BellwetherPublishRefused
        exp_alerts:
          - exp_labels:
              severity: warning
              node: a
              instance: events
            exp_annotations:
              summary: 'a keeps refusing messages published on events: it is stopping, they exceed a limit, or they cannot be stored'
              runbook: crates/manual/operations/runbooks.md#bellwetherpublishrefused
  - name: BellwetherPublishRefused does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_messages_dropped_total{job="bellwether",node="a",instance="events",reason="refused"}'
        values: "0 5x19"
    alert_rule_test:
      - eval_time: 15m
        alertname: BellwetherPublishRefused
        exp_alerts: []
  - name: BellwetherDeliverySlow fires
    interval: 1m
    input_series:
      - series: 'bellwether_delivery_latency_seconds_bucket{job="bellwether",node="a",instance="alerts",le="0.5"}'
        values: "0x12"
      - series: 'bellwether_delivery_latency_seconds_bucket{job="bellwether",node="a",instance="alerts",le="1"}'
        values: "0+100x12"
      - series: 'bellwether_delivery_latency_seconds_bucket{job="bellwether",node="a",instance="alerts",le="+Inf"}'
        values: "0+100x12"
    alert_rule_test:
      - eval_time: 11m
        alertname: BellwetherDeliverySlow
        exp_alerts:
          - exp_labels:
              severity: warning
              node: a
            exp_annotations:
              summary: 'messages reach a late: p99 995ms'
              runbook: crates/manual/operations/runbooks.md#bellwetherdeliveryslow
  - name: BellwetherDeliverySlow does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_delivery_latency_seconds_bucket{job="bellwether",node="a",instance="alerts",le="0.5"}'
        values: "0+100x12"
      - series: 'bellwether_delivery_latency_seconds_bucket{job="bellwether",node="a",instance="alerts",le="1"}'
        values: "0+100x12"
      - series: 'bellwether_delivery_latency_seconds_bucket{job="bellwether",node="a",instance="alerts",le="+Inf"}'
        values: "0+100x12"
      - series: 'bellwether_delivery_latency_seconds_bucket{job="bellwether",node="a",instance="diagnostics",le="0.5"}'
        values: "0x12"
      - series: 'bellwether_delivery_latency_seconds_bucket{job="bellwether",node="a",instance="diagnostics",le="1"}'
        values: "0+2x12"
      - series: 'bellwether_delivery_latency_seconds_bucket{job="bellwether",node="a",instance="diagnostics",le="+Inf"}'
        values: "0+2x12"
      - series: 'bellwether_delivery_latency_seconds_bucket{job="bellwether",node="a",instance="logging",le="0.5"}'
        values: "0x12"
      - series: 'bellwether_delivery_latency_seconds_bucket{job="bellwether",node="a",instance="logging",le="1"}'
        values: "0+100x12"
      - series: 'bellwether_delivery_latency_seconds_bucket{job="bellwether",node="a",instance="logging",le="+Inf"}'
        values: "0+100x12"
    alert_rule_test:
      - eval_time: 11m
        alertname: BellwetherDeliverySlow
        exp_alerts: []
  - name: BellwetherNotStored fires
    interval: 1m
    input_series:
      - series: 'bellwether_storage_problem{job="bellwether",node="a",instance="audit"}'
        values: "1x5"
    alert_rule_test:
      - eval_time: 2m
        alertname: BellwetherNotStored
        exp_alerts:
          - exp_labels:
              severity: critical
              node: a
            exp_annotations:
              summary: 'a cannot store or read messages of 1 instances'
              runbook: crates/manual/operations/runbooks.md#bellwethernotstored
  - name: BellwetherNotStored does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_storage_problem{job="bellwether",node="a",instance="audit"}'
        values: "0x5"
    alert_rule_test:
      - eval_time: 2m
        alertname: BellwetherNotStored
        exp_alerts: []
  - name: BellwetherDiskFails fires
    interval: 1m
    input_series:
      - series: 'bellwether_disk_problem{job="bellwether",node="a",problem="hangs"}'
        values: "1x5"
    alert_rule_test:
      - eval_time: 2m
        alertname: BellwetherDiskFails
        exp_alerts:
          - exp_labels:
              severity: critical
              node: a
            exp_annotations:
              summary: 'the disk of a fails or hangs'
              runbook: crates/manual/operations/runbooks.md#bellwetherdiskfails
  - name: BellwetherDiskFails does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_disk_problem{job="bellwether",node="a",problem="slow"}'
        values: "1x5"
    alert_rule_test:
      - eval_time: 2m
        alertname: BellwetherDiskFails
        exp_alerts: []
  - name: BellwetherDiskSlow fires
    interval: 1m
    input_series:
      - series: 'bellwether_sync_seconds_total{job="bellwether",node="a",instance="audit"}'
        values: "0+30x20"
      - series: 'bellwether_syncs_total{job="bellwether",node="a",instance="audit"}'
        values: "0+60x20"
    alert_rule_test:
      - eval_time: 15m
        alertname: BellwetherDiskSlow
        exp_alerts:
          - exp_labels:
              severity: warning
              node: a
            exp_annotations:
              summary: 'the disk of a takes 500ms to store messages'
              runbook: crates/manual/operations/runbooks.md#bellwetherdiskslow
  - name: BellwetherDiskSlow does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_sync_seconds_total{job="bellwether",node="a",instance="audit"}'
        values: "0+1x20"
      - series: 'bellwether_syncs_total{job="bellwether",node="a",instance="audit"}'
        values: "0+600x20"
    alert_rule_test:
      - eval_time: 15m
        alertname: BellwetherDiskSlow
        exp_alerts: []
  - name: BellwetherGroupLosesMessages fires
    interval: 1m
    input_series:
      - series: 'bellwether_group_deleted_messages_total{job="bellwether",node="a",group="mail"}'
        values: "0 0 7x10"
    alert_rule_test:
      - eval_time: 5m
        alertname: BellwetherGroupLosesMessages
        exp_alerts:
          - exp_labels:
              severity: critical
              group: mail
            exp_annotations:
              summary: 'up to 7 messages were deleted before the work group mail had worked on them'
              runbook: crates/manual/operations/runbooks.md#bellwethergrouplosesmessages
  - name: BellwetherGroupLosesMessages does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_group_deleted_messages_total{job="bellwether",node="a",group="mail"}'
        values: "7x10"
    alert_rule_test:
      - eval_time: 5m
        alertname: BellwetherGroupLosesMessages
        exp_alerts: []
  - name: BellwetherGroupBehind fires
    interval: 1m
    input_series:
      - series: 'bellwether_group_retention_used_ratio{job="bellwether",node="a",group="mail"}'
        values: "0.75x10"
      - series: 'bellwether_group_retention_used_ratio{job="bellwether",node="b",group="mail"}'
        values: "0.1x10"
    alert_rule_test:
      - eval_time: 6m
        alertname: BellwetherGroupBehind
        exp_alerts:
          - exp_labels:
              severity: warning
              group: mail
            exp_annotations:
              summary: 'the work group mail has used 75% of its retention, or of its spool'
              runbook: crates/manual/operations/runbooks.md#bellwethergroupbehind
  - name: BellwetherGroupBehind does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_group_retention_used_ratio{job="bellwether",node="a",group="mail"}'
        values: "0.75x2 0.4x10"
    alert_rule_test:
      - eval_time: 6m
        alertname: BellwetherGroupBehind
        exp_alerts: []
  - name: BellwetherGroupIdle fires
    interval: 1m
    input_series:
      - series: 'bellwether_group_pending_messages{job="bellwether",node="a",group="mail"}'
        values: "2x30"
      - series: 'bellwether_group_pending_messages{job="bellwether",node="b",group="mail"}'
        values: "3x30"
      - series: 'bellwether_group_acknowledged_total{job="bellwether",node="a",group="mail"}'
        values: "9x30"
    alert_rule_test:
      - eval_time: 25m
        alertname: BellwetherGroupIdle
        exp_alerts:
          - exp_labels:
              severity: warning
              group: mail
            exp_annotations:
              summary: '5 messages wait for the work group mail, and none was done for 10 minutes'
              runbook: crates/manual/operations/runbooks.md#bellwethergroupidle
  - name: BellwetherGroupIdle does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_group_pending_messages{job="bellwether",node="a",group="mail"}'
        values: "5x30"
      - series: 'bellwether_group_acknowledged_total{job="bellwether",node="b",group="mail"}'
        values: "0+1x30"
    alert_rule_test:
      - eval_time: 25m
        alertname: BellwetherGroupIdle
        exp_alerts: []
  - name: BellwetherDeadLetters fires
    interval: 1m
    input_series:
      - series: 'bellwether_group_dead_letters_total{job="bellwether",node="a",group="mail"}'
        values: "0 0 2x10"
    alert_rule_test:
      - eval_time: 5m
        alertname: BellwetherDeadLetters
        exp_alerts:
          - exp_labels:
              severity: warning
              group: mail
            exp_annotations:
              summary: 'workers of mail could not finish 2 messages in 15 minutes'
              runbook: crates/manual/operations/runbooks.md#bellwetherdeadletters
  - name: BellwetherDeadLetters does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_group_dead_letters_total{job="bellwether",node="a",group="mail"}'
        values: "2x10"
    alert_rule_test:
      - eval_time: 5m
        alertname: BellwetherDeadLetters
        exp_alerts: []
  - name: BellwetherStreamLost fires
    interval: 1m
    input_series:
      - series: 'bellwether_stream_problem{job="bellwether",node="a",stream="KV_flags",kind="bucket",name="flags",home="a",problem="lost",level="critical"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 8m
        alertname: BellwetherStreamLost
        exp_alerts:
          - exp_labels:
              severity: critical
              home: a
              kind: bucket
              name: flags
            exp_annotations:
              summary: 'the bucket flags on a is lost, or its files cannot be opened'
              runbook: crates/manual/operations/runbooks.md#bellwetherstreamlost
  - name: BellwetherStreamLost does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_stream_problem{job="bellwether",node="a",stream="KV_flags",kind="bucket",name="flags",home="a",problem="away",level="critical"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 8m
        alertname: BellwetherStreamLost
        exp_alerts: []
  - name: BellwetherStreamAway fires
    interval: 1m
    input_series:
      - series: 'bellwether_stream_problem{job="bellwether",node="b",stream="KV_flags",kind="bucket",name="flags",home="a",problem="away",level="critical"}'
        values: "1x10"
      - series: 'bellwether_stream_problem{job="bellwether",node="c",stream="KV_flags",kind="bucket",name="flags",home="a",problem="away",level="critical"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 8m
        alertname: BellwetherStreamAway
        exp_alerts:
          - exp_labels:
              severity: critical
              home: a
              kind: bucket
              name: flags
            exp_annotations:
              summary: 'the bucket flags on a cannot be used: its home is away'
              runbook: crates/manual/operations/runbooks.md#bellwetherstreamaway
  - name: BellwetherStreamAway does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_stream_problem{job="bellwether",node="b",stream="KV_flags",kind="bucket",name="flags",home="a",problem="away",level="critical"}'
        values: "_x8 1 stale"
    alert_rule_test:
      - eval_time: 8m
        alertname: BellwetherStreamAway
        exp_alerts: []
  - name: BellwetherStreamNoMajority fires
    interval: 1m
    input_series:
      - series: 'bellwether_stream_problem{job="bellwether",node="b",stream="KV_flags",kind="bucket",name="flags",home="a",problem="no_majority",level="critical"}'
        values: "1x10"
      - series: 'bellwether_stream_problem{job="bellwether",node="c",stream="KV_flags",kind="bucket",name="flags",home="a",problem="no_majority",level="critical"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 8m
        alertname: BellwetherStreamNoMajority
        exp_alerts:
          - exp_labels:
              severity: critical
              home: a
              kind: bucket
              name: flags
            exp_annotations:
              summary: 'the bucket flags on a cannot be used: most of its voters are away'
              runbook: crates/manual/operations/runbooks.md#bellwetherstreamnomajority
  - name: BellwetherStreamNoMajority does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_stream_problem{job="bellwether",node="b",stream="KV_flags",kind="bucket",name="flags",home="a",problem="no_majority",level="critical"}'
        values: "_x8 1 stale"
    alert_rule_test:
      - eval_time: 8m
        alertname: BellwetherStreamNoMajority
        exp_alerts: []
  - name: BellwetherStreamDamaged fires
    interval: 1m
    input_series:
      - series: 'bellwether_stream_problem{job="bellwether",node="a",stream="KV_flags",kind="bucket",name="flags",home="a",problem="damaged",level="critical"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 8m
        alertname: BellwetherStreamDamaged
        exp_alerts:
          - exp_labels:
              severity: critical
              home: a
              kind: bucket
              name: flags
            exp_annotations:
              summary: 'the bucket flags on a has damaged messages that no copy has mended'
              runbook: crates/manual/operations/runbooks.md#bellwetherstreamdamaged
  - name: BellwetherStreamDamaged does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_stream_problem{job="bellwether",node="a",stream="KV_flags",kind="bucket",name="flags",home="a",problem="near_limit",level="critical"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 8m
        alertname: BellwetherStreamDamaged
        exp_alerts: []
  - name: BellwetherStreamFull fires
    interval: 1m
    input_series:
      - series: 'bellwether_stream_problem{job="bellwether",node="a",stream="KV_flags",kind="bucket",name="flags",home="a",problem="near_limit",level="critical"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 8m
        alertname: BellwetherStreamFull
        exp_alerts:
          - exp_labels:
              severity: critical
              home: a
              kind: bucket
              name: flags
            exp_annotations:
              summary: 'the bucket flags on a is at its limit, and refuses appends'
              runbook: crates/manual/operations/runbooks.md#bellwetherstreamfull
  - name: BellwetherStreamFull does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_stream_problem{job="bellwether",node="a",stream="KV_flags",kind="bucket",name="flags",home="a",problem="near_limit",level="warning"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 8m
        alertname: BellwetherStreamFull
        exp_alerts: []
  - name: BellwetherStreamNearLimit fires
    interval: 1m
    input_series:
      - series: 'bellwether_stream_problem{job="bellwether",node="a",stream="KV_flags",kind="bucket",name="flags",home="a",problem="near_limit",level="warning"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 8m
        alertname: BellwetherStreamNearLimit
        exp_alerts:
          - exp_labels:
              severity: warning
              home: a
              kind: bucket
              name: flags
            exp_annotations:
              summary: 'the bucket flags on a is near its limit'
              runbook: crates/manual/operations/runbooks.md#bellwetherstreamnearlimit
  - name: BellwetherStreamNearLimit does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_stream_problem{job="bellwether",node="a",stream="KV_flags",kind="bucket",name="flags",home="a",problem="near_limit",level="critical"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 8m
        alertname: BellwetherStreamNearLimit
        exp_alerts: []
  - name: BellwetherStreamCopiesMissing fires
    interval: 1m
    input_series:
      - series: 'bellwether_stream_problem{job="bellwether",node="a",stream="KV_flags",kind="bucket",name="flags",home="a",problem="copies_missing",level="warning"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 8m
        alertname: BellwetherStreamCopiesMissing
        exp_alerts:
          - exp_labels:
              severity: warning
              home: a
              kind: bucket
              name: flags
            exp_annotations:
              summary: 'the bucket flags on a has fewer copies than it should'
              runbook: crates/manual/operations/runbooks.md#bellwetherstreamcopiesmissing
  - name: BellwetherStreamCopiesMissing does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_stream_problem{job="bellwether",node="a",stream="KV_flags",kind="bucket",name="flags",home="a",problem="copies_missing",level="warning"}'
        values: "_x8 1 stale"
    alert_rule_test:
      - eval_time: 8m
        alertname: BellwetherStreamCopiesMissing
        exp_alerts: []
  - name: BellwetherStreamsOutOfSpace fires
    interval: 1m
    input_series:
      - series: 'bellwether_stream_problem{job="bellwether",node="a",stream="KV_flags",kind="bucket",name="flags",home="a",problem="low_space",level="critical"}'
        values: "1x10"
      - series: 'bellwether_stream_problem{job="bellwether",node="a",stream="KV_locks",kind="bucket",name="locks",home="a",problem="low_space",level="critical"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 8m
        alertname: BellwetherStreamsOutOfSpace
        exp_alerts:
          - exp_labels:
              severity: critical
              home: a
            exp_annotations:
              summary: 'the streams of a have no space left, and refuse appends'
              runbook: crates/manual/operations/runbooks.md#bellwetherstreamsoutofspace
  - name: BellwetherStreamsOutOfSpace does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_stream_problem{job="bellwether",node="a",stream="KV_flags",kind="bucket",name="flags",home="a",problem="low_space",level="warning"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 8m
        alertname: BellwetherStreamsOutOfSpace
        exp_alerts: []
  - name: BellwetherStreamsLowOnSpace fires
    interval: 1m
    input_series:
      - series: 'bellwether_stream_problem{job="bellwether",node="a",stream="KV_flags",kind="bucket",name="flags",home="a",problem="low_space",level="warning"}'
        values: "1x10"
      - series: 'bellwether_stream_problem{job="bellwether",node="a",stream="KV_locks",kind="bucket",name="locks",home="a",problem="low_space",level="warning"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 8m
        alertname: BellwetherStreamsLowOnSpace
        exp_alerts:
          - exp_labels:
              severity: warning
              home: a
            exp_annotations:
              summary: 'the streams of a are near their common limit, or the end of the disk'
              runbook: crates/manual/operations/runbooks.md#bellwetherstreamslowonspace
  - name: BellwetherStreamsLowOnSpace does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_stream_problem{job="bellwether",node="a",stream="KV_flags",kind="bucket",name="flags",home="a",problem="low_space",level="critical"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 8m
        alertname: BellwetherStreamsLowOnSpace
        exp_alerts: []
  - name: BellwetherSubscriptionFailed fires
    interval: 1m
    input_series:
      - series: 'bellwether_store_subscriptions{job="bellwether",node="a",store="main",state="failed"}'
        values: "0 2x4"
      - series: 'bellwether_store_subscriptions{job="bellwether",node="b",store="main",state="failed"}'
        values: "0 2x4"
    alert_rule_test:
      - eval_time: 2m
        alertname: BellwetherSubscriptionFailed
        exp_alerts:
          - exp_labels:
              severity: warning
              store: main
            exp_annotations:
              summary: 'failed subscriptions of the store main: 2'
              runbook: crates/manual/operations/runbooks.md#bellwethersubscriptionfailed
  - name: BellwetherSubscriptionFailed does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_store_subscriptions{job="bellwether",node="a",store="main",state="failed"}'
        values: "1 0 1 0"
      - series: 'bellwether_store_subscriptions{job="bellwether",node="a",store="main",state="degraded"}'
        values: "3x3"
    alert_rule_test:
      - eval_time: 2m
        alertname: BellwetherSubscriptionFailed
        exp_alerts: []
  - name: BellwetherBreakerOpen fires
    interval: 1m
    input_series:
      - series: 'bellwether_circuit_breaker_state{job="bellwether",node="a",service="rates",state="closed"}'
        values: "1 0x6"
      - series: 'bellwether_circuit_breaker_state{job="bellwether",node="a",service="rates",state="open"}'
        values: "0 1 1 0 1 0 1 1"
      - series: 'bellwether_circuit_breaker_state{job="bellwether",node="a",service="rates",state="half_open"}'
        values: "0 0 0 1 0 1 0 0"
    alert_rule_test:
      - eval_time: 6m
        alertname: BellwetherBreakerOpen
        exp_alerts:
          - exp_labels:
              severity: warning
              node: a
              service: rates
            exp_annotations:
              summary: 'the circuit breaker of rates on a has not closed for 5 minutes'
              runbook: crates/manual/operations/runbooks.md#bellwetherbreakeropen
  - name: BellwetherBreakerOpen does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_circuit_breaker_state{job="bellwether",node="a",service="rates",state="closed"}'
        values: "0 0 0 1 0x3"
      - series: 'bellwether_circuit_breaker_state{job="bellwether",node="a",service="rates",state="open"}'
        values: "1 1 1 0 1x3"
      - series: 'bellwether_circuit_breaker_state{job="bellwether",node="a",service="rates",state="half_open"}'
        values: "0x7"
    alert_rule_test:
      - eval_time: 6m
        alertname: BellwetherBreakerOpen
        exp_alerts: []
  - name: BellwetherCopiesMissing fires
    interval: 1m
    input_series:
      - series: 'bellwether_copies_wanted{job="bellwether",node="a",instance="audit"}'
        values: "2x20"
      - series: 'bellwether_copies{job="bellwether",node="a",instance="audit"}'
        values: "1x20"
    alert_rule_test:
      - eval_time: 16m
        alertname: BellwetherCopiesMissing
        exp_alerts:
          - exp_labels:
              severity: warning
              node: a
            exp_annotations:
              summary: '1 copies of the messages of a are missing or incomplete'
              runbook: crates/manual/operations/runbooks.md#bellwethercopiesmissing
  - name: BellwetherCopiesMissing does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_copies_wanted{job="bellwether",node="a",instance="audit"}'
        values: "1x20"
      - series: 'bellwether_copies{job="bellwether",node="a",instance="audit"}'
        values: "0x5 1x14"
    alert_rule_test:
      - eval_time: 16m
        alertname: BellwetherCopiesMissing
        exp_alerts: []
  - name: BellwetherStrangers fires
    interval: 1m
    input_series:
      - series: 'bellwether_strangers_total{job="bellwether",node="a"}'
        values: "0+6x10"
    alert_rule_test:
      - eval_time: 10m
        alertname: BellwetherStrangers
        exp_alerts:
          - exp_labels:
              severity: warning
              node: a
            exp_annotations:
              summary: 'a refused 60 connections in 10 minutes: no cluster secret, or a handshake that took too long'
              runbook: crates/manual/operations/runbooks.md#bellwetherstrangers
  - name: BellwetherStrangers does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_strangers_total{job="bellwether",node="a"}'
        values: "4+1x10"
    alert_rule_test:
      - eval_time: 10m
        alertname: BellwetherStrangers
        exp_alerts: []
  - name: BellwetherForeignDatagrams fires
    interval: 1m
    input_series:
      - series: 'bellwether_foreign_datagrams_total{job="bellwether",node="a"}'
        values: "0+600x15"
    alert_rule_test:
      - eval_time: 12m
        alertname: BellwetherForeignDatagrams
        exp_alerts:
          - exp_labels:
              severity: warning
              node: a
            exp_annotations:
              summary: 'a receives 10 foreign datagrams per second on the mesh port'
              runbook: crates/manual/operations/runbooks.md#bellwetherforeigndatagrams
  - name: BellwetherForeignDatagrams does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_foreign_datagrams_total{job="bellwether",node="a"}'
        values: "0+30x15"
    alert_rule_test:
      - eval_time: 12m
        alertname: BellwetherForeignDatagrams
        exp_alerts: []
  - name: BellwetherBroadcastsFail fires
    interval: 1m
    input_series:
      - series: 'bellwether_broadcasts_failed_total{job="bellwether",node="a"}'
        values: "0+1x15"
    alert_rule_test:
      - eval_time: 15m
        alertname: BellwetherBroadcastsFail
        exp_alerts:
          - exp_labels:
              severity: warning
              node: a
            exp_annotations:
              summary: '15 broadcasts failed on a in 15 minutes'
              runbook: crates/manual/operations/runbooks.md#bellwetherbroadcastsfail
  - name: BellwetherBroadcastsFail does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_broadcasts_failed_total{job="bellwether",node="a"}'
        values: "9x15"
    alert_rule_test:
      - eval_time: 15m
        alertname: BellwetherBroadcastsFail
        exp_alerts: []
  - name: BellwetherAlertsOpen fires
    interval: 1m
    input_series:
      - series: 'bellwether_alerts{job="bellwether",node="a",state="open",severity="critical"}'
        values: "2x10"
      - series: 'bellwether_alerts{job="bellwether",node="b",state="open",severity="critical"}'
        values: "2x10"
      - series: 'bellwether_alerts{job="bellwether",node="a",state="open",severity="error"}'
        values: "0x10"
    alert_rule_test:
      - eval_time: 2m
        alertname: BellwetherAlertsOpen
        exp_alerts:
          - exp_labels:
              severity: warning
              job: bellwether
              of: critical
            exp_annotations:
              summary: '2 alerts of the mesh (critical) are not acknowledged'
              runbook: crates/manual/operations/runbooks.md#bellwetheralertsopen
  - name: BellwetherAlertsOpen does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_alerts{job="bellwether",node="a",state="open",severity="critical"}'
        values: "0x10"
      - series: 'bellwether_alerts{job="bellwether",node="a",state="open",severity="warning"}'
        values: "1x10"
      - series: 'bellwether_alerts{job="bellwether",node="a",state="acknowledged",severity="critical"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 2m
        alertname: BellwetherAlertsOpen
        exp_alerts: []
  - name: BellwetherFileDescriptors fires
    interval: 1m
    input_series:
      - series: 'process_open_fds{job="bellwether",node="a"}'
        values: "900x10"
      - series: 'process_max_fds{job="bellwether",node="a"}'
        values: "1000x10"
    alert_rule_test:
      - eval_time: 6m
        alertname: BellwetherFileDescriptors
        exp_alerts:
          - exp_labels:
              severity: warning
              job: bellwether
              node: a
            exp_annotations:
              summary: 'a uses 90% of its file descriptors'
              runbook: crates/manual/operations/runbooks.md#bellwetherfiledescriptors
  - name: BellwetherFileDescriptors does not fire
    interval: 1m
    input_series:
      - series: 'process_open_fds{job="bellwether",node="a"}'
        values: "800x10"
      - series: 'process_max_fds{job="bellwether",node="a"}'
        values: "1000x10"
    alert_rule_test:
      - eval_time: 6m
        alertname: BellwetherFileDescriptors
        exp_alerts: []
  - name: BellwetherCertificateExpires fires
    interval: 1m
    input_series:
      # Ten days after the time of the evaluation, which begins at 0.
      - series: 'bellwether_certificate_expires_timestamp_seconds{job="bellwether",node="a"}'
        values: "864060x5"
    alert_rule_test:
      - eval_time: 1m
        alertname: BellwetherCertificateExpires
        exp_alerts:
          - exp_labels:
              severity: warning
              job: bellwether
              node: a
            exp_annotations:
              summary: 'the certificate of a is valid for 10d 0h 0m 0s'
              runbook: crates/manual/operations/runbooks.md#bellwethercertificateexpires
  - name: BellwetherCertificateExpires does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_certificate_expires_timestamp_seconds{job="bellwether",node="a"}'
        values: "1296060x5"
    alert_rule_test:
      - eval_time: 1m
        alertname: BellwetherCertificateExpires
        exp_alerts: []
  - name: BellwetherTokenExpires fires
    interval: 1m
    input_series:
      - series: 'bellwether_token_expires_timestamp_seconds{job="bellwether",node="a",principal="web",token="0101010101010101"}'
        values: "864060x5"
      - series: 'bellwether_token_expires_timestamp_seconds{job="bellwether",node="b",principal="web",token="0101010101010101"}'
        values: "864060x5"
    alert_rule_test:
      - eval_time: 1m
        alertname: BellwetherTokenExpires
        exp_alerts:
          - exp_labels:
              severity: warning
              job: bellwether
              principal: web
            exp_annotations:
              summary: 'a token of web is valid for 10d 0h 0m 0s'
              runbook: crates/manual/operations/runbooks.md#bellwethertokenexpires
  - name: BellwetherTokenExpires does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_token_expires_timestamp_seconds{job="bellwether",node="a",principal="web",token="0101010101010101"}'
        values: "1296060x5"
    alert_rule_test:
      - eval_time: 1m
        alertname: BellwetherTokenExpires
        exp_alerts: []
  - name: BellwetherNodeMissing fires
    interval: 1m
    input_series:
      - series: 'bellwether_missing_nodes{job="bellwether",node="a"}'
        values: "1x70"
    alert_rule_test:
      - eval_time: 62m
        alertname: BellwetherNodeMissing
        exp_alerts:
          - exp_labels:
              severity: warning
              job: bellwether
            exp_annotations:
              summary: 'nodes that have failed and not returned: 1'
              runbook: crates/manual/operations/runbooks.md#bellwethernodemissing
  - name: BellwetherNodeMissing does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_missing_nodes{job="bellwether",node="a"}'
        values: "0x70"
    alert_rule_test:
      - eval_time: 62m
        alertname: BellwetherNodeMissing
        exp_alerts: []
  - name: BellwetherNodeOverdue fires once for all nodes that report it
    interval: 1m
    input_series:
      - series: 'bellwether_overdue_nodes{job="bellwether",node="a"}'
        values: "1x15"
      - series: 'bellwether_overdue_nodes{job="bellwether",node="b"}'
        values: "1x15"
    alert_rule_test:
      - eval_time: 11m
        alertname: BellwetherNodeOverdue
        exp_alerts:
          - exp_labels:
              severity: warning
              job: bellwether
            exp_annotations:
              summary: 'nodes that have stopped and not returned in time: 1'
              runbook: crates/manual/operations/runbooks.md#bellwethernodeoverdue
  - name: BellwetherNodeOverdue does not fire while a stopped mesh starts
    interval: 1m
    input_series:
      - series: 'bellwether_overdue_nodes{job="bellwether",node="a"}'
        values: "2x5 0x10"
    alert_rule_test:
      - eval_time: 5m
        alertname: BellwetherNodeOverdue
        exp_alerts: []
      - eval_time: 11m
        alertname: BellwetherNodeOverdue
        exp_alerts: []
  - name: BellwetherMeshesJoined fires
    interval: 1m
    input_series:
      - series: 'bellwether_foreign_nodes{job="bellwether",node="a"}'
        values: "2x70"
    alert_rule_test:
      - eval_time: 1m
        alertname: BellwetherMeshesJoined
        exp_alerts:
          - exp_labels:
              severity: critical
              job: bellwether
            exp_annotations:
              summary: 'two meshes have joined: 2 nodes came from another one'
              runbook: crates/manual/operations/runbooks.md#bellwethermeshesjoined
  - name: BellwetherMeshesJoined does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_foreign_nodes{job="bellwether",node="a"}'
        values: "0x70"
    alert_rule_test:
      - eval_time: 1m
        alertname: BellwetherMeshesJoined
        exp_alerts: []
  - name: BellwetherClockDrifts fires
    interval: 1m
    input_series:
      - series: 'bellwether_clock_ahead_seconds{job="bellwether",node="a"}'
        values: "-5+0x10"
    alert_rule_test:
      - eval_time: 6m
        alertname: BellwetherClockDrifts
        exp_alerts:
          - exp_labels:
              severity: warning
              job: bellwether
              node: a
            exp_annotations:
              summary: 'the clock of a differs by 5.0 s from those of most nodes'
              runbook: crates/manual/operations/runbooks.md#bellwetherclockdrifts
  - name: BellwetherClockDrifts does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_clock_ahead_seconds{job="bellwether",node="a"}'
        values: "0.2x10"
    alert_rule_test:
      - eval_time: 6m
        alertname: BellwetherClockDrifts
        exp_alerts: []
  - name: BellwetherVersionsDiffer fires
    interval: 1m
    input_series:
      - series: 'bellwether_build_info{job="bellwether",node="a",version="0.1.0"}'
        values: "1x70"
      - series: 'bellwether_build_info{job="bellwether",node="b",version="0.2.0"}'
        values: "1x70"
    alert_rule_test:
      - eval_time: 61m
        alertname: BellwetherVersionsDiffer
        exp_alerts:
          - exp_labels:
              severity: info
              job: bellwether
            exp_annotations:
              summary: '2 versions run in one mesh'
              runbook: crates/manual/operations/runbooks.md#bellwetherversionsdiffer
  - name: BellwetherVersionsDiffer does not fire
    interval: 1m
    input_series:
      - series: 'bellwether_build_info{job="bellwether",node="a",version="0.1.0"}'
        values: "1x70"
      - series: 'bellwether_build_info{job="bellwether",node="b",version="0.1.0"}'
        values: "1x70"
    alert_rule_test:
      - eval_time: 61m
        alertname: BellwetherVersionsDiffer
        exp_alerts: []
  # Each of the following causes fires one alert, of all rules together.
  - name: one dead host
    interval: 1m
    input_series:
      - {series: 'up{job="bellwether",node="c"}', values: "0x70"}
      - {series: 'up{job="bellwether",node="a"}', values: "1x70"}
      - {series: 'bellwether_members{job="bellwether",node="a",state="self"}', values: "1x70"}
      - {series: 'bellwether_members{job="bellwether",node="a",state="alive"}', values: "1x70"}
      - {series: 'bellwether_members{job="bellwether",node="a",state="down"}', values: "1x70"}
      - {series: 'bellwether_missing_nodes{job="bellwether",node="a"}', values: "1x70"}
      - {series: 'bellwether_alerts{job="bellwether",node="a",state="open",severity="critical"}', values: "1x70"}
      - {series: 'bellwether_loss_alerts{job="bellwether",node="a"}', values: "1x70"}
      - {series: 'bellwether_link_up{job="bellwether",node="a",peer="c",direction="in"}', values: "0x70"}
      - {series: 'bellwether_link_up{job="bellwether",node="a",peer="c",direction="out"}', values: "0x70"}
      - {series: 'up{job="bellwether",node="b"}', values: "1x70"}
      - {series: 'bellwether_members{job="bellwether",node="b",state="self"}', values: "1x70"}
      - {series: 'bellwether_members{job="bellwether",node="b",state="alive"}', values: "1x70"}
      - {series: 'bellwether_members{job="bellwether",node="b",state="down"}', values: "1x70"}
      - {series: 'bellwether_missing_nodes{job="bellwether",node="b"}', values: "1x70"}
      - {series: 'bellwether_alerts{job="bellwether",node="b",state="open",severity="critical"}', values: "1x70"}
      - {series: 'bellwether_loss_alerts{job="bellwether",node="b"}', values: "1x70"}
      - {series: 'bellwether_link_up{job="bellwether",node="b",peer="c",direction="in"}', values: "0x70"}
      - {series: 'bellwether_link_up{job="bellwether",node="b",peer="c",direction="out"}', values: "0x70"}
      - {series: 'bellwether_copies_wanted{job="bellwether",node="a",instance="audit"}', values: "2x70"}
      - {series: 'bellwether_copies{job="bellwether",node="a",instance="audit"}', values: "1x70"}
      - {series: 'bellwether_copies_wanted{job="bellwether",node="b",instance="audit"}', values: "2x70"}
      - {series: 'bellwether_copies{job="bellwether",node="b",instance="audit"}', values: "1x70"}
    alert_rule_test:
      - eval_time: 65m
        alertname: BellwetherNodeDown
        exp_alerts:
          - exp_labels: {severity: critical, job: bellwether, node: c}
            exp_annotations:
              summary: 'c cannot be scraped'
              runbook: crates/manual/operations/runbooks.md#bellwethernodedown
      - {eval_time: 65m, alertname: BellwetherManyNodesDown, exp_alerts: []}
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples: [{labels: "{}", value: 1}]
  - name: six dead hosts
    interval: 1m
    input_series:
      - {series: 'up{job="bellwether",node="u"}', values: "0x70"}
      - {series: 'up{job="bellwether",node="v"}', values: "0x70"}
      - {series: 'up{job="bellwether",node="w"}', values: "0x70"}
      - {series: 'up{job="bellwether",node="x"}', values: "0x70"}
      - {series: 'up{job="bellwether",node="y"}', values: "0x70"}
      - {series: 'up{job="bellwether",node="z"}', values: "0x70"}
    alert_rule_test:
      - eval_time: 65m
        alertname: BellwetherManyNodesDown
        exp_alerts:
          - exp_labels: {severity: critical, job: bellwether}
            exp_annotations:
              summary: '6 nodes cannot be scraped'
              runbook: crates/manual/operations/runbooks.md#bellwethermanynodesdown
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples: [{labels: "{}", value: 1}]
  - name: a host that is cut off
    interval: 1m
    input_series:
      - {series: 'up{job="bellwether",node="a"}', values: "1x70"}
      - {series: 'bellwether_members{job="bellwether",node="a",state="self"}', values: "1x70"}
      - {series: 'bellwether_members{job="bellwether",node="a",state="alive"}', values: "1x70"}
      - {series: 'bellwether_members{job="bellwether",node="a",state="down"}', values: "1x70"}
      - {series: 'bellwether_missing_nodes{job="bellwether",node="a"}', values: "1x70"}
      - {series: 'bellwether_alerts{job="bellwether",node="a",state="open",severity="critical"}', values: "1x70"}
      - {series: 'bellwether_loss_alerts{job="bellwether",node="a"}', values: "1x70"}
      - {series: 'bellwether_link_up{job="bellwether",node="a",peer="c",direction="in"}', values: "0x70"}
      - {series: 'bellwether_link_up{job="bellwether",node="a",peer="c",direction="out"}', values: "0x70"}
      - {series: 'up{job="bellwether",node="b"}', values: "1x70"}
      - {series: 'bellwether_members{job="bellwether",node="b",state="self"}', values: "1x70"}
      - {series: 'bellwether_members{job="bellwether",node="b",state="alive"}', values: "1x70"}
      - {series: 'bellwether_members{job="bellwether",node="b",state="down"}', values: "1x70"}
      - {series: 'bellwether_missing_nodes{job="bellwether",node="b"}', values: "1x70"}
      - {series: 'bellwether_alerts{job="bellwether",node="b",state="open",severity="critical"}', values: "1x70"}
      - {series: 'bellwether_loss_alerts{job="bellwether",node="b"}', values: "1x70"}
      - {series: 'bellwether_link_up{job="bellwether",node="b",peer="c",direction="in"}', values: "0x70"}
      - {series: 'bellwether_link_up{job="bellwether",node="b",peer="c",direction="out"}', values: "0x70"}
      - {series: 'up{job="bellwether",node="c"}', values: "1x70"}
      - {series: 'bellwether_members{job="bellwether",node="c",state="self"}', values: "1x70"}
      - {series: 'bellwether_members{job="bellwether",node="c",state="alive"}', values: "0x70"}
      - {series: 'bellwether_members{job="bellwether",node="c",state="down"}', values: "2x70"}
      - {series: 'bellwether_missing_nodes{job="bellwether",node="c"}', values: "2x70"}
      - {series: 'bellwether_alerts{job="bellwether",node="c",state="open",severity="critical"}', values: "1x70"}
      - {series: 'bellwether_loss_alerts{job="bellwether",node="c"}', values: "1x70"}
      - {series: 'bellwether_link_up{job="bellwether",node="c",peer="a",direction="in"}', values: "0x70"}
      - {series: 'bellwether_link_up{job="bellwether",node="c",peer="a",direction="out"}', values: "0x70"}
      - {series: 'bellwether_link_up{job="bellwether",node="c",peer="b",direction="in"}', values: "0x70"}
      - {series: 'bellwether_link_up{job="bellwether",node="c",peer="b",direction="out"}', values: "0x70"}
    alert_rule_test:
      - eval_time: 65m
        alertname: BellwetherViewsDiffer
        exp_alerts:
          - exp_labels: {severity: critical, job: bellwether}
            exp_annotations:
              summary: 'nodes see different members: some see 2, others fewer'
              runbook: crates/manual/operations/runbooks.md#bellwetherviewsdiffer
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples: [{labels: "{}", value: 1}]
  - name: one link in one direction
    interval: 1m
    input_series:
      - {series: 'bellwether_link_up{job="bellwether",node="b",peer="a",direction="out"}', values: "0x70"}
      - {series: 'bellwether_link_up{job="bellwether",node="b",peer="a",direction="in"}', values: "1x70"}
      - {series: 'bellwether_link_up{job="bellwether",node="a",peer="b",direction="out"}', values: "1x70"}
      - {series: 'bellwether_link_up{job="bellwether",node="a",peer="b",direction="in"}', values: "0x70"}
    alert_rule_test:
      - eval_time: 5m
        alertname: BellwetherLinkHalfUp
        exp_alerts:
          - exp_labels: {severity: warning, node: b}
            exp_annotations:
              summary: 'b is linked with 1 peers in one direction only'
              runbook: crates/manual/operations/runbooks.md#bellwetherlinkhalfup
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: "{}", value: 1}]
  - name: a node that none can dial
    interval: 1m
    input_series:
      - {series: 'bellwether_link_up{job="bellwether",node="a",peer="c",direction="out"}', values: "0x70"}
      - {series: 'bellwether_link_up{job="bellwether",node="a",peer="c",direction="in"}', values: "1x70"}
      - {series: 'bellwether_link_up{job="bellwether",node="c",peer="a",direction="out"}', values: "1x70"}
      - {series: 'bellwether_link_up{job="bellwether",node="c",peer="a",direction="in"}', values: "0x70"}
      - {series: 'bellwether_link_up{job="bellwether",node="b",peer="c",direction="out"}', values: "0x70"}
      - {series: 'bellwether_link_up{job="bellwether",node="b",peer="c",direction="in"}', values: "1x70"}
      - {series: 'bellwether_link_up{job="bellwether",node="c",peer="b",direction="out"}', values: "1x70"}
      - {series: 'bellwether_link_up{job="bellwether",node="c",peer="b",direction="in"}', values: "0x70"}
    alert_rule_test:
      - eval_time: 5m
        alertname: BellwetherLinkHalfUp
        exp_alerts:
          - exp_labels: {severity: warning, node: c}
            exp_annotations:
              summary: 'c is linked with 2 peers in one direction only'
              runbook: crates/manual/operations/runbooks.md#bellwetherlinkhalfup
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: "{}", value: 1}]
  - name: a node that hangs
    interval: 1m
    input_series:
      - {series: 'bellwether_interest_unconfirmed{job="bellwether",node="a",peer="c"}', values: "3x70"}
      - {series: 'bellwether_interest_unconfirmed{job="bellwether",node="b",peer="c"}', values: "3x70"}
      - {series: 'bellwether_interest_unconfirmed{job="bellwether",node="c",peer="a"}', values: "3x70"}
      - {series: 'bellwether_interest_unconfirmed{job="bellwether",node="c",peer="b"}', values: "3x70"}
    alert_rule_test:
      - eval_time: 5m
        alertname: BellwetherInterestUnconfirmed
        exp_alerts:
          - exp_labels: {severity: warning, node: c}
            exp_annotations:
              summary: 'subscriptions between c and 2 other nodes are not confirmed'
              runbook: crates/manual/operations/runbooks.md#bellwetherinterestunconfirmed
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: "{}", value: 1}]
  - name: a disk that fails
    interval: 1m
    input_series:
      - {series: 'bellwether_disk_problem{job="bellwether",node="a",problem="fails"}', values: "1x70"}
      - {series: 'bellwether_storage_problem{job="bellwether",node="a",instance="alerts"}', values: "1x70"}
      - {series: 'bellwether_storage_problem{job="bellwether",node="a",instance="audit"}', values: "1x70"}
    alert_rule_test:
      - eval_time: 5m
        alertname: BellwetherDiskFails
        exp_alerts:
          - exp_labels: {severity: critical, node: a}
            exp_annotations:
              summary: 'the disk of a fails or hangs'
              runbook: crates/manual/operations/runbooks.md#bellwetherdiskfails
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: "{}", value: 1}]
  # A dead host hides no other cause.
  - name: a pod that is gone, and an alert of a program
    interval: 1m
    input_series:
      - {series: 'up{job="bellwether",node="c"}', values: "0x70"}
      - {series: 'bellwether_members{job="bellwether",node="a",state="down"}', values: "2x70"}
      - {series: 'bellwether_alerts{job="bellwether",node="a",state="open",severity="critical"}', values: "3x70"}
      - {series: 'bellwether_loss_alerts{job="bellwether",node="a"}', values: "2x70"}
    alert_rule_test:
      - eval_time: 5m
        alertname: BellwetherNodeDown
        exp_alerts:
          - exp_labels: {severity: critical, job: bellwether, node: c}
            exp_annotations:
              summary: 'c cannot be scraped'
              runbook: crates/manual/operations/runbooks.md#bellwethernodedown
      - eval_time: 5m
        alertname: BellwetherMemberDown
        exp_alerts:
          - exp_labels: {severity: warning, job: bellwether}
            exp_annotations:
              summary: '2 members are down'
              runbook: crates/manual/operations/runbooks.md#bellwethermemberdown
      - eval_time: 5m
        alertname: BellwetherAlertsOpen
        exp_alerts:
          - exp_labels: {severity: warning, job: bellwether, of: critical}
            exp_annotations:
              summary: '1 alerts of the mesh (critical) are not acknowledged'
              runbook: crates/manual/operations/runbooks.md#bellwetheralertsopen
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: "{}", value: 3}]
