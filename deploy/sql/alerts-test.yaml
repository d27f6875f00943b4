# Tests of alerts.yaml. Run them with `promtool test rules deploy/sql/alerts-test.yaml`.
# Each fault begins at minute 20.
rule_files:
  - alerts.yaml

evaluation_interval: 1m

tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="quorate-sql", cluster="main", instance="n1"}', values: "1x19 0x20" }
    alert_rule_test:
      - { alertname: QuorateSqlNodeDown, eval_time: 22m, exp_alerts: [] }
      - alertname: QuorateSqlNodeDown
        eval_time: 23m
        exp_alerts:
          - exp_labels: { cluster: main, job: quorate-sql, instance: n1, severity: warning }
            exp_annotations:
              summary: "Quorate node n1 is down"
              description: "The last lines of its log name the cause. If it is gone for good, decommission it."
              runbook: docs/runbooks/sql-failures.md#a-node-is-down

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_ready{job="quorate-sql", cluster="main", instance="n1"}', values: "1x19 0x20" }
    alert_rule_test:
      - { alertname: QuorateSqlNodeNotReady, eval_time: 29m, exp_alerts: [] }
      - alertname: QuorateSqlNodeNotReady
        eval_time: 30m
        exp_alerts:
          - exp_labels: { cluster: main, job: quorate-sql, instance: n1, severity: warning }
            exp_annotations:
              summary: "Quorate node n1 is not ready"
              description: "Its page /readyz has the reasons."
              runbook: docs/runbooks/sql-failures.md#a-node-is-not-ready

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_ranges_without_quorum{job="quorate-sql", cluster="main", instance="n1"}', values: "0x19 2x20" }
      - { series: 'quorate_sql_ranges_without_quorum{job="quorate-sql", cluster="main", instance="n2"}', values: "0x40" }
    alert_rule_test:
      - { alertname: QuorateSqlQuorumLost, eval_time: 20m, exp_alerts: [] }
      - alertname: QuorateSqlQuorumLost
        eval_time: 21m
        exp_alerts:
          - exp_labels: { cluster: main, severity: critical }
            exp_annotations:
              summary: "Quorate has ranges without a quorum"
              description: "Start the missing nodes. If their disks are lost, see docs/runbooks/sql-recovery.md."
              runbook: docs/runbooks/sql-failures.md#a-range-has-no-quorum

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_cluster_ranges_unavailable{job="quorate-sql", cluster="main", instance="n1"}', values: "0x19 1x20" }
      - { series: 'quorate_sql_cluster_ranges_unavailable{job="quorate-sql", cluster="main", instance="n2"}', values: "0x40" }
    alert_rule_test:
      - { alertname: QuorateSqlRangesUnavailable, eval_time: 21m, exp_alerts: [] }
      - alertname: QuorateSqlRangesUnavailable
        eval_time: 22m
        exp_alerts:
          - exp_labels: { cluster: main, severity: critical }
            exp_annotations:
              summary: "Quorate has ranges that do not serve"
              description: "Run `quorate sql doctor`, which names their tables."
              runbook: docs/runbooks/sql-failures.md#a-range-has-no-quorum

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_planner{job="quorate-sql", cluster="main", instance="n1"}', values: "1x19 0x20" }
      - { series: 'quorate_sql_planner{job="quorate-sql", cluster="main", instance="n2"}', values: "0x40" }
    alert_rule_test:
      - { alertname: QuorateSqlNoPlanner, eval_time: 24m, exp_alerts: [] }
      - alertname: QuorateSqlNoPlanner
        eval_time: 25m
        exp_alerts:
          - exp_labels: { cluster: main, severity: critical }
            exp_annotations:
              summary: "No Quorate node reports on the whole cluster"
              description: "The system range has no leader, or Prometheus does not scrape that node."
              runbook: docs/runbooks/sql-failures.md#a-range-has-no-quorum

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_cluster_ranges_underreplicated{job="quorate-sql", cluster="main", instance="n1"}', values: "0x19 7x20" }
      - { series: 'quorate_sql_cluster_ranges_underreplicated{job="quorate-sql", cluster="main", instance="n2"}', values: "0x40" }
    alert_rule_test:
      - { alertname: QuorateSqlRangesUnderreplicated, eval_time: 34m, exp_alerts: [] }
      - alertname: QuorateSqlRangesUnderreplicated
        eval_time: 35m
        exp_alerts:
          - exp_labels: { cluster: main, severity: warning }
            exp_annotations:
              summary: "Quorate has ranges with too few copies"
              description: "Start the missing nodes, or add a node."
              runbook: docs/runbooks/sql-failures.md#ranges-lack-copies

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_cluster_ranges_blocked{job="quorate-sql", cluster="main", instance="n1"}', values: "0x19 1x20" }
      - { series: 'quorate_sql_cluster_ranges_blocked{job="quorate-sql", cluster="main", instance="n2"}', values: "0x40" }
    alert_rule_test:
      - { alertname: QuorateSqlRangesBlocked, eval_time: 34m, exp_alerts: [] }
      - alertname: QuorateSqlRangesBlocked
        eval_time: 35m
        exp_alerts:
          - exp_labels: { cluster: main, severity: warning }
            exp_annotations:
              summary: "Quorate cannot place some replicas"
              description: "Run `quorate sql doctor`, which names the cause."
              runbook: docs/runbooks/sql-failures.md#ranges-lack-copies

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_cluster_ranges_divergent{job="quorate-sql", cluster="main", instance="n1"}', values: "0x19 1x20" }
      - { series: 'quorate_sql_cluster_ranges_divergent{job="quorate-sql", cluster="main", instance="n2"}', values: "0x40" }
    alert_rule_test:
      - { alertname: QuorateSqlReplicasDiffer, eval_time: 19m, exp_alerts: [] }
      - alertname: QuorateSqlReplicasDiffer
        eval_time: 20m
        exp_alerts:
          - exp_labels: { cluster: main, severity: critical }
            exp_annotations:
              summary: "Quorate has replicas that differ"
              description: "No majority agrees. Keep all data directories, and see docs/runbooks/sql-failures.md."
              runbook: docs/runbooks/sql-failures.md#replicas-differ

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_replica_mismatches_total{job="quorate-sql", cluster="main", instance="n1"}', values: "3x19 4x20" }
    alert_rule_test:
      - { alertname: QuorateSqlReplicaMismatch, eval_time: 19m, exp_alerts: [] }
      - alertname: QuorateSqlReplicaMismatch
        eval_time: 20m
        exp_alerts:
          - exp_labels: { cluster: main, job: quorate-sql, instance: n1, severity: warning }
            exp_annotations:
              summary: "Quorate node n1 has found a replica that differs"
              description: "Its log names the range. Check the disks and the memory of its nodes."
              runbook: docs/runbooks/sql-failures.md#replicas-differ

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_damaged{job="quorate-sql", cluster="main", instance="n1"}', values: "0x19 1x20" }
    alert_rule_test:
      - { alertname: QuorateSqlDataDamaged, eval_time: 21m, exp_alerts: [] }
      - alertname: QuorateSqlDataDamaged
        eval_time: 22m
        exp_alerts:
          - exp_labels: { cluster: main, job: quorate-sql, instance: n1, severity: critical }
            exp_annotations:
              summary: "Quorate node n1 has damaged data that the cluster cannot replace"
              description: "Start all other nodes, and keep the data directory."
              runbook: docs/runbooks/sql-failures.md#data-is-damaged

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_recent_healings{job="quorate-sql", cluster="main", instance="n1"}', values: "1x19 2x20" }
    alert_rule_test:
      - { alertname: QuorateSqlDataReplaced, eval_time: 19m, exp_alerts: [] }
      - alertname: QuorateSqlDataReplaced
        eval_time: 20m
        exp_alerts:
          - exp_labels: { cluster: main, job: quorate-sql, instance: n1, severity: warning }
            exp_annotations:
              summary: "Quorate node n1 has replaced damaged data"
              description: "Check its disk."
              runbook: docs/runbooks/sql-failures.md#data-is-damaged

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_nodes_relayed{job="quorate-sql", cluster="main", instance="n1"}', values: "0x19 1x20" }
    alert_rule_test:
      - { alertname: QuorateSqlLinkBroken, eval_time: 24m, exp_alerts: [] }
      - alertname: QuorateSqlLinkBroken
        eval_time: 25m
        exp_alerts:
          - exp_labels: { cluster: main, job: quorate-sql, instance: n1, severity: warning }
            exp_annotations:
              summary: "Quorate node n1 reaches a peer only through another node"
              description: "Check the network and the certificates."
              runbook: docs/runbooks/sql-failures.md#a-link-between-two-nodes-is-broken

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_disk_free_bytes{job="quorate-sql", cluster="main", instance="n1"}', values: "41x19 39x20" }
      - { series: 'quorate_sql_disk_reserve_bytes{job="quorate-sql", cluster="main", instance="n1"}', values: "10x19 10x20" }
      - { series: 'quorate_sql_data_bytes{job="quorate-sql", cluster="main", instance="n1"}', values: "100x19 100x20" }
    alert_rule_test:
      - { alertname: QuorateSqlDiskFilling, eval_time: 29m, exp_alerts: [] }
      - alertname: QuorateSqlDiskFilling
        eval_time: 30m
        exp_alerts:
          - exp_labels: { cluster: main, job: quorate-sql, instance: n1, severity: warning }
            exp_annotations:
              summary: "The disk of Quorate node n1 is nearly full"
              description: "Enlarge the disk, or add a node."
              runbook: docs/runbooks/sql-failures.md#a-disk-is-full

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_disk_free_bytes{job="quorate-sql", cluster="main", instance="n1"}', values: "11x19 9x20" }
      - { series: 'quorate_sql_disk_reserve_bytes{job="quorate-sql", cluster="main", instance="n1"}', values: "10x19 10x20" }
    alert_rule_test:
      - { alertname: QuorateSqlDiskFull, eval_time: 20m, exp_alerts: [] }
      - alertname: QuorateSqlDiskFull
        eval_time: 21m
        exp_alerts:
          - exp_labels: { cluster: main, job: quorate-sql, instance: n1, severity: critical }
            exp_annotations:
              summary: "The disk of Quorate node n1 is full"
              description: "Ranges that need it refuse new data. Enlarge the disk, or add a node."
              runbook: docs/runbooks/sql-failures.md#a-disk-is-full

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_backup_interval_seconds{job="quorate-sql", cluster="main", instance="n1"}', values: "600x40" }
      - { series: 'quorate_sql_backup_age_seconds{job="quorate-sql", cluster="main", instance="n1"}', values: "1200x19 1201x20" }
      - { series: 'quorate_sql_backup_failing{job="quorate-sql", cluster="main", instance="n1"}', values: "0x19 1x20" }
      # This node has closed its data.
      - { series: 'quorate_sql_backup_interval_seconds{job="quorate-sql", cluster="main", instance="n2"}', values: "0x40" }
      - { series: 'quorate_sql_backup_age_seconds{job="quorate-sql", cluster="main", instance="n2"}', values: "0x40" }
    alert_rule_test:
      - { alertname: QuorateSqlBackupOverdue, eval_time: 24m, exp_alerts: [] }
      - alertname: QuorateSqlBackupOverdue
        eval_time: 25m
        exp_alerts:
          - exp_labels: { cluster: main, severity: critical }
            exp_annotations:
              summary: "The Quorate database has made no backup for two intervals"
              description: "Run `quorate sql doctor`, and look at the view quorate.backup_progress."
              runbook: docs/runbooks/sql-service.md#backups-fail
      - { alertname: QuorateSqlBackupFails, eval_time: 24m, exp_alerts: [] }
      - alertname: QuorateSqlBackupFails
        eval_time: 25m
        exp_alerts:
          - exp_labels: { cluster: main, severity: warning }
            exp_annotations:
              summary: "The scheduled backup of the Quorate database fails"
              description: "`quorate sql doctor` names the cause."
              runbook: docs/runbooks/sql-service.md#backups-fail

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_sessions{job="quorate-sql", cluster="main", instance="n1"}', values: "90x19 91x20" }
      - { series: 'quorate_sql_sessions_max{job="quorate-sql", cluster="main", instance="n1"}', values: "100x19 100x20" }
    alert_rule_test:
      - { alertname: QuorateSqlSessionsRunOut, eval_time: 24m, exp_alerts: [] }
      - alertname: QuorateSqlSessionsRunOut
        eval_time: 25m
        exp_alerts:
          - exp_labels: { cluster: main, job: quorate-sql, instance: n1, severity: warning }
            exp_annotations:
              summary: "Quorate node n1 has few sessions left"
              description: "Shrink the pools of its clients, or raise --max-connections."
              runbook: docs/runbooks/sql-service.md#sessions-run-out

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_peer_certificate_expiry_timestamp_seconds{job="quorate-sql", cluster="main", instance="n1"}', values: "0x19 0x20" }
      - { series: 'quorate_sql_certificate_expiry_timestamp_seconds{job="quorate-sql", cluster="main", instance="n1"}', values: "2700000x19 2500000x20" }
    alert_rule_test:
      - { alertname: QuorateSqlCertificateExpires, eval_time: 19m, exp_alerts: [] }
      - alertname: QuorateSqlCertificateExpires
        eval_time: 20m
        exp_alerts:
          - exp_labels: { cluster: main, job: quorate-sql, instance: n1, severity: warning }
            exp_annotations:
              summary: "A certificate of Quorate node n1 expires within 30 days"
              description: "Run `quorate cert renew`, and replace the files. A restart is not needed."
              runbook: docs/runbooks/sql-service.md#a-certificate-expires

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_slot_lag_seconds{job="quorate-sql", cluster="main", instance="n1"}', values: "25x19 26x20" }
      - { series: 'quorate_sql_slot_lag_max_seconds{job="quorate-sql", cluster="main", instance="n1"}', values: "100x40" }
    alert_rule_test:
      - { alertname: QuorateSqlSlotBehind, eval_time: 24m, exp_alerts: [] }
      - alertname: QuorateSqlSlotBehind
        eval_time: 25m
        exp_alerts:
          - exp_labels: { cluster: main, job: quorate-sql, severity: warning }
            exp_annotations:
              summary: "A replication slot of Quorate is far behind"
              description: "It keeps old versions of all tables. Find it in pg_replication_slots, and start its consumer or drop it."
              runbook: docs/runbooks/sql-service.md#a-replication-slot-is-behind-or-lost

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_slots_lost{job="quorate-sql", cluster="main", instance="n1"}', values: "0x19 1x20" }
    alert_rule_test:
      - { alertname: QuorateSqlSlotLost, eval_time: 24m, exp_alerts: [] }
      - alertname: QuorateSqlSlotLost
        eval_time: 25m
        exp_alerts:
          - exp_labels: { cluster: main, job: quorate-sql, severity: critical }
            exp_annotations:
              summary: "A replication slot of Quorate is invalid"
              description: "Drop it, and start its consumer again with a new copy of the tables."
              runbook: docs/runbooks/sql-service.md#a-replication-slot-is-behind-or-lost

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_other_clusters{job="quorate-sql", cluster="main", instance="n1"}', values: "0x19 1x15" }
      - { series: 'quorate_sql_forked_nodes{job="quorate-sql", cluster="main", instance="n1"}', values: "0x19 1x15" }
    alert_rule_test:
      - { alertname: QuorateSqlFork, eval_time: 19m, exp_alerts: [] }
      - alertname: QuorateSqlFork
        eval_time: 20m
        exp_alerts:
          - exp_labels: { cluster: main, job: quorate-sql, instance: n1, severity: critical }
            exp_annotations:
              summary: "Quorate node n1 has another history than other nodes"
              description: "A disk was rolled back or cloned. The majority serves. Run `quorate sql doctor`, and keep all data directories."
              runbook: docs/runbooks/sql-copies.md#choose-between-two-histories
      - { alertname: QuorateSqlSecondCluster, eval_time: 19m, exp_alerts: [] }
      - alertname: QuorateSqlSecondCluster
        eval_time: 20m
        exp_alerts:
          - exp_labels: { cluster: main, job: quorate-sql, instance: n1, severity: critical }
            exp_annotations:
              summary: "Quorate node n1 has met a second cluster"
              description: "Clients may have written to both. Run `quorate sql doctor`, and keep all data directories."
              runbook: docs/runbooks/sql-failures.md#two-clusters

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_clock_differs{job="quorate-sql", cluster="main", instance="n1"}', values: "0x19 1x20" }
      - { series: 'quorate_sql_clocks_disputed{job="quorate-sql", cluster="main", instance="n1"}', values: "0x40" }
    alert_rule_test:
      - { alertname: QuorateSqlClockWrong, eval_time: 24m, exp_alerts: [] }
      - alertname: QuorateSqlClockWrong
        eval_time: 25m
        exp_alerts:
          - exp_labels: { cluster: main, job: quorate-sql, instance: n1, severity: warning }
            exp_annotations:
              summary: "Quorate node n1 cannot confirm its clock"
              description: "Synchronise the clocks. `quorate sql doctor` shows how far they differ."
              runbook: docs/runbooks/sql-clocks.md#a-clock-is-wrong

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_sick{job="quorate-sql", cluster="main", instance="n1"}', values: "0x19 1x20" }
    alert_rule_test:
      - { alertname: QuorateSqlNodeSick, eval_time: 21m, exp_alerts: [] }
      - alertname: QuorateSqlNodeSick
        eval_time: 22m
        exp_alerts:
          - exp_labels: { cluster: main, job: quorate-sql, instance: n1, severity: warning }
            exp_annotations:
              summary: "The disk or the threads of Quorate node n1 stall"
              description: "Its page /readyz names the cause. Stop no other node."
              runbook: docs/runbooks/sql-failures.md#a-node-is-sick

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_commit_duration_seconds_bucket{job="quorate-sql", cluster="main", instance="n1", le="1.0"}', values: "0+60x19 1140x30" }
      - { series: 'quorate_sql_commit_duration_seconds_bucket{job="quorate-sql", cluster="main", instance="n1", le="2.5"}', values: "0+60x50" }
      - { series: 'quorate_sql_commit_duration_seconds_bucket{job="quorate-sql", cluster="main", instance="n1", le="+Inf"}', values: "0+60x50" }
    alert_rule_test:
      - { alertname: QuorateSqlCommitsSlow, eval_time: 29m, exp_alerts: [] }
      - alertname: QuorateSqlCommitsSlow
        eval_time: 30m
        exp_alerts:
          - exp_labels: { cluster: main, job: quorate-sql, instance: n1, severity: warning }
            exp_annotations:
              summary: "Commits are slow on Quorate node n1"
              description: "Compare the times of syncs on all nodes, and check the network between them."
              runbook: docs/runbooks/sql-service.md#commits-are-slow

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_sync_duration_seconds_bucket{job="quorate-sql", cluster="main", instance="n1", le="0.256"}', values: "0+60x19 1140x30" }
      - { series: 'quorate_sql_sync_duration_seconds_bucket{job="quorate-sql", cluster="main", instance="n1", le="1.024"}', values: "0+60x50" }
      - { series: 'quorate_sql_sync_duration_seconds_bucket{job="quorate-sql", cluster="main", instance="n1", le="+Inf"}', values: "0+60x50" }
    alert_rule_test:
      - { alertname: QuorateSqlSyncsSlow, eval_time: 29m, exp_alerts: [] }
      - alertname: QuorateSqlSyncsSlow
        eval_time: 30m
        exp_alerts:
          - exp_labels: { cluster: main, job: quorate-sql, instance: n1, severity: warning }
            exp_annotations:
              summary: "The disk of Quorate node n1 syncs slowly"
              description: "Check the disk, and what else uses it."
              runbook: docs/runbooks/sql-service.md#commits-are-slow

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_oldest_transaction_seconds{job="quorate-sql", cluster="main", instance="n1"}', values: "3000x19 3660+60x20" }
    alert_rule_test:
      - { alertname: QuorateSqlOldTransaction, eval_time: 24m, exp_alerts: [] }
      - alertname: QuorateSqlOldTransaction
        eval_time: 25m
        exp_alerts:
          - exp_labels: { cluster: main, job: quorate-sql, instance: n1, severity: warning }
            exp_annotations:
              summary: "A transaction on Quorate node n1 has been open for an hour"
              description: "It can hold locks and old versions. `quorate sql doctor` names its session."
              runbook: docs/runbooks/sql-service.md#a-transaction-stays-open

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_logins_failed_total{job="quorate-sql", cluster="main", instance="n1"}', values: "0x19 60+60x20" }
    alert_rule_test:
      - { alertname: QuorateSqlLoginsFail, eval_time: 29m, exp_alerts: [] }
      - alertname: QuorateSqlLoginsFail
        eval_time: 30m
        exp_alerts:
          - exp_labels: { cluster: main, job: quorate-sql, instance: n1, severity: warning }
            exp_annotations:
              summary: "Logins keep failing on Quorate node n1"
              description: "Search its log for `login failed`, which names the address and the cause."
              runbook: docs/runbooks/sql-service.md#logins-fail

  - interval: 1m
    input_series:
      - { series: 'quorate_sql_log_lines_lost_total{job="quorate-sql", cluster="main", instance="n1"}', values: "0x19 5x20" }
    alert_rule_test:
      - { alertname: QuorateSqlLogLinesLost, eval_time: 19m, exp_alerts: [] }
      - alertname: QuorateSqlLogLinesLost
        eval_time: 20m
        exp_alerts:
          - exp_labels: { cluster: main, job: quorate-sql, instance: n1, severity: warning }
            exp_annotations:
              summary: "Quorate node n1 has lost log lines"
              description: "Check the reader of its standard error, or log fewer statements."
              runbook: docs/runbooks/sql-service.md#log-lines-are-lost

  - name: a node loses its target, and another is removed in good order
    interval: 1m
    input_series:
      - { series: 'up{job="quorate-sql", cluster="main", instance="n1"}', values: "1x40" }
      - { series: 'up{job="quorate-sql", cluster="main", instance="n2"}', values: "1x40" }
      - { series: 'up{job="quorate-sql", cluster="main", instance="n3"}', values: "1x19 stale" }
      - { series: 'up{job="quorate-sql", cluster="shrunk", instance="n1"}', values: "1x40" }
      - { series: 'up{job="quorate-sql", cluster="shrunk", instance="n2"}', values: "1x19 stale" }
      - { series: 'quorate_sql_nodes{job="quorate-sql", cluster="main", instance="n1"}', values: "3x40" }
      - { series: 'quorate_sql_nodes{job="quorate-sql", cluster="shrunk", instance="n1"}', values: "2x19 1x20" }
    alert_rule_test:
      - { alertname: QuorateSqlNodesMissing, eval_time: 22m, exp_alerts: [] }
      - { alertname: QuorateSqlClusterMissing, eval_time: 35m, exp_alerts: [] }
      - alertname: QuorateSqlNodesMissing
        eval_time: 35m
        exp_alerts:
          - exp_labels: { cluster: main, severity: warning }
            exp_annotations:
              summary: "Prometheus has no target for 1 of Quorate's nodes"
              description: "Look for pods that are pending or gone, or add the nodes to the targets."
              runbook: docs/runbooks/sql-failures.md#a-node-is-down

  - name: one cluster loses all its targets, and then the other
    interval: 1m
    input_series:
      - { series: 'up{job="quorate-sql", cluster="first", instance="n1"}', values: "1x19 stale" }
      - { series: 'up{job="quorate-sql", cluster="second", instance="n1"}', values: "1x99 stale" }
    alert_rule_test:
      - { alertname: QuorateSqlClusterMissing, eval_time: 20m, exp_alerts: [] }
      - alertname: QuorateSqlClusterMissing
        eval_time: 95m
        exp_alerts:
          - exp_labels: { cluster: first, severity: critical }
            exp_annotations:
              summary: "Prometheus has no target for any of Quorate's nodes"
              description: "Look for pods that are pending or gone, and check the name of the job. If you have deleted the cluster, silence this for a day."
              runbook: docs/runbooks/sql-failures.md#a-node-is-down
      - alertname: QuorateSqlClusterMissing
        eval_time: 105m
        exp_alerts:
          - exp_labels: { cluster: first, severity: critical }
            exp_annotations:
              summary: "Prometheus has no target for any of Quorate's nodes"
              description: "Look for pods that are pending or gone, and check the name of the job. If you have deleted the cluster, silence this for a day."
              runbook: docs/runbooks/sql-failures.md#a-node-is-down
          - exp_labels: { cluster: second, severity: critical }
            exp_annotations:
              summary: "Prometheus has no target for any of Quorate's nodes"
              description: "Look for pods that are pending or gone, and check the name of the job. If you have deleted the cluster, silence this for a day."
              runbook: docs/runbooks/sql-failures.md#a-node-is-down

  - name: the job has never had a target
    interval: 1m
    input_series:
      - { series: 'up{job="other", instance="n1"}', values: "1x10" }
    alert_rule_test:
      - alertname: QuorateSqlClusterMissing
        eval_time: 5m
        exp_alerts:
          - exp_labels: { job: quorate-sql, severity: critical }
            exp_annotations:
              summary: "Prometheus has no target for any of Quorate's nodes"
              description: "Look for pods that are pending or gone, and check the name of the job. If you have deleted the cluster, silence this for a day."
              runbook: docs/runbooks/sql-failures.md#a-node-is-down
