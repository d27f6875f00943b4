# Alert rules for database nodes. They expect the job name `quorate-sql`, and a label `cluster` if there
# are several clusters (see prometheus.yaml).
# The annotation `runbook` is the path of a section of the manual.
groups:
  - name: quorate-sql
    rules:
      - alert: QuorateSqlNodeDown
        expr: up{job="quorate-sql"} == 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "Quorate node {{ $labels.instance }} is down"
          description: "The last lines of its log name the cause. If it is gone for good, decommission it."
          runbook: docs/runbooks/sql-failures.md#a-node-is-down

      # A pod without an address is no target, so it has no `up` that could be 0.
      - alert: QuorateSqlNodesMissing
        expr: max by (cluster) (quorate_sql_nodes) - count by (cluster) (up{job="quorate-sql"}) > 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "Prometheus has no target for {{ $value }} of Quorate's nodes"
          description: "Look for pods that are pending or gone, or add the nodes to the targets."
          runbook: docs/runbooks/sql-failures.md#a-node-is-down

      # After a day, it continues only if no other cluster has targets.
      - alert: QuorateSqlClusterMissing
        expr: |
          (group by (cluster) (last_over_time(up{job="quorate-sql"}[1d])) unless group by (cluster) (up{job="quorate-sql"}))
            or on () absent(up{job="quorate-sql"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus has no target for any of Quorate's nodes"
          description: "Look for pods that are pending or gone, and check the name of the job. If you have deleted the cluster, silence this for a day."
          runbook: docs/runbooks/sql-failures.md#a-node-is-down

      - alert: QuorateSqlNodeNotReady
        expr: quorate_sql_ready == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Quorate node {{ $labels.instance }} is not ready"
          description: "Its page /readyz has the reasons."
          runbook: docs/runbooks/sql-failures.md#a-node-is-not-ready

      - alert: QuorateSqlNodeSick
        expr: quorate_sql_sick == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The disk or the threads of Quorate node {{ $labels.instance }} stall"
          description: "Its page /readyz names the cause. Stop no other node."
          runbook: docs/runbooks/sql-failures.md#a-node-is-sick

      - alert: QuorateSqlQuorumLost
        expr: max by (cluster) (quorate_sql_ranges_without_quorum) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Quorate has ranges without a quorum"
          description: "Start the missing nodes. If their disks are lost, see docs/runbooks/sql-recovery.md."
          runbook: docs/runbooks/sql-failures.md#a-range-has-no-quorum

      - alert: QuorateSqlRangesUnavailable
        expr: max by (cluster) (quorate_sql_cluster_ranges_unavailable) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Quorate has ranges that do not serve"
          description: "Run `quorate sql doctor`, which names their tables."
          runbook: docs/runbooks/sql-failures.md#a-range-has-no-quorum

      - alert: QuorateSqlNoPlanner
        expr: max by (cluster) (quorate_sql_planner) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "No Quorate node reports on the whole cluster"
          description: "The system range has no leader, or Prometheus does not scrape that node."
          runbook: docs/runbooks/sql-failures.md#a-range-has-no-quorum

      - alert: QuorateSqlRangesUnderreplicated
        expr: max by (cluster) (quorate_sql_cluster_ranges_underreplicated) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Quorate has ranges with too few copies"
          description: "Start the missing nodes, or add a node."
          runbook: docs/runbooks/sql-failures.md#ranges-lack-copies

      - alert: QuorateSqlRangesBlocked
        expr: max by (cluster) (quorate_sql_cluster_ranges_blocked) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Quorate cannot place some replicas"
          description: "Run `quorate sql doctor`, which names the cause."
          runbook: docs/runbooks/sql-failures.md#ranges-lack-copies

      - alert: QuorateSqlReplicasDiffer
        expr: max by (cluster) (quorate_sql_cluster_ranges_divergent) > 0
        labels: { severity: critical }
        annotations:
          summary: "Quorate has replicas that differ"
          description: "No majority agrees. Keep all data directories, and see docs/runbooks/sql-failures.md."
          runbook: docs/runbooks/sql-failures.md#replicas-differ

      - alert: QuorateSqlReplicaMismatch
        expr: increase(quorate_sql_replica_mismatches_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Quorate node {{ $labels.instance }} has found a replica that differs"
          description: "Its log names the range. Check the disks and the memory of its nodes."
          runbook: docs/runbooks/sql-failures.md#replicas-differ

      - alert: QuorateSqlSecondCluster
        expr: quorate_sql_other_clusters > 0
        labels: { severity: critical }
        annotations:
          summary: "Quorate node {{ $labels.instance }} has met a second cluster"
          description: "Clients may have written to both. Run `quorate sql doctor`, and keep all data directories."
          runbook: docs/runbooks/sql-failures.md#two-clusters

      - alert: QuorateSqlFork
        expr: quorate_sql_forked_nodes > 0
        labels: { severity: critical }
        annotations:
          summary: "Quorate node {{ $labels.instance }} has another history than other nodes"
          description: "A disk was rolled back or cloned. The majority serves. Run `quorate sql doctor`, and keep all data directories."
          runbook: docs/runbooks/sql-copies.md#choose-between-two-histories

      - alert: QuorateSqlDataDamaged
        expr: quorate_sql_damaged == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Quorate node {{ $labels.instance }} has damaged data that the cluster cannot replace"
          description: "Start all other nodes, and keep the data directory."
          runbook: docs/runbooks/sql-failures.md#data-is-damaged

      - alert: QuorateSqlDataReplaced
        expr: delta(quorate_sql_recent_healings[1h]) > 0 or delta(quorate_sql_recent_salvages[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Quorate node {{ $labels.instance }} has replaced damaged data"
          description: "Check its disk."
          runbook: docs/runbooks/sql-failures.md#data-is-damaged

      - alert: QuorateSqlLinkBroken
        expr: quorate_sql_nodes_relayed > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Quorate node {{ $labels.instance }} reaches a peer only through another node"
          description: "Check the network and the certificates."
          runbook: docs/runbooks/sql-failures.md#a-link-between-two-nodes-is-broken

      - alert: QuorateSqlClockWrong
        expr: quorate_sql_clock_differs + quorate_sql_clocks_disputed > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Quorate node {{ $labels.instance }} cannot confirm its clock"
          description: "Synchronise the clocks. `quorate sql doctor` shows how far they differ."
          runbook: docs/runbooks/sql-clocks.md#a-clock-is-wrong

      - alert: QuorateSqlDiskFilling
        expr: quorate_sql_disk_free_bytes < 2 * quorate_sql_disk_reserve_bytes + quorate_sql_data_bytes / 5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The disk of Quorate node {{ $labels.instance }} is nearly full"
          description: "Enlarge the disk, or add a node."
          runbook: docs/runbooks/sql-failures.md#a-disk-is-full

      - alert: QuorateSqlDiskFull
        expr: quorate_sql_disk_free_bytes < quorate_sql_disk_reserve_bytes
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The disk of Quorate node {{ $labels.instance }} is full"
          description: "Ranges that need it refuse new data. Enlarge the disk, or add a node."
          runbook: docs/runbooks/sql-failures.md#a-disk-is-full

      - alert: QuorateSqlSlotBehind
        expr: max by (job, cluster) (quorate_sql_slot_lag_seconds > quorate_sql_slot_lag_max_seconds / 4)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A replication slot of Quorate is far behind"
          description: "It keeps old versions of all tables. Find it in pg_replication_slots, and start its consumer or drop it."
          runbook: docs/runbooks/sql-service.md#a-replication-slot-is-behind-or-lost

      - alert: QuorateSqlSlotLost
        expr: max by (job, cluster) (quorate_sql_slots_lost > 0)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "A replication slot of Quorate is invalid"
          description: "Drop it, and start its consumer again with a new copy of the tables."
          runbook: docs/runbooks/sql-service.md#a-replication-slot-is-behind-or-lost

      - alert: QuorateSqlBackupOverdue
        expr: min by (cluster) (quorate_sql_backup_age_seconds and quorate_sql_backup_interval_seconds > 0) > 2 * max by (cluster) (quorate_sql_backup_interval_seconds)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The Quorate database has made no backup for two intervals"
          description: "Run `quorate sql doctor`, and look at the view quorate.backup_progress."
          runbook: docs/runbooks/sql-service.md#backups-fail

      - alert: QuorateSqlBackupFails
        expr: max by (cluster) (quorate_sql_backup_failing) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The scheduled backup of the Quorate database fails"
          description: "`quorate sql doctor` names the cause."
          runbook: docs/runbooks/sql-service.md#backups-fail

      - alert: QuorateSqlCommitsSlow
        expr: histogram_quantile(0.99, rate(quorate_sql_commit_duration_seconds_bucket[5m])) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Commits are slow on Quorate node {{ $labels.instance }}"
          description: "Compare the times of syncs on all nodes, and check the network between them."
          runbook: docs/runbooks/sql-service.md#commits-are-slow

      - alert: QuorateSqlSyncsSlow
        expr: histogram_quantile(0.99, rate(quorate_sql_sync_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The disk of Quorate node {{ $labels.instance }} syncs slowly"
          description: "Check the disk, and what else uses it."
          runbook: docs/runbooks/sql-service.md#commits-are-slow

      - alert: QuorateSqlOldTransaction
        expr: quorate_sql_oldest_transaction_seconds > 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A transaction on Quorate node {{ $labels.instance }} has been open for an hour"
          description: "It can hold locks and old versions. `quorate sql doctor` names its session."
          runbook: docs/runbooks/sql-service.md#a-transaction-stays-open

      - alert: QuorateSqlLoginsFail
        expr: rate(quorate_sql_logins_failed_total[5m]) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Logins keep failing on Quorate node {{ $labels.instance }}"
          description: "Search its log for `login failed`, which names the address and the cause."
          runbook: docs/runbooks/sql-service.md#logins-fail

      - alert: QuorateSqlLogLinesLost
        expr: increase(quorate_sql_log_lines_lost_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Quorate node {{ $labels.instance }} has lost log lines"
          description: "Check the reader of its standard error, or log fewer statements."
          runbook: docs/runbooks/sql-service.md#log-lines-are-lost

      - alert: QuorateSqlSessionsRunOut
        expr: quorate_sql_sessions > 0.9 * quorate_sql_sessions_max
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Quorate node {{ $labels.instance }} has few sessions left"
          description: "Shrink the pools of its clients, or raise --max-connections."
          runbook: docs/runbooks/sql-service.md#sessions-run-out

      - alert: QuorateSqlCertificateExpires
        expr: (quorate_sql_peer_certificate_expiry_timestamp_seconds > 0) - time() < 30 * 86400 or (quorate_sql_certificate_expiry_timestamp_seconds > 0) - time() < 30 * 86400
        labels: { severity: warning }
        annotations:
          summary: "A certificate of Quorate node {{ $labels.instance }} expires within 30 days"
          description: "Run `quorate cert renew`, and replace the files. A restart is not needed."
          runbook: docs/runbooks/sql-service.md#a-certificate-expires
