# Tests of alerts.yaml. Run them with `promtool test rules deploy/alerts-test.yaml`.
rule_files:
  - alerts.yaml

evaluation_interval: 1m

tests:
  - name: a second cluster is met between two scrapes
    interval: 1m
    input_series:
      - series: 'quorate_second_cluster_meetings_total{job="quorate", instance="m1"}'
        values: "0x4 3x20"
    alert_rule_test:
      - alertname: QuorateSecondCluster
        eval_time: 6m
        exp_alerts:
          - exp_labels: { instance: m1, job: quorate, severity: critical }
            exp_annotations:
              summary: "Quorate member m1 has met a second cluster"
              description: "The two have different data. Keep all data directories, and see docs/runbooks/two-clusters.md."
              runbook: docs/runbooks/two-clusters.md#resolve-a-split-brain
      - alertname: QuorateSecondCluster
        eval_time: 20m
        exp_alerts: []

  - name: two of three members are down
    interval: 1m
    input_series:
      - series: 'up{job="quorate", cluster="main", instance="m1"}'
        values: "1x20"
      - series: 'up{job="quorate", cluster="main", instance="m2"}'
        values: "1x9 0x10"
      - series: 'up{job="quorate", cluster="main", instance="m3"}'
        values: "1x4 0x15"
    alert_rule_test:
      - alertname: QuorateQuorumLost
        eval_time: 9m
        exp_alerts: []
      - alertname: QuorateQuorumLost
        eval_time: 12m
        exp_alerts:
          - exp_labels: { cluster: main, severity: critical }
            exp_annotations:
              summary: "Quorate has no quorum (members up: 1)"
              description: "Writes and linearizable reads fail. Start the missing members. If their disks are lost, see docs/runbooks/store-recovery.md."
              runbook: docs/runbooks/store-recovery.md#quorum-loss-or-no-leader
      - alertname: QuorateMemberDown
        eval_time: 9m
        exp_alerts:
          - exp_labels: { cluster: main, instance: m3, job: quorate, severity: warning }
            exp_annotations:
              summary: "Quorate member m3 is down"
              description: "The cluster tolerates fewer further failures. The last lines of the member's log name the cause."
              runbook: docs/runbooks/store-failures.md#a-member-is-down-or-unreachable

  - name: all members are down
    interval: 1m
    input_series:
      - series: 'up{job="quorate", instance="m1"}'
        values: "0x10"
    alert_rule_test:
      - alertname: QuorateQuorumLost
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "Quorate has no quorum (members up: 0)"
              description: "Writes and linearizable reads fail. Start the missing members. If their disks are lost, see docs/runbooks/store-recovery.md."
              runbook: docs/runbooks/store-recovery.md#quorum-loss-or-no-leader

  - name: one member does not catch up
    interval: 1m
    input_series:
      - series: 'etcd_server_proposals_applied_total{job="quorate", cluster="main", instance="m1"}'
        values: "50000+100x30"
      - series: 'etcd_server_proposals_applied_total{job="quorate", cluster="main", instance="m2"}'
        values: "49990+100x30"
      - series: 'etcd_server_proposals_applied_total{job="quorate", cluster="main", instance="m3"}'
        values: "30000+100x30"
    alert_rule_test:
      - alertname: QuorateMemberLags
        eval_time: 15m
        exp_alerts:
          - exp_labels: { cluster: main, instance: m3, job: quorate, severity: warning }
            exp_annotations:
              summary: "Quorate member m3 is 20k entries behind"
              description: "It does not catch up. Check its disk and its network."
              runbook: docs/runbooks/store-failures.md#a-slow-disk-or-network

  - name: leader changes and slow log writes
    interval: 1m
    input_series:
      - series: 'etcd_server_leader_changes_seen_total{job="quorate", instance="m1"}'
        values: "1x5 2 3 4 5 6 6x10"
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="quorate", instance="m1", le="0.512"}'
        values: "0+10x30"
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="quorate", instance="m1", le="1.024"}'
        values: "0+20x30"
      - series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="quorate", instance="m1", le="+Inf"}'
        values: "0+20x30"
    alert_rule_test:
      - alertname: QuorateLeaderChanges
        eval_time: 12m
        exp_alerts:
          - exp_labels: { instance: m1, severity: warning, job: quorate }
            exp_annotations:
              summary: "Quorate member m1 has seen 5 leader changes in 15 minutes"
              description: "Each change interrupts writes briefly. Usual causes are a slow disk, too little processor time, or a slow network."
              runbook: docs/runbooks/store-failures.md#a-slow-disk-or-network
      - alertname: QuorateDiskSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: { instance: m1, severity: warning, job: quorate }
            exp_annotations:
              summary: "Quorate member m1: 1 % of log writes take longer than 1.014s"
              description: "Every write waits for the log. Another program may use the disk, or the disk is failing."
              runbook: docs/runbooks/store-failures.md#a-slow-disk-or-network

  - name: disks, quota and alarms
    interval: 1m
    input_series:
      - series: 'quorate_disk_free_bytes{job="quorate", instance="m1", directory="log"}'
        values: "1e9x10"
      - series: 'quorate_disk_total_bytes{job="quorate", instance="m1", directory="log"}'
        values: "20e9x10"
      - series: 'quorate_disk_free_bytes{job="quorate", instance="m2", directory="log"}'
        values: "50e9x10"
      - series: 'quorate_disk_total_bytes{job="quorate", instance="m2", directory="log"}'
        values: "4000e9x10"
      - series: 'quorate_quota_nearly_full{job="quorate", instance="m1"}'
        values: "1x10"
      - series: 'quorate_quota_nearly_full{job="quorate", instance="m2"}'
        values: "0x10"
      - series: 'quorate_alarm_nospace{job="quorate", instance="m1"}'
        values: "1x10"
      - series: 'quorate_damaged{job="quorate", instance="m1"}'
        values: "1x10"
      - series: 'quorate_lost_writes{job="quorate", instance="m1"}'
        values: "1x10"
      - series: 'quorate_alarm_corrupt{job="quorate", instance="m1"}'
        values: "1x10"
    alert_rule_test:
      - alertname: QuorateDiskNearlyFull
        eval_time: 6m
        exp_alerts:
          - exp_labels: { directory: log, instance: m1, job: quorate, severity: warning }
            exp_annotations:
              summary: "Quorate member m1 has 1GB left on its log disk"
              description: "Below 64 MiB, the cluster refuses puts. With a full disk, the member stops serving until there is room, and exits after an hour. Free space, or move the directory to a larger disk."
              runbook: docs/runbooks/store-recovery.md#a-full-disk
      - alertname: QuorateQuotaNearlyFull
        eval_time: 6m
        exp_alerts:
          - exp_labels: { instance: m1, job: quorate, severity: warning }
            exp_annotations:
              summary: "Quorate member m1 uses at least 80 % of its quota"
              description: "At 100 %, the cluster refuses puts. Delete keys and compact, or raise --quota-backend-bytes."
              runbook: docs/runbooks/store-recovery.md#a-full-disk
      - alertname: QuorateNoSpace
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "Quorate has the alarm NOSPACE"
              description: "Puts and new leases are refused. Delete keys and compact, or raise --quota-backend-bytes."
              runbook: docs/runbooks/store-recovery.md#a-full-disk
      - alertname: QuorateDamaged
        eval_time: 6m
        exp_alerts:
          - exp_labels: { instance: m1, job: quorate, severity: warning }
            exp_annotations:
              summary: "Quorate member m1 has not finished a repair"
              description: "Run quorate doctor. Start the members that are down, and keep all data directories."
              runbook: docs/runbooks/store-repair.md#a-repair-does-not-finish
      - alertname: QuorateCorrupt
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "Quorate has the alarm CORRUPT"
              description: "A member differs from the others. Run quorate doctor."
              runbook: docs/runbooks/store-recovery.md#the-alarm-corrupt
      - alertname: QuorateLostWrites
        eval_time: 1m
        exp_alerts:
          - exp_labels: { instance: m1, job: quorate, severity: critical }
            exp_annotations:
              summary: "Quorate member m1 keeps writes that the cluster has lost"
              description: "Disks were rolled back. The cluster serves without those writes. Keep this member's data directory, and run quorate doctor."
              runbook: docs/runbooks/store-recovery.md#writes-that-the-cluster-has-lost

  - name: the target of backups fills up after half an hour
    interval: 1m
    input_series:
      - series: 'quorate_backup_interval_seconds{job="quorate", cluster="main", instance="m1"}'
        values: "600x60"
      - series: 'quorate_backup_age_seconds{job="quorate", cluster="main", instance="m1"}'
        values: "0x29 0+60x30"
      - series: 'quorate_backup_failing{job="quorate", cluster="main", instance="m1"}'
        values: "0x39 1x20"
      # A member with a directory of its own sees only old backups, and one without a schedule none.
      - series: 'quorate_backup_interval_seconds{job="quorate", cluster="main", instance="m2"}'
        values: "600x60"
      - series: 'quorate_backup_age_seconds{job="quorate", cluster="main", instance="m2"}'
        values: "9000+60x60"
      - series: 'quorate_backup_interval_seconds{job="quorate", cluster="main", instance="m3"}'
        values: "0x60"
      - series: 'quorate_backup_age_seconds{job="quorate", cluster="main", instance="m3"}'
        values: "0x60"
    alert_rule_test:
      - alertname: QuorateBackupOverdue
        eval_time: 45m
        exp_alerts: []
      - alertname: QuorateBackupFails
        eval_time: 46m
        exp_alerts:
          - exp_labels: { cluster: main, instance: m1, job: quorate, severity: warning }
            exp_annotations:
              summary: "Quorate member m1 cannot use the target of its backups"
              description: "The target is full or unreachable, or refuses the credentials. The member's log has the cause."
              runbook: docs/runbooks/store-failures.md#backups-fail
      - alertname: QuorateBackupOverdue
        eval_time: 60m
        exp_alerts:
          - exp_labels: { cluster: main, severity: critical }
            exp_annotations:
              summary: "Quorate has made no backup for 30m 0s"
              description: "Run quorate doctor, and look for `the scheduled backup failed` in the log of the leader."
              runbook: docs/runbooks/store-failures.md#backups-fail

  - name: a member loses its target, and another is removed in good order
    interval: 1m
    input_series:
      - { series: 'up{job="quorate", cluster="main", instance="m1"}', values: "1x40" }
      - { series: 'up{job="quorate", cluster="main", instance="m2"}', values: "1x40" }
      - { series: 'up{job="quorate", cluster="main", instance="m3"}', values: "1x19 stale" }
      - { series: 'up{job="quorate", cluster="shrunk", instance="m1"}', values: "1x40" }
      - { series: 'up{job="quorate", cluster="shrunk", instance="m2"}', values: "1x19 stale" }
      - { series: 'etcd_network_known_peers{job="quorate", cluster="main", instance="m1", Remote="2"}', values: "1x40" }
      - { series: 'etcd_network_known_peers{job="quorate", cluster="main", instance="m1", Remote="3"}', values: "1x40" }
      - { series: 'etcd_network_known_peers{job="quorate", cluster="main", instance="m2", Remote="1"}', values: "1x40" }
      - { series: 'etcd_network_known_peers{job="quorate", cluster="main", instance="m2", Remote="3"}', values: "1x40" }
      - { series: 'etcd_network_known_peers{job="quorate", cluster="shrunk", instance="m1", Remote="2"}', values: "1x19 stale" }
    alert_rule_test:
      - { alertname: QuorateMembersMissing, eval_time: 22m, exp_alerts: [] }
      - { alertname: QuorateClusterMissing, eval_time: 35m, exp_alerts: [] }
      - alertname: QuorateMembersMissing
        eval_time: 35m
        exp_alerts:
          - exp_labels: { cluster: main, severity: warning }
            exp_annotations:
              summary: "Prometheus has no target for 1 of Quorate's members"
              description: "Look for pods that are pending or gone, or add the members to the targets."
              runbook: docs/runbooks/store-failures.md#a-member-is-down-or-unreachable

  - name: one cluster loses all its targets, and then the other
    interval: 1m
    input_series:
      - { series: 'up{job="quorate", cluster="first", instance="m1"}', values: "1x19 stale" }
      - { series: 'up{job="quorate", cluster="second", instance="m1"}', values: "1x99 stale" }
    alert_rule_test:
      - { alertname: QuorateClusterMissing, eval_time: 20m, exp_alerts: [] }
      - alertname: QuorateClusterMissing
        eval_time: 95m
        exp_alerts:
          - exp_labels: { cluster: first, severity: critical }
            exp_annotations:
              summary: "Prometheus has no target for any of Quorate's members"
              description: "Look for pods that are pending or gone, and check the name of the job. If you have deleted the cluster, silence this for a day."
              runbook: docs/runbooks/store-recovery.md#quorum-loss-or-no-leader
      - alertname: QuorateClusterMissing
        eval_time: 105m
        exp_alerts:
          - exp_labels: { cluster: first, severity: critical }
            exp_annotations:
              summary: "Prometheus has no target for any of Quorate's members"
              description: "Look for pods that are pending or gone, and check the name of the job. If you have deleted the cluster, silence this for a day."
              runbook: docs/runbooks/store-recovery.md#quorum-loss-or-no-leader
          - exp_labels: { cluster: second, severity: critical }
            exp_annotations:
              summary: "Prometheus has no target for any of Quorate's members"
              description: "Look for pods that are pending or gone, and check the name of the job. If you have deleted the cluster, silence this for a day."
              runbook: docs/runbooks/store-recovery.md#quorum-loss-or-no-leader

  - name: the job has never had a target
    interval: 1m
    input_series:
      - { series: 'up{job="other", instance="m1"}', values: "1x10" }
    alert_rule_test:
      - alertname: QuorateClusterMissing
        eval_time: 5m
        exp_alerts:
          - exp_labels: { job: quorate, severity: critical }
            exp_annotations:
              summary: "Prometheus has no target for any of Quorate's members"
              description: "Look for pods that are pending or gone, and check the name of the job. If you have deleted the cluster, silence this for a day."
              runbook: docs/runbooks/store-recovery.md#quorum-loss-or-no-leader
