# `exchange cluster monitoring` replaces this file each time. Do not edit it.
groups:
- name: exchange
  interval: 5s
  rules:
  - record: exchange:answers:rate5m
    expr: |-
      sum by (exchange, partition) (
        rate(exchange_fix_answer_seconds_count[5m])
        or rate(exchange_ouch_answer_seconds_count[5m])
      )
  - record: exchange:late_answers:ratio_rate5m
    expr: |-
      1 - sum by (exchange, partition) (
        rate(exchange_fix_answer_seconds_bucket{le="0.01"}[5m])
        or rate(exchange_ouch_answer_seconds_bucket{le="0.01"}[5m])
      ) / (exchange:answers:rate5m > 0)
  - record: exchange:web_answers:rate5m
    expr: sum by (exchange, partition) (rate(exchange_web_answer_seconds_count[5m]))
  - record: exchange:late_web_answers:ratio_rate5m
    expr: 1 - sum by (exchange, partition) (rate(exchange_web_answer_seconds_bucket{le="0.05"}[5m])) / (exchange:web_answers:rate5m > 0)
  - record: exchange:answers:rate30m
    expr: |-
      sum by (exchange, partition) (
        rate(exchange_fix_answer_seconds_count[30m])
        or rate(exchange_ouch_answer_seconds_count[30m])
      )
  - record: exchange:late_answers:ratio_rate30m
    expr: |-
      1 - sum by (exchange, partition) (
        rate(exchange_fix_answer_seconds_bucket{le="0.01"}[30m])
        or rate(exchange_ouch_answer_seconds_bucket{le="0.01"}[30m])
      ) / (exchange:answers:rate30m > 0)
  - record: exchange:web_answers:rate30m
    expr: sum by (exchange, partition) (rate(exchange_web_answer_seconds_count[30m]))
  - record: exchange:late_web_answers:ratio_rate30m
    expr: 1 - sum by (exchange, partition) (rate(exchange_web_answer_seconds_bucket{le="0.05"}[30m])) / (exchange:web_answers:rate30m > 0)
  - record: exchange:answers:rate1h
    expr: |-
      sum by (exchange, partition) (
        rate(exchange_fix_answer_seconds_count[1h])
        or rate(exchange_ouch_answer_seconds_count[1h])
      )
  - record: exchange:late_answers:ratio_rate1h
    expr: |-
      1 - sum by (exchange, partition) (
        rate(exchange_fix_answer_seconds_bucket{le="0.01"}[1h])
        or rate(exchange_ouch_answer_seconds_bucket{le="0.01"}[1h])
      ) / (exchange:answers:rate1h > 0)
  - record: exchange:web_answers:rate1h
    expr: sum by (exchange, partition) (rate(exchange_web_answer_seconds_count[1h]))
  - record: exchange:late_web_answers:ratio_rate1h
    expr: 1 - sum by (exchange, partition) (rate(exchange_web_answer_seconds_bucket{le="0.05"}[1h])) / (exchange:web_answers:rate1h > 0)
  - record: exchange:answers:rate6h
    expr: |-
      sum by (exchange, partition) (
        rate(exchange_fix_answer_seconds_count[6h])
        or rate(exchange_ouch_answer_seconds_count[6h])
      )
  - record: exchange:late_answers:ratio_rate6h
    expr: |-
      1 - sum by (exchange, partition) (
        rate(exchange_fix_answer_seconds_bucket{le="0.01"}[6h])
        or rate(exchange_ouch_answer_seconds_bucket{le="0.01"}[6h])
      ) / (exchange:answers:rate6h > 0)
  - record: exchange:web_answers:rate6h
    expr: sum by (exchange, partition) (rate(exchange_web_answer_seconds_count[6h]))
  - record: exchange:late_web_answers:ratio_rate6h
    expr: 1 - sum by (exchange, partition) (rate(exchange_web_answer_seconds_bucket{le="0.05"}[6h])) / (exchange:web_answers:rate6h > 0)
  - record: exchange:trading_seconds:max
    expr: |-
      max by (exchange, partition) (
        sum without (cause) (exchange_node_trading_seconds_total)
        and exchange_node_uncounted_seconds == 0
      )
      or (exchange:trading_seconds:max and on (exchange, partition) up{job="exchange", kind="node"})
  - record: exchange:outage_seconds:max
    expr: |-
      max by (exchange, partition) (
        sum without (cause) (exchange_node_outage_seconds_total)
        and exchange_node_uncounted_seconds == 0
      )
      or (exchange:outage_seconds:max and on (exchange, partition) up{job="exchange", kind="node"})
  - record: exchange:uncounted_seconds:min
    expr: min by (exchange, partition) (exchange_node_uncounted_seconds)
  - record: exchange:outage_seconds:increase5m
    expr: (exchange:outage_seconds:max - min_over_time(exchange:outage_seconds:max[5m]) + exchange:uncounted_seconds:min)
  - record: exchange:outage_seconds:increase1h
    expr: (exchange:outage_seconds:max - min_over_time(exchange:outage_seconds:max[1h]) + exchange:uncounted_seconds:min)
  - record: exchange:outage_seconds:increase6h
    expr: (exchange:outage_seconds:max - min_over_time(exchange:outage_seconds:max[6h]) + exchange:uncounted_seconds:min)
  - record: exchange:outage_seconds:increase3d
    expr: (exchange:outage_seconds:max - min_over_time(exchange:outage_seconds:max[3d]) + exchange:uncounted_seconds:min)
  - record: exchange:availability:ratio6h
    expr: 1 - exchange:outage_seconds:increase6h / ((exchange:trading_seconds:max - min_over_time(exchange:trading_seconds:max[6h]) + exchange:uncounted_seconds:min) > 0)
  - record: exchange:availability:ratio3d
    expr: 1 - exchange:outage_seconds:increase3d / ((exchange:trading_seconds:max - min_over_time(exchange:trading_seconds:max[3d]) + exchange:uncounted_seconds:min) > 0)
  - record: exchange:nodes:count
    expr: |-
      max by (exchange, partition) (exchange_node_voters and (exchange_node_epoch == on (exchange, partition) group_left () max by (exchange, partition) (exchange_node_epoch)))
      or count by (exchange, partition) (up{job="exchange", kind="node"})
  - record: exchange:spare_nodes:count
    expr: |-
      (
        sum by (exchange, partition) (exchange_node_may_vote * exchange_node_has_leader)
        or 0 * exchange:nodes:count
      ) - floor(exchange:nodes:count / 2) - 1
  - record: exchange:site_active:max
    expr: |-
      max by (exchange, partition, site) (
        exchange_node_site_active and on (exchange, partition, process) (exchange_node_epoch == on (exchange, partition) group_left () max by (exchange, partition) (exchange_node_epoch))
      )
  - record: exchange:paired:up
    expr: |-
      label_replace(up{job="exchange"}, "pair", "$1", "process", "(.+?)(-spare)?")
      and on (exchange, partition, site, pair)
      label_replace(up{process=~".+-spare"}, "pair", "$1", "process", "(.+)-spare")
  - record: exchange:pair_serving:up
    expr: |-
      exchange:paired:up == 1
      unless on (exchange, partition, site, process) (exchange_spare_ready or exchange_process_waits)
  - record: exchange:ready_spares:count
    expr: |-
      count by (exchange, partition, site, pair) (
        exchange:paired:up and on (exchange, partition, site, process) exchange_spare_ready == 1
      )
      or 0 * count by (exchange, partition, site, pair) (exchange:pair_serving:up)
  - record: exchange:margin_calls:max
    expr: max by (exchange, partition) (max_over_time(exchange_node_calls_total[5m]))
  - alert: ExchangeMajorityLost
    expr: |-
      sum by (exchange, partition) (0 * up{job="exchange", kind="node"} and exchange_node_is_observer == 1 or up{job="exchange", kind="node"})
        <= exchange:nodes:count / 2
    for: 5s
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}No majority of the voters answers. Voters that answer: {{ $value }}.'
      runbook_url: docs/operate/runbooks.md#quorum-lost-temporarily
  - alert: ExchangeNoLeader
    expr: max by (exchange, partition) (exchange_node_has_leader) == 0
    for: 5s
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}No node has a leader, so no order is acknowledged.'
      runbook_url: docs/operate/runbooks.md#quorum-lost-temporarily
  - alert: ExchangeOneFailureFromOutage
    expr: exchange:spare_nodes:count == 0 and exchange:nodes:count > 2
    for: 5m
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}The loss of one more node would stop trading.'
      runbook_url: docs/operate/runbooks.md#a-node-or-its-disk-is-lost
  - alert: ExchangeNodeDown
    expr: up{job="exchange", kind="node"} == 0
    for: 1m
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}{{ $labels.process }} does not answer.'
      runbook_url: docs/operate/runbooks.md#a-node-or-its-disk-is-lost
  - alert: ExchangeStateHashesDiffer
    expr: |-
      count by (exchange, partition) (count_values by (exchange, partition) ("hash", exchange_node_state_hash > 0)) > 1
      and
      min by (exchange, partition) (exchange_node_state_hash_log_index > 0)
        == max by (exchange, partition) (exchange_node_state_hash_log_index)
    for: 30s
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}Nodes have different states after the same event.'
      runbook_url: docs/operate/runbooks.md#state-hashes-differ
  - alert: ExchangeLeaderChangesOften
    expr: round(max by (exchange, partition) (increase(exchange_node_leader_changes_total[15m]))) >= 4
    for: 0s
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}The leader has changed {{ $value | humanize }} times in 15 minutes.'
      runbook_url: docs/operate/runbooks.md#the-leader-changes-often
  - alert: ExchangeFollowerLags
    expr: max by (exchange, partition, peer) (exchange_node_peer_lag_entries) > 1000
    for: 5m
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}Node {{ $labels.peer }} lacks {{ $value }} log entries.'
      runbook_url: docs/operate/runbooks.md#a-disk-is-slow-or-hangs
  - alert: ExchangeClockWrong
    expr: abs(exchange_node_clock_error_seconds) > 0.001
    for: 5m
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}The clock of {{ $labels.process }} is {{ $value | humanizeDuration }} off.'
      runbook_url: docs/operate/runbooks.md#a-clock-is-wrong
  - alert: ExchangeClockJumped
    expr: max by (exchange, partition) (abs(exchange_clock_jump_seconds)) > 0
    for: 0s
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}A clock has jumped by {{ $value | humanizeDuration }}. If it is wrong, correct it now.'
      runbook_url: docs/operate/runbooks.md#the-clock-has-jumped
  - alert: ExchangeCommandsQuarantined
    expr: max by (exchange, partition) (exchange_node_quarantined_commands) > 0
    for: 0s
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}Commands are quarantined. `exchange status` names them.'
      runbook_url: docs/operate/runbooks.md#a-command-stops-all-nodes
  - alert: ExchangeLossUnconfirmed
    expr: max by (exchange, partition) (exchange_node_unconfirmed_losses) > 0
    for: 5m
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}Payouts, settlement and liquidations wait for `exchange recovery confirm-restore`.'
      runbook_url: docs/operate/runbooks.md#confirm-the-loss
  - alert: ExchangeCopyDamaged
    expr: exchange_copy_damaged == 1
    for: 0s
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}{{ $labels.process }} has damage in its {{ $labels.part }}: see exchange status.'
      runbook_url: docs/operate/runbooks.md#a-file-is-damaged
  - alert: ExchangeSnapshotDoesNotLoad
    expr: exchange_node_snapshot_unloadable == 1
    for: 0s
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}A snapshot of {{ $labels.process }} does not load, so its journal grows.'
      runbook_url: docs/operate/runbooks.md#a-snapshot-does-not-load
  - alert: ExchangeSnapshotsFail
    expr: |-
      increase(exchange_node_snapshot_failures_total[1h]) > 0
      or increase(exchange_node_replay_check_failures_total[1h]) > 0
    for: 0s
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}{{ $labels.process }} could not take a snapshot or finish a replay check.'
      runbook_url: docs/operate/runbooks.md#snapshots-or-checks-fail
  - alert: ExchangeSignerWaits
    expr: exchange_node_signer_waits == 1
    for: 5m
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}{{ $labels.process }} signs no checkpoints.'
      runbook_url: docs/operate/runbooks.md#snapshots-or-checks-fail
  - alert: ExchangeObserverLags
    expr: |-
      max by (exchange, partition, peer) (
        (exchange_node_observer_lag_seconds > 5
          or exchange_node_observer_connected == 0)
        and on (exchange, partition, process) exchange_node_is_leader == 1
      )
    for: 5m
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}Observer {{ $labels.peer }} is not connected, or lacks entries older than 5 s.'
      runbook_url: docs/operate/runbooks.md#an-observer-or-the-second-site-is-behind
  - alert: ExchangeSecondSiteLags
    expr: max by (exchange, partition, site) (exchange_node_site_lag_seconds and on (exchange, partition, process) exchange_node_is_leader == 1) > 5
    for: 30s
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}A promotion of site {{ $labels.site }} would lose {{ $value | humanizeDuration }}.'
      runbook_url: docs/operate/runbooks.md#an-observer-or-the-second-site-is-behind
  - alert: ExchangeSecondSiteCutOff
    expr: max by (exchange, partition, site) (exchange_node_site_connected_nodes) == 0
    for: 30s
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}No node of site {{ $labels.site }} reaches a voter.'
      runbook_url: docs/operate/runbooks.md#an-observer-or-the-second-site-is-behind
  - alert: ExchangeWitnessSilent
    expr: max by (exchange, partition) (exchange_node_witness_reachable and on (exchange, partition, process) exchange_node_is_leader == 1) == 0
    for: 1m
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}The witness does not answer the leader, so trading depends on the link between the sites.'
      runbook_url: docs/operate/runbooks.md#the-witness-does-not-answer
  - alert: ExchangePromotionBlocked
    expr: min by (exchange, partition) (exchange_node_promotion_blocked) == 1
    for: 30s
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}The waiting site does not promote itself. `exchange status` has the reason.'
      runbook_url: docs/operate/runbooks.md#the-waiting-site-does-not-promote-itself
  - alert: ExchangeNoSiteServes
    expr: |-
      group by (exchange, partition) (up{job="exchange", site!=""})
      unless on (exchange, partition) group by (exchange, partition, site) (exchange_gateway_ready{site!=""} == 1)
    for: 1m
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}No site that Prometheus watches has a gateway that serves clients.'
      runbook_url: docs/operate/runbooks.md#no-site-or-both-sites-serve
  - alert: ExchangeBothSitesServe
    expr: count by (exchange, partition) (group by (exchange, partition, site) (exchange_gateway_ready{site!=""} == 1)) > 1
    for: 15s
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}Gateways of both sites serve clients.'
      runbook_url: docs/operate/runbooks.md#no-site-or-both-sites-serve
  - alert: ExchangeWaitingProcessDown
    expr: up{job="exchange", optional=""} == 0 and on (exchange, partition, site) exchange:site_active:max == 0
    for: 5m
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}{{ $labels.process }}{{ with $labels.site }} at site {{ . }}{{ end }} does not answer, so it would be missing after a promotion.'
      runbook_url: docs/operate/runbooks.md#a-process-is-down-or-not-ready
  - alert: ExchangeSiteNotWatched
    expr: exchange:site_active:max unless on (exchange, partition, site) up{job="exchange"}
    for: 5m
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}Prometheus has no gateway of site {{ $labels.site }} as a target.'
      runbook_url: docs/operate/runbooks.md#no-site-or-both-sites-serve
  - alert: ExchangeEpochsDiffer
    expr: exchange_node_epoch < on (exchange, partition) group_left () max by (exchange, partition) (exchange_node_epoch)
    for: 5m
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}{{ $labels.process }} is still in epoch {{ $value }}.'
      runbook_url: docs/operate/runbooks.md#a-node-is-in-an-old-epoch
  - alert: ExchangeRelayDown
    expr: up{job="exchange", kind="relay"} == 0
    for: 15s
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}{{ $labels.process }} does not answer.'
      runbook_url: docs/operate/runbooks.md#a-relay-is-down-or-behind
  - alert: ExchangeRelayBehind
    expr: |-
      min by (exchange, partition) (exchange_relay_behind_seconds) > 5
      and on (exchange, partition) max by (exchange, partition) (exchange_node_has_leader) == 1
    for: 30s
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}Cash, common data and stops of another partition are {{ $value }} s late.'
      runbook_url: docs/operate/runbooks.md#a-relay-is-down-or-behind
  - alert: ExchangePartitionCompares
    expr: max by (exchange, partition) (exchange_node_uncompared_partitions and on (exchange, partition, process) exchange_node_is_leader == 1) > 0
    for: 1m
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}No order is accepted until the cash and the halts of the other partitions are read.'
      runbook_url: docs/operate/runbooks.md#a-partition-compares-its-cash
  - alert: ExchangeOrdersRefused
    expr: max by (exchange, partition) (exchange_node_short_disks) > 0
    for: 0s
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}New orders are refused, because the disk of a node is nearly full.'
      runbook_url: docs/operate/runbooks.md#a-disk-is-full
  - alert: ExchangeDiskLow
    expr: |-
      exchange_node_disk_free_bytes < 2 * exchange_node_disk_reserve_bytes
      or exchange_node_disk_free_bytes < 4 * exchange_node_journal_size_bytes
    for: 10s
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}The disk of {{ $labels.process }} has only {{ $value | humanize1024 }}B free.'
      runbook_url: docs/operate/runbooks.md#a-disk-is-full
  - alert: ExchangeDiskFills
    expr: |-
      predict_linear(exchange_node_disk_free_bytes[1h], 4 * 3600)
        < exchange_node_disk_reserve_bytes
      and exchange_node_disk_free_bytes offset 20m
    for: 10m
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}At the rate of the last hour, {{ $labels.process }} refuses orders within 4 hours.'
      runbook_url: docs/operate/runbooks.md#a-disk-is-full
  - alert: ExchangeDiskSlow
    expr: histogram_quantile(0.99, rate(exchange_node_fsync_duration_seconds_bucket[5m])) > 0.02
    for: 10m
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}One journal write in 100 of {{ $labels.process }} takes {{ $value | humanizeDuration }}.'
      runbook_url: docs/operate/runbooks.md#a-disk-is-slow-or-hangs
  - alert: ExchangeUnavailable
    expr: |-
      exchange:outage_seconds:increase1h > 14 * 0.0001 * 3600
      and exchange:outage_seconds:increase5m > 14 * 0.0001 * 300
    for: 0s
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}Orders were not answered for {{ $value | humanizeDuration }} in the last hour. See the panel "Outage by cause" of the dashboard for the objectives.'
      runbook_url: docs/operate/runbooks.md#the-exchange-was-unavailable
  - alert: ExchangeAvailabilityBudgetBurns
    expr: |-
      exchange:outage_seconds:increase3d > 5
      and exchange:availability:ratio3d < 0.9999
      and exchange:availability:ratio6h < 0.9999
    for: 15m
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}Orders were not answered for {{ $value | humanizeDuration }} in the last 3 days. See the panel "Outage by cause" of the dashboard for the objectives.'
      runbook_url: docs/operate/runbooks.md#the-exchange-was-unavailable
  - alert: ExchangeAnswersSlow
    expr: |-
      exchange:late_answers:ratio_rate5m > 14 * 0.01
      and exchange:late_answers:ratio_rate1h > 14 * 0.01
      and exchange:answers:rate1h * 3600 > 100
    for: 2m
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}{{ $value | humanizePercentage }} of the answers take more than 10 ms.'
      runbook_url: docs/operate/runbooks.md#answers-are-slow
  - alert: ExchangeAnswerBudgetBurns
    expr: |-
      exchange:late_answers:ratio_rate30m > 6 * 0.01
      and exchange:late_answers:ratio_rate6h > 6 * 0.01
      and exchange:answers:rate6h * 6 * 3600 > 100
    for: 15m
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}{{ $value | humanizePercentage }} of the answers take more than 10 ms.'
      runbook_url: docs/operate/runbooks.md#answers-are-slow
  - alert: ExchangeWebAnswersSlow
    expr: |-
      exchange:late_web_answers:ratio_rate5m > 14 * 0.01
      and exchange:late_web_answers:ratio_rate1h > 14 * 0.01
      and exchange:web_answers:rate1h * 3600 > 100
    for: 2m
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}{{ $value | humanizePercentage }} of the web gateways'' answers take more than 50 ms.'
      runbook_url: docs/operate/runbooks.md#answers-are-slow
  - alert: ExchangeWebAnswerBudgetBurns
    expr: |-
      exchange:late_web_answers:ratio_rate30m > 6 * 0.01
      and exchange:late_web_answers:ratio_rate6h > 6 * 0.01
      and exchange:web_answers:rate6h * 6 * 3600 > 100
    for: 15m
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}{{ $value | humanizePercentage }} of the web gateways'' answers take more than 50 ms.'
      runbook_url: docs/operate/runbooks.md#answers-are-slow
  - alert: ExchangeFailoverSlow
    expr: |-
      max by (exchange, partition) (
        increase(exchange_gateway_leaderless_seconds_count[15m])
        - ignoring (le) increase(exchange_gateway_leaderless_seconds_bucket{le="1.0"}[15m])
      ) > 0.5
    for: 0s
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}A gateway was without a leader for more than 1 s.'
      runbook_url: docs/operate/runbooks.md#the-leader-changes-often
  - alert: ExchangeInternalError
    expr: time() - (exchange_internal_error_timestamp_seconds > 0) < 3600
    for: 0s
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}{{ $labels.process }}{{ with $labels.site }} at site {{ . }}{{ end }} has had an internal error. Its log says what was affected.'
      runbook_url: docs/operate/runbooks.md#a-process-reports-an-internal-error
  - alert: ExchangeGatewayDiskFull
    expr: exchange_gateway_disk_full == 1
    for: 0s
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}The disk of {{ $labels.process }}{{ with $labels.site }} at site {{ . }}{{ end }} is full. It stops when its reserve is used up.'
      runbook_url: docs/operate/runbooks.md#a-disk-is-full
  - alert: ExchangeProcessDown
    expr: |-
      up{job="exchange", kind!~"node|posttrade|relay", optional=""} == 0
      unless on (exchange, partition, site) exchange:site_active:max == 0
      unless on (exchange, partition, site, process) (
        exchange:paired:up and on (exchange, partition, site, pair) exchange:pair_serving:up
      )
    for: 15s
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}{{ $labels.process }}{{ with $labels.site }} at site {{ . }}{{ end }} does not answer.'
      runbook_url: docs/operate/runbooks.md#a-process-is-down-or-not-ready
  - alert: ExchangeProcessNotReady
    expr: |-
      (
        exchange_gateway_ready{optional=""} == 0
        or exchange_marketdata_ready == 0 or exchange_process_waits
        or (exchange_spare_ready unless on (exchange, partition, site, process) (
        exchange:paired:up and on (exchange, partition, site, pair) exchange:pair_serving:up
      ))
      )
      and on (exchange, partition) max by (exchange, partition) (exchange_node_has_leader) == 1
      unless on (exchange, partition, site) exchange:site_active:max == 0
    for: 1m
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}{{ $labels.process }}{{ with $labels.site }} at site {{ . }}{{ end }} runs, but serves no clients.'
      runbook_url: docs/operate/runbooks.md#a-process-is-down-or-not-ready
  - alert: ExchangeOptionalGatewayFails
    expr: |-
      (exchange_gateway_ready{optional="true"} == 0 or up{optional="true", pod!=""} == 0)
      and on (exchange, partition) max by (exchange, partition) (exchange_node_has_leader) == 1
      unless on (exchange, partition, site) exchange:site_active:max == 0
    for: 15m
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}{{ $labels.process }}{{ with $labels.site }} at site {{ . }}{{ end }} was started, but serves no clients.'
      runbook_url: docs/operate/runbooks.md#a-process-is-down-or-not-ready
  - alert: ExchangeNoSpare
    expr: exchange:ready_spares:count == 0 and on (exchange, partition) max by (exchange, partition) (exchange_node_has_leader) == 1
    for: 5m
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}{{ $labels.pair }} has no spare, so one more failure stops it.'
      runbook_url: docs/operate/runbooks.md#a-process-has-no-spare
  - alert: ExchangeSpareDoubtsSessions
    expr: exchange_spare_doubted_sessions > 0
    for: 1m
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}If {{ $labels.process }}{{ with $labels.site }} at site {{ . }}{{ end }} takes over, {{ $value }} FIX clients must reset their numbers.'
      runbook_url: docs/operate/runbooks.md#a-process-has-no-spare
  - alert: ExchangeFeedLineSilent
    expr: |-
      rate(exchange_marketdata_line_datagrams_total[1m]) == 0
      and on (exchange, partition) max by (exchange, partition) (rate(exchange_marketdata_next_sequence_number[1m])) > 0
      and on (exchange, partition) exchange:nodes:count > 1
    for: 5m
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}{{ $labels.process }}{{ with $labels.site }} at site {{ . }}{{ end }} receives nothing on line {{ $labels.line }}.'
      runbook_url: docs/operate/runbooks.md#a-feed-line-is-silent
  - alert: ExchangeReaderDown
    expr: |-
      up{job="exchange", kind="posttrade"} == 0
      unless on (exchange, partition, site) exchange:site_active:max == 0
      unless on (exchange, partition, site, process) (
        exchange:paired:up and on (exchange, partition, site, pair) exchange:pair_serving:up
      )
    for: 15s
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}The post-trade process does not answer, so its records fall behind.'
      runbook_url: docs/operate/runbooks.md#a-reader-is-stopped-or-behind
  - alert: ExchangeReaderWaits
    expr: |-
      exchange_posttrade_waits == 1 and on (exchange, partition) max by (exchange, partition) (exchange_node_has_leader) == 1
      unless on (exchange, partition, site, process) exchange_spare_ready == 0
    for: 1m
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}The consumer {{ $labels.part }} of {{ $labels.process }}{{ with $labels.site }} at site {{ . }}{{ end }} cannot write.'
      runbook_url: docs/operate/runbooks.md#a-reader-is-stopped-or-behind
  - alert: ExchangeReaderLags
    expr: |-
      exchange_posttrade_event_seq{part!="archive"}
        < on (exchange, partition) group_left () max by (exchange, partition) (exchange_node_event_seq offset 1m)
      unless on (exchange, partition, site, process) exchange_spare_ready == 0
    for: 2m
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}The consumer {{ $labels.part }} of {{ $labels.process }}{{ with $labels.site }} at site {{ . }}{{ end }} is more than a minute behind.'
      runbook_url: docs/operate/runbooks.md#a-reader-is-stopped-or-behind
  - alert: ExchangeArchiveWaits
    expr: max by (exchange, partition) (exchange_node_archive_warning) == 1
    for: 5m
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}The nodes keep events that the archive lacks, so their disks fill.'
      runbook_url: docs/operate/runbooks.md#the-archive-waits
  - alert: ExchangeEventsAreHeld
    expr: max by (exchange, partition, part) (exchange_node_hold_warning) == 1
    for: 5m
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}The nodes keep or have deleted events that the consumer {{ $labels.part }} lacks.'
      runbook_url: docs/operate/runbooks.md#the-nodes-hold-events-for-the-store
  - alert: ExchangeLedgerDiffers
    expr: exchange_posttrade_differences > 0
    for: 0s
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}The clearing ledger differs from the accounts in {{ $value }} balances.'
      runbook_url: docs/operate/runbooks.md#the-ledger-differs
  - alert: ExchangeLedgerIncomplete
    expr: exchange_posttrade_is_incomplete == 1
    for: 1m
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}The clearing ledger lacks events, so it does not know all fails and loans.'
      runbook_url: docs/operate/runbooks.md#the-ledger-lacks-events
  - alert: ExchangeDeadLetters
    expr: delta(exchange_posttrade_dead_letters[1h]) > 0
    for: 0s
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}The bridge to Kafka has published events as dead letters.'
      runbook_url: docs/operate/runbooks.md#messages-were-not-delivered
  - alert: ExchangeMailWaits
    expr: exchange_posttrade_mail_waits == 1
    for: 1m
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}Mail waits. `exchange status` has the answer of the mail server.'
      runbook_url: docs/operate/runbooks.md#messages-were-not-delivered
  - alert: ExchangeNotificationsFail
    expr: increase(exchange_posttrade_given_up_total[1h]) > 0
    for: 0s
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}Notifications have failed after their last attempt.'
      runbook_url: docs/operate/runbooks.md#messages-were-not-delivered
  - alert: ExchangeAccessLogIncomplete
    expr: |-
      increase(exchange_web_access_write_errors_total[1h]) > 0
      or increase(exchange_web_access_lines_lost_total[1h]) > 0
      or increase(exchange_web_access_files_removed_early_total[1h]) > 0
    for: 0s
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}The access log of {{ $labels.process }}{{ with $labels.site }} at site {{ . }}{{ end }} is incomplete.'
      runbook_url: docs/operate/runbooks.md#the-access-log-is-incomplete
  - alert: ExchangeNoFills
    expr: |-
      sum by (exchange, partition) (increase(exchange_orders_total{outcome="accepted"}[5m])) > 100
      and sum by (exchange, partition) (increase(exchange_trades_total[5m])) == 0
      and max by (exchange, partition) (exchange_marketdata_instruments{state="trading"}) > 0
    for: 10m
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}Orders arrive in continuous trading, but none trades.'
      runbook_url: docs/operate/runbooks.md#orders-are-rejected-or-do-not-trade
  - alert: ExchangeManyRejections
    expr: |-
      sum by (exchange, partition) (rate(exchange_orders_total{outcome="rejected"}[5m]))
        / sum by (exchange, partition) (rate(exchange_orders_total[5m])) > 0.5
      and sum by (exchange, partition) (increase(exchange_orders_total[5m])) > 100
    for: 5m
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}{{ $value | humanizePercentage }} of the new orders are rejected.'
      runbook_url: docs/operate/runbooks.md#orders-are-rejected-or-do-not-trade
  - alert: ExchangeMarginCallsOpen
    expr: max by (exchange, partition) (exchange_node_open_calls) > 0
    for: 1h
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}Margin calls have been open for an hour; now there are {{ $value }}.'
      runbook_url: docs/operate/runbooks.md#margin-calls-stay-open
  - alert: ExchangeDebtsNotCovered
    expr: exchange_posttrade_debtors > 0
    for: 5m
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}{{ $value }} accounts owe money from settlement that they cannot pay.'
      runbook_url: docs/operate/runbooks.md#a-debt-is-not-covered
  - alert: ExchangeMarksFarFromMarket
    expr: max by (exchange, partition) (exchange_node_far_marks) > 0
    for: 15m
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}The marks of {{ $value }} instruments are far from the market.'
      runbook_url: docs/operate/runbooks.md#a-mark-is-far-from-the-market
  - alert: ExchangeChildWithoutAnswer
    expr: max by (exchange, partition) (exchange_node_overdue_children and on (exchange, partition, process) exchange_node_is_leader == 1) > 0
    for: 10s
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}{{ $value }} child orders at other venues wait for an operator.'
      runbook_url: docs/operate/runbooks.md#a-child-has-no-answer
  - alert: ExchangeVenueReportRefused
    expr: |-
      max by (exchange, partition) (exchange_node_refused_venue_reports_total)
        > max by (exchange, partition) (
          max_over_time(exchange_node_refused_venue_reports_total[1h] offset 10m)
        )
    for: 0s
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}A venue has reported a fill that is not booked.'
      runbook_url: docs/operate/runbooks.md#a-child-has-no-answer
  - alert: ExchangeVenueAway
    expr: max by (exchange, partition) (exchange_node_unusable_venues and on (exchange, partition, process) exchange_node_is_leader == 1) > 0
    for: 5m
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}The prices of {{ $value }} other venues cannot be used.'
      runbook_url: docs/operate/runbooks.md#a-child-has-no-answer
  - alert: ExchangeCertificateExpires
    expr: |-
      min by (exchange, file) (exchange_certificate_expiry_timestamp_seconds) - time()
        < 30 * 86400
    for: 0s
    labels:
      severity: ticket
    annotations:
      summary: '{{ $labels.file }} expires in {{ $value | humanizeDuration }}.'
      runbook_url: docs/operate/runbooks.md#certificates-expire
  - alert: ExchangeCertificateExpiresSoon
    expr: |-
      min by (exchange, file) (exchange_certificate_expiry_timestamp_seconds) - time()
        < 3 * 86400
    for: 0s
    labels:
      severity: page
    annotations:
      summary: '{{ $labels.file }} expires in {{ $value | humanizeDuration }}.'
      runbook_url: docs/operate/runbooks.md#certificates-expire
  - alert: ExchangeVersionsDiffer
    expr: count by (exchange) (count by (exchange, version, rules) (exchange_build_info)) > 1
    for: 2h
    labels:
      severity: ticket
    annotations:
      summary: The processes run {{ $value }} different versions.
      runbook_url: docs/operate/runbooks.md#upgrade
  - alert: ExchangeUpgradeUnfinished
    expr: |-
      min by (exchange, partition) (exchange_node_newest_rules)
        > max by (exchange, partition) (exchange_node_active_rules)
    for: 2h
    labels:
      severity: ticket
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}All nodes know rules {{ $value }}, and the exchange still runs under older ones.'
      runbook_url: docs/operate/runbooks.md#upgrade
  - alert: ExchangeNotWatched
    expr: absent(up{job="exchange"})
    for: 1m
    labels:
      severity: page
    annotations:
      summary: '{{ with $labels.partition }}Partition {{ . }}: {{ end }}Prometheus has no target of an exchange, so no other alert can fire.'
      runbook_url: docs/operate/runbooks.md#prometheus-has-no-targets
