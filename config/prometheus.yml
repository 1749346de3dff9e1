# A Prometheus that scrapes brokers of Odradek: prometheus --config.file=config/prometheus.yml
#
# The address is each broker's odradek.admin.listener. By default that is 127.0.0.1:9644, which only
# the broker's own machine reaches: for another machine set it to an address of a private network.

global:
  scrape_interval: 15s

scrape_configs:
  - job_name: odradek
    static_configs:
      - targets: ["127.0.0.1:9644"]

# Worth waking somebody, as rules in a file named under rule_files:
#
#   groups:
#     - name: odradek
#       rules:
#         - alert: OdradekDown
#           expr: up{job="odradek"} == 0
#           for: 1m
#         - alert: OdradekPartitionsOffline
#           expr: odradek_controller_partitions_offline + odradek_partition_unopened + odradek_partition_failed > 0
#           for: 1m
#         - alert: OdradekUnderMinIsr
#           expr: odradek_partition_under_min_isr > 0
#           for: 5m
#         - alert: OdradekGroupsUnreadable
#           expr: odradek_offsets_partitions_unreadable > 0
#           for: 5m
#         - alert: OdradekGroupMemory
#           expr: odradek_group_memory_bytes > 0.9 * odradek_group_memory_max_bytes
#           for: 5m
#         - alert: OdradekUncleanable
#           expr: odradek_partition_uncleanable > 0
#         - alert: OdradekRecordsDamaged
#           expr: odradek_log_damaged_partitions > 0
#           for: 10m
#         - alert: OdradekDamageFound
#           expr: increase(odradek_log_damage_found_total[10m]) > 0
