# Prometheus alert rules for zkd. Name the scrape job "zookeeper", or change the name in ZooKeeperMemberDown.
# What to do about each alert: docs/monitoring.md, "Alerts".
groups:
  - name: zookeeper
    rules:
      - alert: ZooKeeperQuorumLost
        expr: sum by (job) (serving) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: no server is serving clients"
      - alert: ZooKeeperQuorumAtRisk
        # The voters that are up, minus those that a majority needs.
        expr: |
          (1 + synced_followers - synced_non_voting_followers) - (floor(quorum_size / 2) + 1) < 1
          and quorum_size > 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: one more failure would lose the quorum"
      - alert: ZooKeeperMemberDown
        expr: up{job="zookeeper"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped: the server or its host is down"
      - alert: ZooKeeperMemberNotServing
        expr: serving == 0 and on (job) sum by (job) (serving) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is running but not serving clients, while other members of {{ $labels.job }} are"
      - alert: ZooKeeperFollowerBehind
        expr: max by (job) (last_processed_zxid) - on (job) group_right () last_processed_zxid > 10000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is {{ $value }} transactions behind: its clients read stale data"
      - alert: ZooKeeperElectsOften
        expr: increase(looking_count[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} took part in {{ $value | printf \"%.0f\" }} leader elections in 15 minutes"
      - alert: ZooKeeperSlowFsync
        expr: rate(fsynctime_sum[5m]) / rate(fsynctime_count[5m]) > 100
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} needs {{ $value | printf \"%.0f\" }} ms to flush its log, and every write waits for that"
      - alert: ZooKeeperOutstandingRequests
        expr: outstanding_requests > 500
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} outstanding requests"
      - alert: ZooKeeperFileDescriptors
        expr: open_file_descriptor_count / max_file_descriptor_count > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"
      - alert: ZooKeeperDiskFull
        expr: disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write: its disk is full"
      - alert: ZooKeeperDiskSpace
        expr: |
          (data_dir_free_bytes / data_dir_total_bytes < 0.1 and data_dir_free_bytes < 1e10)
          or (data_log_dir_free_bytes / data_log_dir_total_bytes < 0.1 and data_log_dir_free_bytes < 1e10)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its disk left"
      - alert: ZooKeeperCertificateExpires
        expr: certificate_seconds_left < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "a certificate of {{ $labels.instance }} is valid for another {{ $value | humanizeDuration }}"
      - alert: ZooKeeperDataDiffers
        expr: increase(digest_mismatches_count[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has a digest mismatch: its data differ from those of the leader"
      - alert: ZooKeeperSnapshotFails
        expr: increase(snapshot_error_count[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write snapshots"
