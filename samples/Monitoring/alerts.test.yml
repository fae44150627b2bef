# Run with: promtool test rules alerts.test.yml
rule_files:
  - alerts.yml
tests:
  - name: An election is no alert, but a shard that stays without a leader is.
    interval: 1m
    input_series:
      - series: shardforge_shards_leaderless{shardforge_node="n1"}
        values: 0 1 0 0 2 2 2
    alert_rule_test:
      - eval_time: 2m
        alertname: ShardForgeShardWithoutLeader
      - eval_time: 6m
        alertname: ShardForgeShardWithoutLeader
        exp_alerts:
          - exp_labels: { severity: critical, shardforge_node: n1 }
            exp_annotations:
              summary: "Node n1 knows no leader for 2 shards."
              description: "Their reads and writes fail. Start the nodes that are down, and see `shardforge shards --problems`."
  - name: A full disk is an alert, but a duplicate key is not.
    interval: 1m
    input_series:
      - series: shardforge_sql_errors_total{job="orders", shardforge_node="n1", db_response_status_code="23505"}
        values: 0+10x20
      - series: shardforge_sql_errors_total{job="orders", shardforge_node="n2", db_response_status_code="53100"}
        values: 0+10x20
    alert_rule_test:
      - eval_time: 20m
        alertname: ShardForgeSqlFails
        exp_alerts:
          - exp_labels: { severity: warning, job: orders, shardforge_node: n2, db_response_status_code: "53100" }
            exp_annotations:
              summary: "SQL clients of node n2 keep getting SQLSTATE 53100."
              description: "This error is caused by the cluster, not by the statement. See `shardforge status`."
