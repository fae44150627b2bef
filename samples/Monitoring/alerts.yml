# Prometheus alert rules for a ShardForge cluster. Adjust the thresholds to your disks and your backup schedule.
groups:
  - name: shardforge
    rules:
      - alert: ShardForgeShardWithoutLeader
        expr: shardforge_shards_leaderless > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Node {{ $labels.shardforge_node }} knows no leader for {{ $value }} shards."
          description: "Their reads and writes fail. Start the nodes that are down, and see `shardforge shards --problems`."
      - alert: ShardForgeReplicaStopped
        expr: shardforge_replicas_faulted > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "An error has stopped a replica on node {{ $labels.shardforge_node }}."
          description: "`shardforge status` names the error and its remedy."
      - alert: ShardForgeHasProblems
        expr: max by (job) (shardforge_health_problems) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The cluster {{ $labels.job }} has {{ $value }} health problems."
          description: "`shardforge status` names each problem and its remedy."
      - alert: ShardForgeNodeDisconnected
        expr: shardforge_nodes_disconnected > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.shardforge_node }} cannot reach {{ $value }} other nodes."
          description: "`shardforge nodes` shows which. Restart them, or remove them so that their replicas are rebuilt."
      - alert: ShardForgeReplicasMissing
        expr: shardforge_replicas_missing > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Shards that node {{ $labels.shardforge_node }} leads have too few replicas."
          description: "Another failure may stop them. Bring the missing node back, or add one."
      - alert: ShardForgeReplicaLags
        expr: shardforge_replicas_lag > 10000
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A replica on node {{ $labels.shardforge_node }} is {{ $value }} log entries behind."
          description: "Check the node's disk and CPU."
      - alert: ShardForgeLeadersFlap
        expr: increase(shardforge_leader_changes_total[15m]) > 3 * (shardforge_shards_led + 1)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.shardforge_node }} keeps winning and losing elections."
          description: "Look for pauses of the process, a slow disk, or packet loss between the nodes."
      - alert: ShardForgeDiskAlmostFull
        expr: shardforge_disk_free_bytes < 1024 * 1024 * 1024
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Node {{ $labels.shardforge_node }} has less than 1 GiB of disk space left."
          description: "Enlarge the volume. `shardforge tables` shows the largest tables."
      - alert: ShardForgeDiskFillsUp
        expr: predict_linear(shardforge_disk_free_bytes[6h], 24 * 3600) < 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "At the current rate, the disk of node {{ $labels.shardforge_node }} is full within a day."
          description: "Enlarge the volume, or add a node."
      - alert: ShardForgeWritesStall
        expr: rate(shardforge_stall_duration_seconds_sum[5m]) > 0.1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Writes on node {{ $labels.shardforge_node }} wait for compaction."
          description: "The node takes more writes than its disk and CPUs can compact."
      - alert: ShardForgeFsyncIsSlow
        expr: histogram_quantile(0.99, rate(shardforge_log_flush_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "One in a hundred fsyncs on node {{ $labels.shardforge_node }} takes more than half a second."
          description: "Every commit waits for an fsync. Check the disk."
      - alert: ShardForgeHistoryHeld
        expr: shardforge_history_hold_age_seconds > 6 * 3600
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Old versions have been kept for more than six hours."
          description: "They use disk space. See `shardforge holds list` and `shardforge transactions`."
      - alert: ShardForgeBackupOverdue
        expr: min by (job) (shardforge_backup_age_seconds) > 26 * 3600
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The newest backup is more than 26 hours old."
          description: "`shardforge events` shows the last backup. Check the store and its credentials."
      - alert: ShardForgeCertificateExpires
        expr: shardforge_certificate_expires_in_seconds < 14 * 24 * 3600
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The peer certificate of node {{ $labels.shardforge_node }} expires within two weeks."
          description: "Renew it, or the other nodes will refuse this one."
      - alert: ShardForgeSqlFails
        expr: |-
          sum by (job, shardforge_node, db_response_status_code) (
            rate(shardforge_sql_errors_total{db_response_status_code=~"(53|58|XX).*|57P03|40003"}[5m])
          ) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "SQL clients of node {{ $labels.shardforge_node }} keep getting SQLSTATE {{ $labels.db_response_status_code }}."
          description: "This error is caused by the cluster, not by the statement. See `shardforge status`."
