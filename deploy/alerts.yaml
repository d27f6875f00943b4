# Alert rules for Prometheus. They expect the job name `quorate`, and a label `cluster` if there are
# several clusters (see prometheus.yaml).
# They also serve Consul's servers.
# The annotation `runbook` is the path of a section of the manual.
groups:
  - name: quorate
    rules:
      - alert: QuorateQuorumLost
        expr: sum by (cluster) (up{job="quorate"}) < floor(count by (cluster) (up{job="quorate"}) / 2) + 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Quorate has no quorum (members up: {{ $value }})"
          description: "Writes and linearizable reads fail. Start the missing members. If their disks are lost, see docs/runbooks/store-recovery.md."
          runbook: docs/runbooks/store-recovery.md#quorum-loss-or-no-leader

      - alert: QuorateSecondCluster
        expr: quorate_second_cluster_peers{job="quorate"} > 0 or increase(quorate_second_cluster_meetings_total{job="quorate"}[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "Quorate member {{ $labels.instance }} has met a second cluster"
          description: "The two have different data. Keep all data directories, and see docs/runbooks/two-clusters.md."
          runbook: docs/runbooks/two-clusters.md#resolve-a-split-brain

      - alert: QuorateMemberDown
        expr: up{job="quorate"} == 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "Quorate member {{ $labels.instance }} is down"
          description: "The cluster tolerates fewer further failures. The last lines of the member's log name the cause."
          runbook: docs/runbooks/store-failures.md#a-member-is-down-or-unreachable

      # A pod without an address is no target, so it has no `up` that could be 0.
      - alert: QuorateMembersMissing
        expr: max by (cluster) (count by (cluster, instance) (etcd_network_known_peers{job="quorate"})) + 1 - count by (cluster) (up{job="quorate"}) > 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "Prometheus has no target for {{ $value }} of Quorate's members"
          description: "Look for pods that are pending or gone, or add the members to the targets."
          runbook: docs/runbooks/store-failures.md#a-member-is-down-or-unreachable

      # After a day, it continues only if no other cluster has targets.
      - alert: QuorateClusterMissing
        expr: |
          (group by (cluster) (last_over_time(up{job="quorate"}[1d])) unless group by (cluster) (up{job="quorate"}))
            or on () absent(up{job="quorate"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus has no target for any of Quorate's members"
          description: "Look for pods that are pending or gone, and check the name of the job. If you have deleted the cluster, silence this for a day."
          runbook: docs/runbooks/store-recovery.md#quorum-loss-or-no-leader

      - alert: QuorateNoLeader
        expr: etcd_server_has_leader{job="quorate"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Quorate member {{ $labels.instance }} has no leader"
          description: "Its clients cannot write. Check its connections to the other members on the peer port."
          runbook: docs/runbooks/store-recovery.md#quorum-loss-or-no-leader

      - alert: QuoratePeerUnreachable
        expr: etcd_network_active_peers{job="quorate"} == 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "Quorate member {{ $labels.instance }} cannot reach peer {{ $labels.Remote }}"
          description: "The peer is down, or the network or TLS between both members fails. The member's log names the cause."
          runbook: docs/runbooks/store-failures.md#a-member-is-down-or-unreachable

      - alert: QuorateLeaderChanges
        expr: increase(etcd_server_leader_changes_seen_total{job="quorate"}[15m]) > 3
        labels: { severity: warning }
        annotations:
          summary: 'Quorate member {{ $labels.instance }} has seen {{ printf "%.0f" $value }} leader changes in 15 minutes'
          description: "Each change interrupts writes briefly. Usual causes are a slow disk, too little processor time, or a slow network."
          runbook: docs/runbooks/store-failures.md#a-slow-disk-or-network

      - alert: QuorateMemberLags
        expr: |
          max by (cluster) (etcd_server_proposals_applied_total{job="quorate"})
            - on (cluster) group_right () etcd_server_proposals_applied_total{job="quorate"} > 10000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Quorate member {{ $labels.instance }} is {{ $value | humanize }} entries behind"
          description: "It does not catch up. Check its disk and its network."
          runbook: docs/runbooks/store-failures.md#a-slow-disk-or-network

      - alert: QuorateDiskSlow
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="quorate"}[5m])) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Quorate member {{ $labels.instance }}: 1 % of log writes take longer than {{ $value | humanizeDuration }}"
          description: "Every write waits for the log. Another program may use the disk, or the disk is failing."
          runbook: docs/runbooks/store-failures.md#a-slow-disk-or-network

      - alert: QuorateWritesFail
        expr: increase(etcd_server_proposals_failed_total{job="quorate"}[15m]) > 5
        labels: { severity: warning }
        annotations:
          summary: 'Quorate member {{ $labels.instance }}: {{ printf "%.0f" $value }} writes failed in 15 minutes'
          description: "Clients received an error or a timeout. Check for leader changes and slow disks."
          runbook: docs/runbooks/store-failures.md#a-slow-disk-or-network

      - alert: QuorateFileLimitNear
        expr: process_open_fds{job="quorate"} / process_max_fds{job="quorate"} > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Quorate member {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"
          description: "At the limit, it refuses connections. Raise LimitNOFILE, or find the clients that open so many."
          runbook: docs/runbooks/store-failures.md#too-many-open-files

      - alert: QuorateDiskNearlyFull
        expr: quorate_disk_free_bytes{job="quorate"} < quorate_disk_total_bytes{job="quorate"} / 10 < 16 * 1024 ^ 3
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Quorate member {{ $labels.instance }} has {{ $value | humanize }}B left on its {{ $labels.directory }} disk"
          description: "Below 64 MiB, the cluster refuses puts. With a full disk, the member stops serving until there is room, and exits after an hour. Free space, or move the directory to a larger disk."
          runbook: docs/runbooks/store-recovery.md#a-full-disk

      - alert: QuorateQuotaNearlyFull
        expr: quorate_quota_nearly_full{job="quorate"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Quorate member {{ $labels.instance }} uses at least 80 % of its quota"
          description: "At 100 %, the cluster refuses puts. Delete keys and compact, or raise --quota-backend-bytes."
          runbook: docs/runbooks/store-recovery.md#a-full-disk

      - alert: QuorateNoSpace
        expr: max by (cluster) (quorate_alarm_nospace{job="quorate"}) == 1
        labels: { severity: critical }
        annotations:
          summary: "Quorate has the alarm NOSPACE"
          description: "Puts and new leases are refused. Delete keys and compact, or raise --quota-backend-bytes."
          runbook: docs/runbooks/store-recovery.md#a-full-disk

      - alert: QuorateDamaged
        expr: quorate_damaged{job="quorate"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Quorate member {{ $labels.instance }} has not finished a repair"
          description: "Run quorate doctor. Start the members that are down, and keep all data directories."
          runbook: docs/runbooks/store-repair.md#a-repair-does-not-finish

      - alert: QuorateCorrupt
        expr: max by (cluster) (quorate_alarm_corrupt{job="quorate"}) == 1
        labels: { severity: critical }
        annotations:
          summary: "Quorate has the alarm CORRUPT"
          description: "A member differs from the others. Run quorate doctor."
          runbook: docs/runbooks/store-recovery.md#the-alarm-corrupt

      - alert: QuorateLostWrites
        expr: quorate_lost_writes{job="quorate"} == 1
        labels: { severity: critical }
        annotations:
          summary: "Quorate member {{ $labels.instance }} keeps writes that the cluster has lost"
          description: "Disks were rolled back. The cluster serves without those writes. Keep this member's data directory, and run quorate doctor."
          runbook: docs/runbooks/store-recovery.md#writes-that-the-cluster-has-lost

      - alert: QuorateBackupOverdue
        expr: min by (cluster) (quorate_backup_age_seconds{job="quorate"} and quorate_backup_interval_seconds{job="quorate"} > 0) > 2 * max by (cluster) (quorate_backup_interval_seconds{job="quorate"})
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Quorate has made no backup for {{ $value | humanizeDuration }}"
          description: "Run quorate doctor, and look for `the scheduled backup failed` in the log of the leader."
          runbook: docs/runbooks/store-failures.md#backups-fail

      - alert: QuorateBackupFails
        expr: quorate_backup_failing{job="quorate"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Quorate member {{ $labels.instance }} cannot use the target of its backups"
          description: "The target is full or unreachable, or refuses the credentials. The member's log has the cause."
          runbook: docs/runbooks/store-failures.md#backups-fail
