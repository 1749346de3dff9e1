# Tests of the alerts, recorded from real nodes. Do not edit; record them again with
# UPDATE_DOCS=1 cargo test -p odradek --test e2e -- alarms tier::seen
rule_files: ['../alerts.yml']
tests:
  - name: consumers keep the budget of long polls full
    interval: 1m
    input_series:
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="admin"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="admin_frames"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="broker_frames"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="brokers"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="buffers"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="connections"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="controller"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="controller_frames"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="coordinator_frames"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="coordinators"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="groups"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="login_frames"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="pipelined"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="polls"}', values: '0+0x4 35+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="produce"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="produce_frames"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="read_frames"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="reads"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="replica_responses"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="replication"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="replication_frames"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="responses"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="transaction_check_frames"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="transaction_checks"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="transaction_frames"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_budget_full_seconds{job="odradek",instance="node1",budget="transactions"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_controller_active{job="odradek",instance="node1"}', values: '1+0x4 1+0x15'}
      - {series: 'odradek_controller_partitions_offline{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_controller_partitions{job="odradek",instance="node1"}', values: '250+0x4 250+0x15'}
      - {series: 'odradek_group_memory_bytes{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_group_memory_max_bytes{job="odradek",instance="node1"}', values: '268435456+0x4 268435456+0x15'}
      - {series: 'odradek_log_damage_found_total{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_log_damaged_partitions{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_offsets_partitions_unreadable{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_failed{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_log_dirs_offline{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_uncleanable{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_under_min_isr{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_under_replicated{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_unopened{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_quorum_has_controller{job="odradek",instance="node1"}', values: '1+0x4 1+0x15'}
      - {series: 'odradek_quorum_vote_lost{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_quorum_voters_reachable{job="odradek",instance="node1"}', values: '1+0x4 1+0x15'}
      - {series: 'odradek_quorum_voters{job="odradek",instance="node1"}', values: '1+0x4 1+0x15'}
      - {series: 'odradek_tier_backup_failing{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_tier_replicas_failing{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_tier_replicas_unreadable{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_tier_store_failing{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_tier_waiting_seconds{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'up{job="odradek",instance="node1"}', values: '1+0x4 1+0x15'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="OdradekBudgetFull"}', value: 1}
