# Tests of the alerts, recorded from real nodes. Do not edit; record them again with
# UPDATE_DOCS=1 cargo test -p odradek --test e2e -- alarms tier::seen
rule_files: ['../alerts.yml']
tests:
  - name: values that the test has set
    interval: 1m
    input_series:
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node1",listener="C"}', values: '63071986+0x4 86400+0x15'}
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node1",listener="IN"}', values: '63071986+0x4 63071986+0x15'}
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node2",listener="C"}', values: '63071986+0x4 63071986+0x15'}
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node2",listener="IN"}', values: '63071986+0x4 63071986+0x15'}
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node3",listener="C"}', values: '63071986+0x4 63071986+0x15'}
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node3",listener="IN"}', values: '63071986+0x4 63071986+0x15'}
      - {series: 'odradek_controller_active{job="odradek",instance="node1"}', values: '1+0x4 1+0x15'}
      - {series: 'odradek_controller_active{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_controller_active{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_controller_partitions_offline{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_controller_partitions_offline{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_controller_partitions_offline{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_controller_partitions{job="odradek",instance="node1"}', values: '6+0x4 6+0x15'}
      - {series: 'odradek_controller_partitions{job="odradek",instance="node2"}', values: '6+0x4 6+0x15'}
      - {series: 'odradek_controller_partitions{job="odradek",instance="node3"}', values: '6+0x4 6+0x15'}
      - {series: 'odradek_group_memory_bytes{job="odradek",instance="node1"}', values: '1480+0x4 1000000000000+0x15'}
      - {series: 'odradek_group_memory_bytes{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_group_memory_bytes{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_group_memory_max_bytes{job="odradek",instance="node1"}', values: '268435456+0x4 268435456+0x15'}
      - {series: 'odradek_group_memory_max_bytes{job="odradek",instance="node2"}', values: '268435456+0x4 268435456+0x15'}
      - {series: 'odradek_group_memory_max_bytes{job="odradek",instance="node3"}', values: '268435456+0x4 268435456+0x15'}
      - {series: 'odradek_log_damage_found_total{job="odradek",instance="node1"}', values: '0+0x4 1+0x15'}
      - {series: 'odradek_log_damage_found_total{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_log_damage_found_total{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_log_damaged_partitions{job="odradek",instance="node1"}', values: '0+0x4 1+0x15'}
      - {series: 'odradek_log_damaged_partitions{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_log_damaged_partitions{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_offsets_partitions_unreadable{job="odradek",instance="node1"}', values: '0+0x4 1+0x15'}
      - {series: 'odradek_offsets_partitions_unreadable{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_offsets_partitions_unreadable{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_failed{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_failed{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_failed{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_log_dirs_offline{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_log_dirs_offline{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_log_dirs_offline{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_uncleanable{job="odradek",instance="node1"}', values: '0+0x4 1+0x15'}
      - {series: 'odradek_partition_uncleanable{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_uncleanable{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_under_min_isr{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_under_min_isr{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_under_min_isr{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_under_replicated{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_under_replicated{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_under_replicated{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_unopened{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_unopened{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_unopened{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_quorum_has_controller{job="odradek",instance="node1"}', values: '1+0x4 0+0x15'}
      - {series: 'odradek_quorum_has_controller{job="odradek",instance="node2"}', values: '1+0x4 1+0x15'}
      - {series: 'odradek_quorum_has_controller{job="odradek",instance="node3"}', values: '1+0x4 1+0x15'}
      - {series: 'odradek_quorum_vote_lost{job="odradek",instance="node1"}', values: '0+0x4 1+0x15'}
      - {series: 'odradek_quorum_vote_lost{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_quorum_vote_lost{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_quorum_voters_reachable{job="odradek",instance="node1"}', values: '3+0x4 3+0x15'}
      - {series: 'odradek_quorum_voters_reachable{job="odradek",instance="node2"}', values: '3+0x4 3+0x15'}
      - {series: 'odradek_quorum_voters_reachable{job="odradek",instance="node3"}', values: '3+0x4 3+0x15'}
      - {series: 'odradek_quorum_voters{job="odradek",instance="node1"}', values: '3+0x4 3+0x15'}
      - {series: 'odradek_quorum_voters{job="odradek",instance="node2"}', values: '3+0x4 3+0x15'}
      - {series: 'odradek_quorum_voters{job="odradek",instance="node3"}', values: '3+0x4 3+0x15'}
      - {series: 'up{job="odradek",instance="node1"}', values: '1+0x4 1+0x15'}
      - {series: 'up{job="odradek",instance="node2"}', values: '1+0x4 1+0x15'}
      - {series: 'up{job="odradek",instance="node3"}', values: '1+0x4 1+0x15'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="OdradekVoteLost"}', value: 1}
          - {labels: '{alertname="OdradekGroupsUnreadable"}', value: 1}
          - {labels: '{alertname="OdradekGroupMemory"}', value: 1}
          - {labels: '{alertname="OdradekUncleanable"}', value: 1}
          - {labels: '{alertname="OdradekRecordsDamaged"}', value: 1}
          - {labels: '{alertname="OdradekDamageFound"}', value: 1}
          - {labels: '{alertname="OdradekNodeCutOff"}', value: 1}
          - {labels: '{alertname="OdradekCertificateExpires"}', value: 1}
  - name: node 3 is killed
    interval: 1m
    input_series:
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node1",listener="C"}', values: '63071986+0x4 63071983+0x15'}
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node1",listener="IN"}', values: '63071986+0x4 63071983+0x15'}
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node2",listener="C"}', values: '63071986+0x4 63071983+0x15'}
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node2",listener="IN"}', values: '63071986+0x4 63071983+0x15'}
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node3",listener="C"}', values: '63071986+0x4 stale'}
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node3",listener="IN"}', values: '63071986+0x4 stale'}
      - {series: 'odradek_controller_active{job="odradek",instance="node1"}', values: '1+0x4 1+0x15'}
      - {series: 'odradek_controller_active{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_controller_active{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_controller_partitions_offline{job="odradek",instance="node1"}', values: '0+0x4 1+0x15'}
      - {series: 'odradek_controller_partitions_offline{job="odradek",instance="node2"}', values: '0+0x4 1+0x15'}
      - {series: 'odradek_controller_partitions_offline{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_controller_partitions{job="odradek",instance="node1"}', values: '6+0x4 8+0x15'}
      - {series: 'odradek_controller_partitions{job="odradek",instance="node2"}', values: '6+0x4 8+0x15'}
      - {series: 'odradek_controller_partitions{job="odradek",instance="node3"}', values: '6+0x4 stale'}
      - {series: 'odradek_group_memory_bytes{job="odradek",instance="node1"}', values: '1480+0x4 1480+0x15'}
      - {series: 'odradek_group_memory_bytes{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_group_memory_bytes{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_group_memory_max_bytes{job="odradek",instance="node1"}', values: '268435456+0x4 268435456+0x15'}
      - {series: 'odradek_group_memory_max_bytes{job="odradek",instance="node2"}', values: '268435456+0x4 268435456+0x15'}
      - {series: 'odradek_group_memory_max_bytes{job="odradek",instance="node3"}', values: '268435456+0x4 stale'}
      - {series: 'odradek_log_damage_found_total{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_log_damage_found_total{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_log_damage_found_total{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_log_damaged_partitions{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_log_damaged_partitions{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_log_damaged_partitions{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_offsets_partitions_unreadable{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_offsets_partitions_unreadable{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_offsets_partitions_unreadable{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_partition_failed{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_failed{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_failed{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_partition_log_dirs_offline{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_log_dirs_offline{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_log_dirs_offline{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_partition_uncleanable{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_uncleanable{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_uncleanable{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_partition_under_min_isr{job="odradek",instance="node1"}', values: '0+0x4 1+0x15'}
      - {series: 'odradek_partition_under_min_isr{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_under_min_isr{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_partition_under_replicated{job="odradek",instance="node1"}', values: '0+0x4 4+0x15'}
      - {series: 'odradek_partition_under_replicated{job="odradek",instance="node2"}', values: '0+0x4 2+0x15'}
      - {series: 'odradek_partition_under_replicated{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_partition_unopened{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_unopened{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_unopened{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_quorum_has_controller{job="odradek",instance="node1"}', values: '1+0x4 1+0x15'}
      - {series: 'odradek_quorum_has_controller{job="odradek",instance="node2"}', values: '1+0x4 1+0x15'}
      - {series: 'odradek_quorum_has_controller{job="odradek",instance="node3"}', values: '1+0x4 stale'}
      - {series: 'odradek_quorum_vote_lost{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_quorum_vote_lost{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_quorum_vote_lost{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_quorum_voters_reachable{job="odradek",instance="node1"}', values: '3+0x4 2+0x15'}
      - {series: 'odradek_quorum_voters_reachable{job="odradek",instance="node2"}', values: '3+0x4 2+0x15'}
      - {series: 'odradek_quorum_voters_reachable{job="odradek",instance="node3"}', values: '3+0x4 stale'}
      - {series: 'odradek_quorum_voters{job="odradek",instance="node1"}', values: '3+0x4 3+0x15'}
      - {series: 'odradek_quorum_voters{job="odradek",instance="node2"}', values: '3+0x4 3+0x15'}
      - {series: 'odradek_quorum_voters{job="odradek",instance="node3"}', values: '3+0x4 stale'}
      - {series: 'up{job="odradek",instance="node1"}', values: '1+0x4 1+0x15'}
      - {series: 'up{job="odradek",instance="node2"}', values: '1+0x4 1+0x15'}
      - {series: 'up{job="odradek",instance="node3"}', values: '1+0x4 0+0x15'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="OdradekDown"}', value: 1}
          - {labels: '{alertname="OdradekVoterMissing"}', value: 1}
          - {labels: '{alertname="OdradekPartitionsOffline"}', value: 1}
          - {labels: '{alertname="OdradekUnderMinIsr"}', value: 1}
          - {labels: '{alertname="OdradekUnderReplicated"}', value: 1}
  - name: the majority is lost
    interval: 1m
    input_series:
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node1",listener="C"}', values: '63071986+0x4 63071977+0x15'}
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node1",listener="IN"}', values: '63071986+0x4 63071977+0x15'}
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node2",listener="C"}', values: '63071986+0x4 stale'}
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node2",listener="IN"}', values: '63071986+0x4 stale'}
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node3",listener="C"}', values: '63071986+0x4 stale'}
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node3",listener="IN"}', values: '63071986+0x4 stale'}
      - {series: 'odradek_controller_active{job="odradek",instance="node1"}', values: '1+0x4 0+0x15'}
      - {series: 'odradek_controller_active{job="odradek",instance="node2"}', values: '0+0x4 stale'}
      - {series: 'odradek_controller_active{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_controller_partitions_offline{job="odradek",instance="node1"}', values: '0+0x4 1+0x15'}
      - {series: 'odradek_controller_partitions_offline{job="odradek",instance="node2"}', values: '0+0x4 stale'}
      - {series: 'odradek_controller_partitions_offline{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_controller_partitions{job="odradek",instance="node1"}', values: '6+0x4 8+0x15'}
      - {series: 'odradek_controller_partitions{job="odradek",instance="node2"}', values: '6+0x4 stale'}
      - {series: 'odradek_controller_partitions{job="odradek",instance="node3"}', values: '6+0x4 stale'}
      - {series: 'odradek_group_memory_bytes{job="odradek",instance="node1"}', values: '1480+0x4 1480+0x15'}
      - {series: 'odradek_group_memory_bytes{job="odradek",instance="node2"}', values: '0+0x4 stale'}
      - {series: 'odradek_group_memory_bytes{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_group_memory_max_bytes{job="odradek",instance="node1"}', values: '268435456+0x4 268435456+0x15'}
      - {series: 'odradek_group_memory_max_bytes{job="odradek",instance="node2"}', values: '268435456+0x4 stale'}
      - {series: 'odradek_group_memory_max_bytes{job="odradek",instance="node3"}', values: '268435456+0x4 stale'}
      - {series: 'odradek_log_damage_found_total{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_log_damage_found_total{job="odradek",instance="node2"}', values: '0+0x4 stale'}
      - {series: 'odradek_log_damage_found_total{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_log_damaged_partitions{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_log_damaged_partitions{job="odradek",instance="node2"}', values: '0+0x4 stale'}
      - {series: 'odradek_log_damaged_partitions{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_offsets_partitions_unreadable{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_offsets_partitions_unreadable{job="odradek",instance="node2"}', values: '0+0x4 stale'}
      - {series: 'odradek_offsets_partitions_unreadable{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_partition_failed{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_failed{job="odradek",instance="node2"}', values: '0+0x4 stale'}
      - {series: 'odradek_partition_failed{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_partition_log_dirs_offline{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_log_dirs_offline{job="odradek",instance="node2"}', values: '0+0x4 stale'}
      - {series: 'odradek_partition_log_dirs_offline{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_partition_uncleanable{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_uncleanable{job="odradek",instance="node2"}', values: '0+0x4 stale'}
      - {series: 'odradek_partition_uncleanable{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_partition_under_min_isr{job="odradek",instance="node1"}', values: '0+0x4 1+0x15'}
      - {series: 'odradek_partition_under_min_isr{job="odradek",instance="node2"}', values: '0+0x4 stale'}
      - {series: 'odradek_partition_under_min_isr{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_partition_under_replicated{job="odradek",instance="node1"}', values: '0+0x4 4+0x15'}
      - {series: 'odradek_partition_under_replicated{job="odradek",instance="node2"}', values: '0+0x4 stale'}
      - {series: 'odradek_partition_under_replicated{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_partition_unopened{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_unopened{job="odradek",instance="node2"}', values: '0+0x4 stale'}
      - {series: 'odradek_partition_unopened{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_quorum_has_controller{job="odradek",instance="node1"}', values: '1+0x4 0+0x15'}
      - {series: 'odradek_quorum_has_controller{job="odradek",instance="node2"}', values: '1+0x4 stale'}
      - {series: 'odradek_quorum_has_controller{job="odradek",instance="node3"}', values: '1+0x4 stale'}
      - {series: 'odradek_quorum_vote_lost{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_quorum_vote_lost{job="odradek",instance="node2"}', values: '0+0x4 stale'}
      - {series: 'odradek_quorum_vote_lost{job="odradek",instance="node3"}', values: '0+0x4 stale'}
      - {series: 'odradek_quorum_voters_reachable{job="odradek",instance="node1"}', values: '3+0x4 1+0x15'}
      - {series: 'odradek_quorum_voters_reachable{job="odradek",instance="node2"}', values: '3+0x4 stale'}
      - {series: 'odradek_quorum_voters_reachable{job="odradek",instance="node3"}', values: '3+0x4 stale'}
      - {series: 'odradek_quorum_voters{job="odradek",instance="node1"}', values: '3+0x4 3+0x15'}
      - {series: 'odradek_quorum_voters{job="odradek",instance="node2"}', values: '3+0x4 stale'}
      - {series: 'odradek_quorum_voters{job="odradek",instance="node3"}', values: '3+0x4 stale'}
      - {series: 'up{job="odradek",instance="node1"}', values: '1+0x4 1+0x15'}
      - {series: 'up{job="odradek",instance="node2"}', values: '1+0x4 0+0x15'}
      - {series: 'up{job="odradek",instance="node3"}', values: '1+0x4 0+0x15'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="OdradekDown"}', value: 1}
          - {labels: '{alertname="OdradekNoController"}', value: 1}
          - {labels: '{alertname="OdradekPartitionsOffline"}', value: 1}
          - {labels: '{alertname="OdradekUnderMinIsr"}', value: 1}
          - {labels: '{alertname="OdradekUnderReplicated"}', value: 1}
  - name: the only replica's directory is gone
    interval: 1m
    input_series:
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node1",listener="C"}', values: '63071986+0x4 63071975+0x15'}
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node1",listener="IN"}', values: '63071986+0x4 63071975+0x15'}
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node2",listener="C"}', values: '63071986+0x4 63071975+0x15'}
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node2",listener="IN"}', values: '63071986+0x4 63071975+0x15'}
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node3",listener="C"}', values: '63071986+0x4 63071975+0x15'}
      - {series: 'odradek_certificate_expiry_seconds{job="odradek",instance="node3",listener="IN"}', values: '63071986+0x4 63071975+0x15'}
      - {series: 'odradek_controller_active{job="odradek",instance="node1"}', values: '1+0x4 1+0x15'}
      - {series: 'odradek_controller_active{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_controller_active{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_controller_partitions_offline{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_controller_partitions_offline{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_controller_partitions_offline{job="odradek",instance="node3"}', values: '0+0x4 1+0x15'}
      - {series: 'odradek_controller_partitions{job="odradek",instance="node1"}', values: '6+0x4 8+0x15'}
      - {series: 'odradek_controller_partitions{job="odradek",instance="node2"}', values: '6+0x4 8+0x15'}
      - {series: 'odradek_controller_partitions{job="odradek",instance="node3"}', values: '6+0x4 8+0x15'}
      - {series: 'odradek_group_memory_bytes{job="odradek",instance="node1"}', values: '1480+0x4 1480+0x15'}
      - {series: 'odradek_group_memory_bytes{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_group_memory_bytes{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_group_memory_max_bytes{job="odradek",instance="node1"}', values: '268435456+0x4 268435456+0x15'}
      - {series: 'odradek_group_memory_max_bytes{job="odradek",instance="node2"}', values: '268435456+0x4 268435456+0x15'}
      - {series: 'odradek_group_memory_max_bytes{job="odradek",instance="node3"}', values: '268435456+0x4 268435456+0x15'}
      - {series: 'odradek_log_damage_found_total{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_log_damage_found_total{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_log_damage_found_total{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_log_damaged_partitions{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_log_damaged_partitions{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_log_damaged_partitions{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_offsets_partitions_unreadable{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_offsets_partitions_unreadable{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_offsets_partitions_unreadable{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_failed{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_failed{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_failed{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_log_dirs_offline{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_log_dirs_offline{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_log_dirs_offline{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_uncleanable{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_uncleanable{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_uncleanable{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_under_min_isr{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_under_min_isr{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_under_min_isr{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_under_replicated{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_under_replicated{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_under_replicated{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_unopened{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_unopened{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_partition_unopened{job="odradek",instance="node3"}', values: '0+0x4 1+0x15'}
      - {series: 'odradek_quorum_has_controller{job="odradek",instance="node1"}', values: '1+0x4 1+0x15'}
      - {series: 'odradek_quorum_has_controller{job="odradek",instance="node2"}', values: '1+0x4 1+0x15'}
      - {series: 'odradek_quorum_has_controller{job="odradek",instance="node3"}', values: '1+0x4 1+0x15'}
      - {series: 'odradek_quorum_vote_lost{job="odradek",instance="node1"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_quorum_vote_lost{job="odradek",instance="node2"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_quorum_vote_lost{job="odradek",instance="node3"}', values: '0+0x4 0+0x15'}
      - {series: 'odradek_quorum_voters_reachable{job="odradek",instance="node1"}', values: '3+0x4 3+0x15'}
      - {series: 'odradek_quorum_voters_reachable{job="odradek",instance="node2"}', values: '3+0x4 3+0x15'}
      - {series: 'odradek_quorum_voters_reachable{job="odradek",instance="node3"}', values: '3+0x4 3+0x15'}
      - {series: 'odradek_quorum_voters{job="odradek",instance="node1"}', values: '3+0x4 3+0x15'}
      - {series: 'odradek_quorum_voters{job="odradek",instance="node2"}', values: '3+0x4 3+0x15'}
      - {series: 'odradek_quorum_voters{job="odradek",instance="node3"}', values: '3+0x4 3+0x15'}
      - {series: 'up{job="odradek",instance="node1"}', values: '1+0x4 1+0x15'}
      - {series: 'up{job="odradek",instance="node2"}', values: '1+0x4 1+0x15'}
      - {series: 'up{job="odradek",instance="node3"}', values: '1+0x4 1+0x15'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="OdradekPartitionsOffline"}', value: 1}
          - {labels: '{alertname="OdradekReplicasFailed"}', value: 1}
