# promtool test rules tidemark.rules.test.yml
rule_files: [tidemark.rules.yml]
evaluation_interval: 30s
tests:
  - name: a quiet hour raises no alert
    interval: 30s
    input_series:
      - { series: 'tidemark_reads_total{db="shop",rung="replica",guarantee="read-your-writes"}', values: '0+3000x240' }
      - { series: 'tidemark_read_fallbacks_total{db="shop",reason="behind"}', values: '0+60x240' }
      - { series: 'tidemark_read_added_latency_seconds_bucket{db="shop",le="0.02"}', values: '0+2990x240' }
      - { series: 'tidemark_read_added_latency_seconds_count{db="shop"}', values: '0+3000x240' }
      - { series: 'tidemark_canary_reads_total{db="shop",path="replica"}', values: '0+30x240' }
      - { series: 'tidemark_canary_violations_total{db="shop",path="replica"}', values: '0x240' }
      - { series: 'tidemark_canary_failures_total{db="shop",path="replica"}', values: '0x240' }
      - { series: 'tidemark_node_staleness_seconds{db="shop",node="eu-1",region="eu",role="replica"}', values: '0.2x240' }
      - { series: 'tidemark_node_usable{db="shop",node="us-1",region="us",role="primary"}', values: '1x240' }
      - { series: 'tidemark_node_usable{db="shop",node="eu-1",region="eu",role="replica"}', values: '1x240' }
      - { series: 'tidemark_node_age_seconds{db="shop",node="eu-1",region="eu",role="replica",pod="a"}', values: '0x240' }
      - { series: 'tidemark_node_age_seconds{db="shop",node="eu-1",region="eu",role="replica",pod="b"}', values: '0+30x240' }
      - { series: 'tidemark_tokens_total{db="shop",event="accepted"}', values: '0+1000x240' }
      - { series: 'tidemark_tokens_rejected_total{db="shop",reason="malformed"}', values: '0+2x240' }
    alert_rule_test:
      - { eval_time: 2h, alertname: TidemarkViolation, exp_alerts: [] }
      - { eval_time: 2h, alertname: TidemarkCanaryFailing, exp_alerts: [] }
      - { eval_time: 2h, alertname: TidemarkWritesPossiblyLost, exp_alerts: [] }
      - { eval_time: 2h, alertname: TidemarkFallbackBudgetBurn, exp_alerts: [] }
      - { eval_time: 2h, alertname: TidemarkReadsRefused, exp_alerts: [] }
      - { eval_time: 2h, alertname: TidemarkAddedLatencyBudgetBurn, exp_alerts: [] }
      - { eval_time: 2h, alertname: TidemarkRegionLag, exp_alerts: [] }
      - { eval_time: 2h, alertname: TidemarkNodeUnusable, exp_alerts: [] }
      - { eval_time: 2h, alertname: TidemarkNoPrimary, exp_alerts: [] }
      - { eval_time: 2h, alertname: TidemarkTokensRejected, exp_alerts: [] }
      - { eval_time: 2h, alertname: TidemarkNobodyWatches, exp_alerts: [] }
    promql_expr_test:
      - expr: tidemark:read_fallbacks:share_rate1h
        eval_time: 2h
        exp_samples: [{ labels: 'tidemark:read_fallbacks:share_rate1h{db="shop"}', value: 0.02 }]

  - name: one violation pages, and the alert ends ten minutes later
    interval: 30s
    input_series:
      - { series: 'tidemark_canary_violations_total{db="shop",path="replica"}', values: '0x20 1x100' }
    alert_rule_test:
      - { eval_time: 9m, alertname: TidemarkViolation, exp_alerts: [] }
      - eval_time: 12m
        alertname: TidemarkViolation
        exp_alerts:
          - exp_labels: { severity: page, db: shop, path: replica }
            exp_annotations:
              summary: 'A canary of shop did not read its own write on the path replica'
              runbook: docs/operation/runbook.md#tidemarkviolation
      - { eval_time: 25m, alertname: TidemarkViolation, exp_alerts: [] }

  - name: a count in the first scrape of a process fires the alert, and the alert ends ten minutes later, also after a gap
    interval: 30s
    input_series:
      - { series: 'tidemark_canary_violations_total{db="shop",path="ladder",pod="b"}', values: '_x20 1x40 _x20 1x60' }
      - { series: 'tidemark_possibly_lost_total{db="shop",verdict="unknown",pod="b"}', values: '_x20 2x120' }
      - { series: 'tidemark_possibly_lost_total{db="shop",verdict="foreign",pod="b"}', values: '_x20 2x120' }
    alert_rule_test:
      - { eval_time: 9m, alertname: TidemarkViolation, exp_alerts: [] }
      - eval_time: 12m
        alertname: TidemarkViolation
        exp_alerts:
          - exp_labels: { severity: page, db: shop, path: ladder }
            exp_annotations:
              summary: 'A canary of shop did not read its own write on the path ladder'
              runbook: docs/operation/runbook.md#tidemarkviolation
      - { eval_time: 25m, alertname: TidemarkViolation, exp_alerts: [] }
      - { eval_time: 45m, alertname: TidemarkViolation, exp_alerts: [] }
      - eval_time: 12m
        alertname: TidemarkWritesPossiblyLost
        exp_alerts:
          - exp_labels: { severity: page, db: shop, verdict: unknown }
            exp_annotations:
              summary: 'Acknowledged writes to shop may be lost (unknown)'
              runbook: docs/operation/runbook.md#tidemarkwritespossiblylost
      - { eval_time: 25m, alertname: TidemarkWritesPossiblyLost, exp_alerts: [] }

  - name: canaries that fail open a ticket
    interval: 30s
    input_series:
      - { series: 'tidemark_canary_reads_total{db="shop",path="primary"}', values: '0+1x120' }
      - { series: 'tidemark_canary_failures_total{db="shop",path="primary"}', values: '0+9x120' }
    alert_rule_test:
      - eval_time: 30m
        alertname: TidemarkCanaryFailing
        exp_alerts:
          - exp_labels: { severity: ticket, db: shop, path: primary }
            exp_annotations:
              summary: 'More than half of the canaries of shop on the path primary fail: nothing tests the guarantee there'
              runbook: docs/operation/runbook.md#tidemarkcanaryfailing

  - name: lost writes page, tokens of another system do not
    interval: 30s
    input_series:
      - { series: 'tidemark_possibly_lost_total{db="shop",verdict="possibly-lost"}', values: '0x10 3x100' }
      - { series: 'tidemark_possibly_lost_total{db="shop",verdict="foreign"}', values: '0x10 3x100' }
    alert_rule_test:
      - eval_time: 8m
        alertname: TidemarkWritesPossiblyLost
        exp_alerts:
          - exp_labels: { severity: page, db: shop, verdict: possibly-lost }
            exp_annotations:
              summary: 'Acknowledged writes to shop may be lost (possibly-lost)'
              runbook: docs/operation/runbook.md#tidemarkwritespossiblylost

  - name: a failover that loses commits pages once for all processes, with the time that it covers
    interval: 30s
    input_series:
      - { series: 'tidemark_failover_losses_total{db="shop",verdict="possibly-lost",pod="a"}', values: '0x10 1x100' }
      - { series: 'tidemark_failover_losses_total{db="shop",verdict="possibly-lost",pod="b"}', values: '0x10 1x100' }
      - { series: 'tidemark_failover_losses_total{db="shop",verdict="unseen",pod="c"}', values: '0x10 1x100' }
      - { series: 'tidemark_failover_loss_start_seconds{db="shop",pod="a"}', values: '0x10 240x100' }
      - { series: 'tidemark_failover_loss_start_seconds{db="shop",pod="b"}', values: '0x110' }
      - { series: 'tidemark_failover_loss_start_seconds{db="shop",pod="c"}', values: '0x10 60x100' }
    alert_rule_test:
      - eval_time: 8m
        alertname: TidemarkFailoverLostCommits
        exp_alerts:
          - exp_labels: { severity: page, db: shop, verdict: possibly-lost }
            exp_annotations:
              summary: 'Commits to shop between 1970-01-01 00:04:00 +0000 UTC and the failover may be lost (possibly-lost)'
              runbook: docs/operation/runbook.md#tidemarkfailoverlostcommits
      - { eval_time: 20m, alertname: TidemarkFailoverLostCommits, exp_alerts: [] }

  - name: authors who return with the verdict unknown page once per failover, and a proven loss pages each time
    interval: 1m
    input_series:
      - { series: 'tidemark_possibly_lost_total{db="shop",verdict="unknown",pod="a"}', values: '0x9 5x29 6x139 7x69 8x30' }
      - { series: 'tidemark_possibly_lost_total{db="shop",verdict="unknown",pod="b"}', values: '_x70 1x210' }
      - { series: 'tidemark_possibly_lost_total{db="shop",verdict="possibly-lost",pod="a"}', values: '0x99 1x29 2x150' }
      - { series: 'tidemark_failovers_total{db="shop",pod="a"}', values: '0x179 1x100' }
    alert_rule_test:
      - eval_time: 13m
        alertname: TidemarkWritesPossiblyLost
        exp_alerts:
          - exp_labels: { severity: page, db: shop, verdict: unknown }
            exp_annotations:
              summary: 'Acknowledged writes to shop may be lost (unknown)'
              runbook: docs/operation/runbook.md#tidemarkwritespossiblylost
      - { eval_time: 43m, alertname: TidemarkWritesPossiblyLost, exp_alerts: [] }
      - { eval_time: 73m, alertname: TidemarkWritesPossiblyLost, exp_alerts: [] }
      - eval_time: 133m
        alertname: TidemarkWritesPossiblyLost
        exp_alerts:
          - exp_labels: { severity: page, db: shop, verdict: possibly-lost }
            exp_annotations:
              summary: 'Acknowledged writes to shop may be lost (possibly-lost)'
              runbook: docs/operation/runbook.md#tidemarkwritespossiblylost
      - eval_time: 183m
        alertname: TidemarkWritesPossiblyLost
        exp_alerts:
          - exp_labels: { severity: page, db: shop, verdict: unknown }
            exp_annotations:
              summary: 'Acknowledged writes to shop may be lost (unknown)'
              runbook: docs/operation/runbook.md#tidemarkwritespossiblylost
      - { eval_time: 253m, alertname: TidemarkWritesPossiblyLost, exp_alerts: [] }

  - name: nearly all reads fall back
    interval: 30s
    input_series:
      - { series: 'tidemark_reads_total{db="shop",rung="primary",guarantee="read-your-writes"}', values: '0+1000x240' }
      - { series: 'tidemark_read_fallbacks_total{db="shop",reason="behind"}', values: '0+900x240' }
    alert_rule_test:
      - eval_time: 70m
        alertname: TidemarkFallbackBudgetBurn
        exp_alerts:
          - exp_labels: { severity: ticket, db: shop }
            exp_annotations:
              summary: '90% of the reads of shop cannot use a replica, or fail'
              runbook: docs/operation/runbook.md#tidemarkfallbackbudgetburn
      - { eval_time: 70m, alertname: TidemarkReadsRefused, exp_alerts: [] }

  - name: no read falls back, and most reads are refused
    interval: 30s
    input_series:
      - { series: 'tidemark_reads_total{db="shop",rung="replica",guarantee="read-your-writes"}', values: '0+200x240' }
      - { series: 'tidemark_reads_refused_total{db="shop",code="TIDEMARK_NOT_SERVED"}', values: '0+600x240' }
      - { series: 'tidemark_reads_refused_total{db="shop",code="TIDEMARK_NOT_READY"}', values: '0+200x240' }
    alert_rule_test:
      - eval_time: 70m
        alertname: TidemarkFallbackBudgetBurn
        exp_alerts:
          - exp_labels: { severity: ticket, db: shop }
            exp_annotations:
              summary: '80% of the reads of shop cannot use a replica, or fail'
              runbook: docs/operation/runbook.md#tidemarkfallbackbudgetburn
      - eval_time: 70m
        alertname: TidemarkReadsRefused
        exp_alerts:
          - exp_labels: { severity: page, db: shop }
            exp_annotations:
              summary: '80% of the reads of shop fail'
              runbook: docs/operation/runbook.md#tidemarkreadsrefused

  - name: the alert ends within minutes after the fallbacks, although the hour is still bad
    interval: 30s
    input_series:
      - { series: 'tidemark_reads_total{db="shop",rung="primary",guarantee="read-your-writes"}', values: '0+1000x240' }
      - { series: 'tidemark_read_fallbacks_total{db="shop",reason="behind"}', values: '0+900x80 72000x160' }
    alert_rule_test:
      - { eval_time: 80m, alertname: TidemarkFallbackBudgetBurn, exp_alerts: [] }

  - name: one read in four waits too long
    interval: 30s
    input_series:
      - { series: 'tidemark_read_added_latency_seconds_bucket{db="shop",le="0.02"}', values: '0+750x240' }
      - { series: 'tidemark_read_added_latency_seconds_count{db="shop"}', values: '0+1000x240' }
    alert_rule_test:
      - eval_time: 70m
        alertname: TidemarkAddedLatencyBudgetBurn
        exp_alerts:
          - exp_labels: { severity: page, db: shop }
            exp_annotations:
              summary: '25% of the reads of shop wait more than 20 ms for a replica'
              runbook: docs/operation/runbook.md#tidemarkaddedlatencybudgetburn

  - name: a region that lags for two minutes fires, one that lags for one minute does not
    interval: 30s
    input_series:
      - { series: 'tidemark_node_usable{db="shop",node="eu-1",region="eu",role="replica"}', values: '1x70' }
      - { series: 'tidemark_node_usable{db="shop",node="us-2",region="us",role="replica"}', values: '1x70' }
      - { series: 'tidemark_node_staleness_seconds{db="shop",node="eu-1",region="eu",role="replica"}', values: '0x10 90x60' }
      - { series: 'tidemark_node_staleness_seconds{db="shop",node="us-2",region="us",role="replica"}', values: '0x10 90x1 0x60' }
    alert_rule_test:
      - eval_time: 10m
        alertname: TidemarkRegionLag
        exp_alerts:
          - exp_labels: { severity: page, db: shop, region: eu }
            exp_annotations:
              summary: 'Replicas of shop in eu are 1m 30s behind'
              runbook: docs/operation/runbook.md#tidemarkregionlag

  - name: stopped replication from another region fires, and an ordinary lag does not
    interval: 30s
    input_series:
      - { series: 'tidemark_region_lag_seconds{db="shop",region="us",from="eu"}', values: '0+30x20' }
      - { series: 'tidemark_region_lag_seconds{db="shop",region="us",from="ap"}', values: '0.3x20' }
    alert_rule_test:
      - eval_time: 5m
        alertname: TidemarkRegionLag
        exp_alerts:
          - exp_labels: { severity: page, db: shop, region: us, from: eu }
            exp_annotations:
              summary: 'Writes from eu to shop in us are 5m 0s behind'
              runbook: docs/operation/runbook.md#tidemarkregionlag

  - name: unknown staleness fires, but not for an unusable node, nor for a balanced address
    interval: 30s
    input_series:
      - { series: 'tidemark_node_usable{db="shop",node="eu-1",region="eu",role="replica"}', values: '1x70' }
      - { series: 'tidemark_node_usable{db="shop",node="us-2",region="us",role="replica"}', values: '0x70' }
      - { series: 'tidemark_node_staleness_seconds{db="shop",node="us-2",region="us",role="replica"}', values: '90x70' }
      - { series: 'tidemark_node_usable{db="shop",node="ap",region="ap",role="balanced"}', values: '1x70' }
    alert_rule_test:
      - eval_time: 10m
        alertname: TidemarkRegionLag
        exp_alerts:
          - exp_labels: { severity: page, db: shop, region: eu }
            exp_annotations:
              summary: 'Replicas of shop in eu are +Inf behind'
              runbook: docs/operation/runbook.md#tidemarkregionlag

  - name: an unusable node, and no primary
    interval: 30s
    input_series:
      - { series: 'tidemark_node_usable{db="shop",node="us-1",region="us",role="primary"}', values: '1x10 0x60' }
      - { series: 'tidemark_node_usable{db="shop",node="eu-1",region="eu",role="replica"}', values: '1x70' }
      - { series: 'tidemark_node_usable{db="blog",node="eu-2",region="eu",role="replica"}', values: '1x70' }
    alert_rule_test:
      - eval_time: 15m
        alertname: TidemarkNodeUnusable
        exp_alerts:
          - exp_labels: { severity: ticket, db: shop, node: us-1 }
            exp_annotations:
              summary: 'Tidemark does not use the server us-1 of shop'
              runbook: docs/operation/runbook.md#tidemarknodeunusable
      - eval_time: 15m
        alertname: TidemarkNoPrimary
        exp_alerts:
          - exp_labels: { severity: page, db: shop }
            exp_annotations:
              summary: 'shop has no usable primary: writes fail'
              runbook: docs/operation/runbook.md#tidemarknoprimary
          - exp_labels: { severity: page, db: blog }
            exp_annotations:
              summary: 'blog has no usable primary: writes fail'
              runbook: docs/operation/runbook.md#tidemarknoprimary

  - name: a key that was rotated too early
    interval: 30s
    input_series:
      - { series: 'tidemark_tokens_total{db="shop",event="accepted"}', values: '0+100x120' }
      - { series: 'tidemark_tokens_rejected_total{db="shop",reason="unknown-key"}', values: '0+50x120' }
    alert_rule_test:
      - eval_time: 40m
        alertname: TidemarkTokensRejected
        exp_alerts:
          - exp_labels: { severity: ticket, db: shop, reason: unknown-key }
            exp_annotations:
              summary: 'Many tokens of shop are rejected: unknown-key'
              runbook: docs/operation/runbook.md#tidemarktokensrejected

  - name: when all processes are idle, there is a ticket and no page, also with a request now and then
    interval: 30s
    input_series:
      - { series: 'tidemark_node_usable{db="shop",node="us-1",region="us",role="primary",pod="a"}', values: '1x10 _x110' }
      - { series: 'tidemark_node_age_seconds{db="shop",node="us-1",region="us",role="primary",pod="a"}', values: '0x10 0+30x110' }
      - { series: 'tidemark_node_age_seconds{db="shop",node="us-1",region="us",role="primary",pod="b"}', values: '0x10 0 30 60 0 30 60 0 30 60 0 30 60 0 30 60 0 30 60 0 30 60 0 30 60 0 30 60 0 30 60 0 30 60 0 30 60 0 30 60 0 30 60 0 30 60 0 30 60 0 30 60 0 30 60 0 30 60' }
    alert_rule_test:
      - { eval_time: 10m, alertname: TidemarkNobodyWatches, exp_alerts: [] }
      - { eval_time: 30m, alertname: TidemarkNoPrimary, exp_alerts: [] }
      - { eval_time: 30m, alertname: TidemarkNodeUnusable, exp_alerts: [] }
      - { eval_time: 30m, alertname: TidemarkRegionLag, exp_alerts: [] }
      - eval_time: 30m
        alertname: TidemarkNobodyWatches
        exp_alerts:
          - exp_labels: { severity: ticket, db: shop }
            exp_annotations:
              summary: 'All processes of shop are idle at times, and alerts on its servers cannot fire then. Run db.canary() in one process'
              runbook: docs/operation/runbook.md#tidemarknobodywatches

  - name: reads that keep the reason replica-overloaded; not those of one minute, a small share, nor other reasons
    interval: 1m
    input_series:
      - { series: 'tidemark_reads_total{db="shop",rung="replica"}', values: '0+300x30' }
      - { series: 'tidemark_reads_total{db="blog",rung="replica"}', values: '0+900x30' }
      - { series: 'tidemark_reads_total{db="reports",rung="replica"}', values: '0+600x30' }
      - { series: 'tidemark_primary_reads_total{db="reports",reason="replica-overloaded"}', values: '0+40x30' }
      - { series: 'tidemark_primary_reads_total{db="shop",reason="replica-overloaded"}', values: '0x9 0+60x20' }
      - { series: 'tidemark_primary_reads_total{db="blog",reason="replica-overloaded"}', values: '0x13 900x16' }
      - { series: 'tidemark_primary_reads_total{db="blog",reason="behind"}', values: '0+60x30' }
    alert_rule_test:
      - { eval_time: 14m, alertname: TidemarkReplicaOverloaded, exp_alerts: [] }
      - eval_time: 20m
        alertname: TidemarkReplicaOverloaded
        exp_alerts:
          - exp_labels: { severity: ticket, db: shop }
            exp_annotations:
              summary: 'A replica of shop is overloaded: the primary serves reads while it has spare capacity'
              runbook: docs/operation/runbook.md#tidemarkreplicaoverloaded

  - name: reads that keep the reason replica-stuck; not those of one minute, nor other reasons
    interval: 1m
    input_series:
      - { series: 'tidemark_primary_reads_total{db="shop",reason="replica-stuck"}', values: '0x9 0+60x20' }
      - { series: 'tidemark_primary_reads_total{db="blog",reason="replica-stuck"}', values: '0x13 900x16' }
      - { series: 'tidemark_primary_reads_total{db="blog",reason="behind"}', values: '0+60x30' }
    alert_rule_test:
      - { eval_time: 14m, alertname: TidemarkReplicasStuck, exp_alerts: [] }
      - eval_time: 20m
        alertname: TidemarkReplicasStuck
        exp_alerts:
          - exp_labels: { severity: ticket, db: shop }
            exp_annotations:
              summary: 'The replicas of shop are stuck: the primary serves reads while it has spare capacity'
              runbook: docs/operation/runbook.md#tidemarkreplicasstuck

  - name: reads that keep the reason replica-promoted; not those of one minute, nor other reasons
    interval: 1m
    input_series:
      - { series: 'tidemark_primary_reads_total{db="shop",reason="replica-promoted"}', values: '0x9 0+60x20' }
      - { series: 'tidemark_primary_reads_total{db="blog",reason="replica-promoted"}', values: '0x13 900x16' }
      - { series: 'tidemark_primary_reads_total{db="blog",reason="behind"}', values: '0+60x30' }
    alert_rule_test:
      - { eval_time: 14m, alertname: TidemarkReplicaPromoted, exp_alerts: [] }
      - eval_time: 20m
        alertname: TidemarkReplicaPromoted
        exp_alerts:
          - exp_labels: { severity: ticket, db: shop }
            exp_annotations:
              summary: 'The balanced address of shop leads to the primary'
              runbook: docs/operation/runbook.md#tidemarkreplicapromoted

  - name: a replica that stays out of sync, or is so for one process; not a short outage, nor a dead server
    interval: 30s
    input_series:
      - { series: 'tidemark_node_out_of_sync{db="shop",node="slow",reason="lagging",pod="a"}', values: '0x9 1x9 0 1x9 0 1x20' }
      - { series: 'tidemark_node_usable{db="shop",node="slow",role="replica",pod="a"}', values: '1x60' }
      - { series: 'tidemark_node_out_of_sync{db="shop",node="far",reason="unusable",pod="a"}', values: '0x9 1x50' }
      - { series: 'tidemark_node_usable{db="shop",node="far",role="replica",pod="a"}', values: '1x9 0x50' }
      - { series: 'tidemark_node_out_of_sync{db="shop",node="far",reason="unusable",pod="b"}', values: '0x60' }
      - { series: 'tidemark_node_usable{db="shop",node="far",role="replica",pod="b"}', values: '1x60' }
      - { series: 'tidemark_node_out_of_sync{db="shop",node="brief",reason="lagging",pod="a"}', values: '0x33 1x6 0x20' }
      - { series: 'tidemark_node_usable{db="shop",node="brief",role="replica",pod="a"}', values: '1x60' }
      - { series: 'tidemark_node_out_of_sync{db="shop",node="dead",reason="unusable",pod="a"}', values: '1x60' }
      - { series: 'tidemark_node_usable{db="shop",node="dead",role="replica",pod="a"}', values: '0x60' }
    alert_rule_test:
      - { eval_time: 10m, alertname: TidemarkReplicaOutOfSync, exp_alerts: [] }
      - eval_time: 20m
        alertname: TidemarkReplicaOutOfSync
        exp_alerts:
          - exp_labels: { severity: ticket, db: shop, node: slow }
            exp_annotations:
              summary: 'The replica slow of shop is out of sync: other servers take its reads'
              runbook: docs/operation/runbook.md#tidemarkreplicaoutofsync
          - exp_labels: { severity: ticket, db: shop, node: far }
            exp_annotations:
              summary: 'The replica far of shop is out of sync: other servers take its reads'
              runbook: docs/operation/runbook.md#tidemarkreplicaoutofsync

  - name: a client that keeps dropping its tokens; not a single request
    interval: 1m
    input_series:
      - { series: 'tidemark_request_problems_total{db="shop",problem="token-not-returned"}', values: '0+1x30' }
      - { series: 'tidemark_request_problems_total{db="shop",problem="no-token"}', values: '0x9 1x20' }
    alert_rule_test:
      - eval_time: 20m
        alertname: TidemarkRequestProblems
        exp_alerts:
          - exp_labels: { severity: ticket, db: shop, problem: token-not-returned }
            exp_annotations:
              summary: 'Requests to shop lack their token or their user (token-not-returned). The log names the route'
              runbook: docs/operation/runbook.md#tidemarkrequestproblems

  - name: a dead proxy pages, and so does one that never started; another dead program does not
    interval: 30s
    input_series:
      - { series: 'up{job="db",instance="a"}', values: '1x10 0x20 1x20' }
      - { series: 'tidemark_proxy_clients{job="db",instance="a"}', values: '5x10 stale _x20 5x20' }
      - { series: 'up{job="tidemark-proxy",instance="b"}', values: '_x11 0x20 1x20' }
      - { series: 'up{job="db",instance="c"}', values: '0x50' }
    alert_rule_test:
      - { eval_time: 6m, alertname: TidemarkProxyDown, exp_alerts: [] }
      - eval_time: 15m
        alertname: TidemarkProxyDown
        exp_alerts:
          - exp_labels: { severity: page, job: 'db', instance: 'a' }
            exp_annotations:
              summary: 'The proxy a does not answer'
              runbook: docs/operation/runbook.md#tidemarkproxydown
          - exp_labels: { severity: page, job: 'tidemark-proxy', instance: 'b' }
            exp_annotations:
              summary: 'The proxy b does not answer'
              runbook: docs/operation/runbook.md#tidemarkproxydown
      - { eval_time: 18m, alertname: TidemarkProxyDown, exp_alerts: [] }

  - name: a proxy that service discovery replaces does not page; the loss of the last one does
    interval: 30s
    input_series:
      - { series: 'up{job="db",instance="a"}', values: '1x10 stale' }
      - { series: 'tidemark_proxy_clients{job="db",instance="a"}', values: '5x10 stale' }
      - { series: 'up{job="db",instance="b"}', values: '_x10 1x20 stale' }
      - { series: 'tidemark_proxy_clients{job="db",instance="b"}', values: '_x10 5x20 stale' }
    alert_rule_test:
      - { eval_time: 14m, alertname: TidemarkProxyDown, exp_alerts: [] }
      - eval_time: 18m
        alertname: TidemarkProxyDown
        exp_alerts:
          - exp_labels: { severity: page, job: 'db' }
            exp_annotations:
              summary: 'The proxy db does not answer'
              runbook: docs/operation/runbook.md#tidemarkproxydown

  - name: one burst of errors makes a ticket and no page, also in a new series
    interval: 30s
    input_series:
      - { series: 'tidemark_proxy_failures_total{job="db",instance="a",code="08006"}', values: '0x20 40x60' }
      - { series: 'tidemark_proxy_failures_total{job="db",instance="a",code="XX000"}', values: '_x21 1x60' }
      - { series: 'tidemark_proxy_failures_total{job="db",instance="a",code="57P05"}', values: '0+5x80' }
      - { series: 'tidemark_proxy_refusals_total{job="db",instance="a",code="53300"}', values: '0x80' }
    alert_rule_test:
      - { eval_time: 9m, alertname: TidemarkProxyErrors, exp_alerts: [] }
      - eval_time: 15m
        alertname: TidemarkProxyErrors
        exp_alerts:
          - exp_labels: { severity: ticket, job: 'db', instance: 'a', code: '08006' }
            exp_annotations:
              summary: 'Clients of the proxy a got the error 08006'
              runbook: docs/operation/runbook.md#tidemarkproxyerrors
          - exp_labels: { severity: ticket, job: 'db', instance: 'a', code: 'XX000' }
            exp_annotations:
              summary: 'Clients of the proxy a got the error XX000'
              runbook: docs/operation/runbook.md#tidemarkproxyerrors
      - { eval_time: 12m, alertname: TidemarkProxyFailing, exp_alerts: [] }
      - { eval_time: 14m, alertname: TidemarkProxyFailing, exp_alerts: [] }
      - { eval_time: 25m, alertname: TidemarkProxyErrors, exp_alerts: [] }

  - name: lasting errors page, at the login or after it; wrong passwords do not
    interval: 30s
    input_series:
      - { series: 'tidemark_proxy_refusals_total{job="db",instance="a",code="53300"}', values: '0+3x20 60x20' }
      - { series: 'tidemark_proxy_refusals_total{job="db",instance="b",code="57P03"}', values: '0x40' }
      - { series: 'tidemark_proxy_failures_total{job="db",instance="b",code="57P03"}', values: '0+3x20 60x20' }
      - { series: 'tidemark_proxy_refusals_total{job="db",instance="c",code="28P01"}', values: '0+3x40' }
    alert_rule_test:
      - eval_time: 5m
        alertname: TidemarkProxyFailing
        exp_alerts:
          - exp_labels: { severity: page, job: 'db', instance: 'a' }
            exp_annotations:
              summary: 'Clients of the proxy a keep getting errors'
              runbook: docs/operation/runbook.md#tidemarkproxyfailing
          - exp_labels: { severity: page, job: 'db', instance: 'b' }
            exp_annotations:
              summary: 'Clients of the proxy b keep getting errors'
              runbook: docs/operation/runbook.md#tidemarkproxyfailing
      - { eval_time: 14m, alertname: TidemarkProxyFailing, exp_alerts: [] }

  - name: a proxy that restarts between two scrapes makes a ticket
    interval: 30s
    input_series:
      - { series: 'tidemark_proxy_start_time_seconds{job="db",instance="a"}', values: '100x20 700x40' }
    alert_rule_test:
      - { eval_time: 9m, alertname: TidemarkProxyRestarted, exp_alerts: [] }
      - eval_time: 12m
        alertname: TidemarkProxyRestarted
        exp_alerts:
          - exp_labels: { severity: ticket, job: 'db', instance: 'a' }
            exp_annotations:
              summary: 'The proxy a has restarted, and its clients lost their connections'
              runbook: docs/operation/runbook.md#tidemarkproxyrestarted
      - { eval_time: 22m, alertname: TidemarkProxyRestarted, exp_alerts: [] }
