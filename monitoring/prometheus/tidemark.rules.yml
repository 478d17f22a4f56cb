# Recording and alert rules for the metrics that `prometheus(db)` of tidemark/observe and `tidemark proxy --http` export.
#
# The limits: no canary misses its own write; at most 5 % of the reads fall back; 99 % of the reads wait at most 20 ms;
# replicas are at most 1 s behind. Change the numbers here if you need other limits.
# docs/operation/runbook.md explains each alert, and says what to do.
#
# The rules also fit `openTelemetry(db)`, which differs in two ways:
# - The SDK's Prometheus exporter adds no unit to a name, whereas a collector does. So `_seconds` is optional.
# - The SDK keeps exporting a series that has ended, as after a change of role or in an idle process. The node's age is above 0
#   then, so the rules leave out such series.
groups:
  - name: tidemark-recording
    interval: 30s
    rules:
      # A refused read counts like a fallback. The metrics are selected by name and not added with `+`: a metric has no series before
      # its first event, and `+` would then return nothing.
      # Shares of bad events over the windows of the multi-window burn-rate alerts ("The Site Reliability Workbook", chapter 5).
      - record: tidemark:read_fallbacks:share_rate5m
        expr: sum by (db) (rate({__name__=~"tidemark_read_fallbacks_total|tidemark_reads_refused_total"}[5m])) / sum by (db) (rate({__name__=~"tidemark_reads_total|tidemark_reads_refused_total"}[5m]))
      - record: tidemark:read_fallbacks:share_rate30m
        expr: sum by (db) (rate({__name__=~"tidemark_read_fallbacks_total|tidemark_reads_refused_total"}[30m])) / sum by (db) (rate({__name__=~"tidemark_reads_total|tidemark_reads_refused_total"}[30m]))
      - record: tidemark:read_fallbacks:share_rate1h
        expr: sum by (db) (rate({__name__=~"tidemark_read_fallbacks_total|tidemark_reads_refused_total"}[1h])) / sum by (db) (rate({__name__=~"tidemark_reads_total|tidemark_reads_refused_total"}[1h]))
      - record: tidemark:read_fallbacks:share_rate6h
        expr: sum by (db) (rate({__name__=~"tidemark_read_fallbacks_total|tidemark_reads_refused_total"}[6h])) / sum by (db) (rate({__name__=~"tidemark_reads_total|tidemark_reads_refused_total"}[6h]))
      - record: tidemark:read_slow:share_rate5m
        expr: 1 - sum by (db) (rate({__name__=~"tidemark_read_added_latency(_seconds)?_bucket",le="0.02"}[5m])) / sum by (db) (rate({__name__=~"tidemark_read_added_latency(_seconds)?_count"}[5m]))
      - record: tidemark:read_slow:share_rate30m
        expr: 1 - sum by (db) (rate({__name__=~"tidemark_read_added_latency(_seconds)?_bucket",le="0.02"}[30m])) / sum by (db) (rate({__name__=~"tidemark_read_added_latency(_seconds)?_count"}[30m]))
      - record: tidemark:read_slow:share_rate1h
        expr: 1 - sum by (db) (rate({__name__=~"tidemark_read_added_latency(_seconds)?_bucket",le="0.02"}[1h])) / sum by (db) (rate({__name__=~"tidemark_read_added_latency(_seconds)?_count"}[1h]))
      - record: tidemark:read_slow:share_rate6h
        expr: 1 - sum by (db) (rate({__name__=~"tidemark_read_added_latency(_seconds)?_bucket",le="0.02"}[6h])) / sum by (db) (rate({__name__=~"tidemark_read_added_latency(_seconds)?_count"}[6h]))
      - record: tidemark:node_staleness:max_by_region
        # An unusable node has its own alert, TidemarkNodeUnusable. Unknown staleness counts as infinite: the node follows another
        # history, or is further behind than the process remembers.
        expr: |
          max by (db, region) (
            (
              ({__name__=~"tidemark_node_staleness(_seconds)?"} and tidemark_node_usable == 1)
              or
              (tidemark_node_usable{role="replica"} == 1 unless {__name__=~"tidemark_node_staleness(_seconds)?"}) * Inf
            )
            unless {__name__=~"tidemark_node_age(_seconds)?"} > 0
          )
      - record: tidemark:possibly_lost:increase10m
        # A new series counts too: a process that starts after a failover learns of lost writes from its first requests.
        expr: |
          sum by (db, verdict) (increase(tidemark_possibly_lost_total{verdict!="foreign"}[10m])) > 0
          or
          sum by (db, verdict) (tidemark_possibly_lost_total{verdict!="foreign"} unless last_over_time(tidemark_possibly_lost_total[6h] offset 10m)) > 0

  - name: tidemark-alerts
    rules:
      # In this group, so that the alerts get it without delay.
      - record: tidemark:node_usable:current
        expr: tidemark_node_usable unless {__name__=~"tidemark_node_age(_seconds)?"} > 0

      # The budget is one in a million, so a single violation fires the alert. There is no rate and no `for`.
      - alert: TidemarkViolation
        # A new series that begins above 0 also counts as an increase: the process has just started, or the replica has just joined.
        expr: |
          sum by (db, path) (increase(tidemark_canary_violations_total[10m])) > 0
          or
          sum by (db, path) (tidemark_canary_violations_total unless last_over_time(tidemark_canary_violations_total[6h] offset 10m)) > 0
        labels: { severity: page }
        annotations:
          summary: 'A canary of {{ $labels.db }} did not read its own write on the path {{ $labels.path }}'
          runbook: docs/operation/runbook.md#tidemarkviolation

      - alert: TidemarkCanaryFailing
        expr: sum by (db, path) (rate(tidemark_canary_failures_total[10m])) / sum by (db, path) (rate(tidemark_canary_reads_total[10m]) + rate(tidemark_canary_failures_total[10m])) > 0.5
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: 'More than half of the canaries of {{ $labels.db }} on the path {{ $labels.path }} fail: nothing tests the guarantee there'
          runbook: docs/operation/runbook.md#tidemarkcanaryfailing

      - alert: TidemarkWritesPossiblyLost
        # Without a superuser, one clean switchover can give `unknown` to every earlier author, whenever they return. So that verdict
        # pages only after a week without it, or in the hour after a failover.
        expr: |
          (tidemark:possibly_lost:increase10m unless last_over_time(tidemark:possibly_lost:increase10m{verdict="unknown"}[7d] offset 10m))
          or
          (last_over_time(tidemark:possibly_lost:increase10m{verdict="unknown"}[1h]) and on (db) increase(tidemark_failovers_total[1h]) > 0)
        labels: { severity: page }
        annotations:
          summary: 'Acknowledged writes to {{ $labels.db }} may be lost ({{ $labels.verdict }})'
          runbook: docs/operation/runbook.md#tidemarkwritespossiblylost

      - alert: TidemarkFailoverLostCommits
        # The value is the latest time up to which some process knows the commits to be preserved.
        expr: |
          max by (db, verdict) (
            0 * (increase(tidemark_failover_losses_total{verdict!="unseen"}[10m]) > 0)
            + ignoring (verdict) group_left () {__name__=~"tidemark_failover_loss_start(_seconds)?"}
          )
        labels: { severity: page }
        annotations:
          summary: 'Commits to {{ $labels.db }} between {{ if gt $value 0.0 }}{{ $value | humanizeTimestamp }}{{ else }}an unknown time{{ end }} and the failover may be lost ({{ $labels.verdict }})'
          runbook: docs/operation/runbook.md#tidemarkfailoverlostcommits

      - alert: TidemarkReadsRefused
        expr: |
          sum by (db) (rate(tidemark_reads_refused_total[5m]))
            / sum by (db) (rate({__name__=~"tidemark_reads_total|tidemark_reads_refused_total"}[5m])) > 0.01
        for: 2m
        labels: { severity: page }
        annotations:
          summary: '{{ $value | humanizePercentage }} of the reads of {{ $labels.db }} fail'
          runbook: docs/operation/runbook.md#tidemarkreadsrefused

      # No user notices this one: the primary serves. It may be normal, for users who mostly read what they have just written.
      - alert: TidemarkFallbackBudgetBurn
        expr: |
          (tidemark:read_fallbacks:share_rate1h > 14.4 * 0.05 and tidemark:read_fallbacks:share_rate5m > 14.4 * 0.05)
          or
          (tidemark:read_fallbacks:share_rate6h > 6 * 0.05 and tidemark:read_fallbacks:share_rate30m > 6 * 0.05)
        labels: { severity: ticket }
        annotations:
          summary: '{{ $value | humanizePercentage }} of the reads of {{ $labels.db }} cannot use a replica, or fail'
          runbook: docs/operation/runbook.md#tidemarkfallbackbudgetburn

      - alert: TidemarkAddedLatencyBudgetBurn
        expr: |
          (tidemark:read_slow:share_rate1h > 14.4 * 0.01 and tidemark:read_slow:share_rate5m > 14.4 * 0.01)
          or
          (tidemark:read_slow:share_rate6h > 6 * 0.01 and tidemark:read_slow:share_rate30m > 6 * 0.01)
        labels: { severity: page }
        annotations:
          summary: '{{ $value | humanizePercentage }} of the reads of {{ $labels.db }} wait more than 20 ms for a replica'
          runbook: docs/operation/runbook.md#tidemarkaddedlatencybudgetburn

      # The lag between regions needs the canary. It also grows while the other region is unreachable.
      - alert: TidemarkRegionLag
        expr: tidemark:node_staleness:max_by_region > 1 or max by (db, region, from) ({__name__=~"tidemark_region_lag(_seconds)?"}) > 1
        for: 2m
        keep_firing_for: 2m
        labels: { severity: page }
        annotations:
          summary: '{{ if $labels.from }}Writes from {{ $labels.from }} to{{ else }}Replicas of{{ end }} {{ $labels.db }} in {{ if $labels.region }}{{ $labels.region }}{{ else }}no region{{ end }} are {{ $value | humanizeDuration }} behind'
          runbook: docs/operation/runbook.md#tidemarkregionlag

      # Reads that are slow on every server try the primary now and then. So a small share is no overload.
      - alert: TidemarkReplicaOverloaded
        expr: |
          sum by (db) (rate(tidemark_primary_reads_total{reason="replica-overloaded"}[2m]))
            / sum by (db) (rate(tidemark_reads_total[2m])) > 0.1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: 'A replica of {{ $labels.db }} is overloaded: the primary serves reads while it has spare capacity'
          runbook: docs/operation/runbook.md#tidemarkreplicaoverloaded

      - alert: TidemarkReplicasStuck
        expr: sum by (db) (rate(tidemark_primary_reads_total{reason="replica-stuck"}[2m])) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: 'The replicas of {{ $labels.db }} are stuck: the primary serves reads while it has spare capacity'
          runbook: docs/operation/runbook.md#tidemarkreplicasstuck

      - alert: TidemarkReplicaPromoted
        expr: sum by (db) (rate(tidemark_primary_reads_total{reason="replica-promoted"}[2m])) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: 'The balanced address of {{ $labels.db }} leads to the primary'
          runbook: docs/operation/runbook.md#tidemarkreplicapromoted

      - alert: TidemarkNodeUnusable
        expr: max by (db, node) (tidemark:node_usable:current) == 0
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: 'Tidemark does not use the server {{ $labels.node }} of {{ $labels.db }}'
          runbook: docs/operation/runbook.md#tidemarknodeunusable

      # A share of the time, so that a replica that leaves and returns again and again counts, too. A server that no process can use
      # has the alert above.
      - alert: TidemarkReplicaOutOfSync
        expr: |
          avg_over_time(
            (max by (db, node) (tidemark_node_out_of_sync) * max by (db, node) (tidemark_node_usable unless {__name__=~"tidemark_node_age(_seconds)?"} > 0))[5m:30s]
          ) > 0.5
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: 'The replica {{ $labels.node }} of {{ $labels.db }} is out of sync: other servers take its reads'
          runbook: docs/operation/runbook.md#tidemarkreplicaoutofsync

      - alert: TidemarkNoPrimary
        expr: count by (db) (tidemark:node_usable:current) unless count by (db) (tidemark:node_usable:current{role="primary"} == 1)
        for: 30s
        labels: { severity: page }
        annotations:
          summary: '{{ $labels.db }} has no usable primary: writes fail'
          runbook: docs/operation/runbook.md#tidemarknoprimary

      # A process without requests does not watch the servers, and exports neither `tidemark_node_usable` nor
      # `tidemark_node_staleness_seconds`. Then the alerts above that use these metrics cannot fire. A canary in one process prevents that.
      # The severity is `ticket`, because no server is known to have a problem. A single moment without a watching process is enough to
      # fire, since it resets the `for` of the other alerts.
      - alert: TidemarkNobodyWatches
        expr: max_over_time(min by (db) ({__name__=~"tidemark_node_age(_seconds)?"})[5m:30s]) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: 'All processes of {{ $labels.db }} are idle at times, and alerts on its servers cannot fire then. Run db.canary() in one process'
          runbook: docs/operation/runbook.md#tidemarknobodywatches

      # `other-user` is normal: users who share a browser leave their tokens there, and these are refused for the other users.
      - alert: TidemarkTokensRejected
        expr: |
          sum by (db, reason) (rate(tidemark_tokens_rejected_total{reason!="other-user"}[10m]))
            > ignoring (reason) group_left ()
          0.1 * (sum by (db) (rate(tidemark_tokens_total{event="accepted"}[10m])) + 0.01)
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: 'Many tokens of {{ $labels.db }} are rejected: {{ $labels.reason }}'
          runbook: docs/operation/runbook.md#tidemarktokensrejected

      # A count and no share: one kind of client must show among many good browsers.
      - alert: TidemarkRequestProblems
        expr: sum by (db, problem) (increase(tidemark_request_problems_total[1h])) >= 5
        labels: { severity: ticket }
        annotations:
          summary: 'Requests to {{ $labels.db }} lack their token or their user ({{ $labels.problem }}). The log names the route'
          runbook: docs/operation/runbook.md#tidemarkrequestproblems

  # These rules need a scrape at least once a minute. Without a proxy they never fire.
  - name: tidemark-proxy
    interval: 30s
    rules:
      # `increase` does not see the first value of a new series, so a new series counts with its whole value.
      - record: tidemark:proxy_errors:increase2m
        labels: { stage: login }
        expr: |
          (tidemark_proxy_refusals_total unless last_over_time(tidemark_proxy_refusals_total[6h] offset 2m))
          or
          increase(tidemark_proxy_refusals_total[2m])
      - record: tidemark:proxy_errors:increase2m
        labels: { stage: connected }
        expr: |
          (tidemark_proxy_failures_total unless last_over_time(tidemark_proxy_failures_total[6h] offset 2m))
          or
          increase(tidemark_proxy_failures_total[2m])

      # A target is a proxy if its job is named tidemark-proxy, or if it had a proxy's metrics within a day. The last part finds
      # a job that has lost all its targets: service discovery drops a dead pod, and `up` is then absent instead of 0.
      - alert: TidemarkProxyDown
        expr: |
          up{job="tidemark-proxy"} == 0
          or
          (up == 0 and on (job, instance) last_over_time(tidemark_proxy_clients[1d]))
          or
          (count by (job) (last_over_time(tidemark_proxy_clients[1d])) unless count by (job) (up))
        for: 1m
        labels: { severity: page }
        annotations:
          summary: 'The proxy {{ or $labels.instance $labels.job }} does not answer'
          runbook: docs/operation/runbook.md#tidemarkproxydown

      # One burst, as at a switchover, leaves the window before `for` ends. A single client can cause the excluded codes by itself:
      # a wrong password, database or protocol, a slow login, or an idle time-out.
      - alert: TidemarkProxyFailing
        expr: sum by (job, instance) (tidemark:proxy_errors:increase2m{code!~"28...|3D000|08P01|0A000|57014|57P05|25P03"}) > 0
        for: 3m
        labels: { severity: page }
        annotations:
          summary: 'Clients of the proxy {{ $labels.instance }} keep getting errors'
          runbook: docs/operation/runbook.md#tidemarkproxyfailing

      # 57P05 is the server's idle_session_timeout, which ends only unused connections.
      - alert: TidemarkProxyErrors
        expr: sum by (job, instance, code) (max_over_time(tidemark:proxy_errors:increase2m{code!="57P05"}[10m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: 'Clients of the proxy {{ $labels.instance }} got the error {{ $labels.code }}'
          runbook: docs/operation/runbook.md#tidemarkproxyerrors

      # A proxy that crashes and is back before the next scrape has counted no error.
      - alert: TidemarkProxyRestarted
        expr: changes(tidemark_proxy_start_time_seconds[10m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: 'The proxy {{ $labels.instance }} has restarted, and its clients lost their connections'
          runbook: docs/operation/runbook.md#tidemarkproxyrestarted
