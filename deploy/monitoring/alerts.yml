# Prometheus alert rules for zkd. Each ensemble needs a scrape job of its own, with an interval of at most a minute.
# What to do about each alert: docs/operator-guide/monitoring.md, "Alerts".
groups:
  - name: zookeeper
    rules:
      - alert: ZooKeeperQuorumLost
        expr: sum by (job) (serving) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: no server is serving clients"
      - alert: ZooKeeperAllMembersDown
        # Kubernetes removes the targets of deleted pods, so not even `up` may remain.
        expr: |
          group by (job) (last_over_time(serving[1d]) or up{job="zookeeper"})
          unless on (job) (serving or up == 1)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: no server can be scraped"
      - alert: ZooKeeperQuorumAtRisk
        # Apache lacks the metric. For its servers: the voters that are up, minus those that a majority needs.
        expr: |
          (failures_tolerated or (synced_followers - synced_non_voting_followers - floor(quorum_size / 2))) < 1
          and synced_followers > 0 and quorum_size > 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: one more failure would lose the quorum"
      - alert: ZooKeeperLinkFails
        # Each member that is down accounts for one failed test, and has its own alert.
        expr: failed_link_tests > on (job) group_left () (count by (job) (up) - sum by (job) (up))
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot make new connections to another voter, which an election needs"
      - alert: ZooKeeperMemberDown
        expr: up == 0 and on (job) (last_over_time(serving[1d]) or up{job="zookeeper"})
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
        # Members are scraped at different moments, so each is compared with where the others were before its last scrape.
        expr: max by (job) (last_processed_zxid offset 1m) - on (job) group_right () last_processed_zxid > 10000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is at least {{ $value }} transactions behind: its clients read stale data"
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
      - alert: ZooKeeperEventLoopBusy
        expr: rate(event_loop_busy_ms[5m]) / 1000 > 0.7
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps its event loop busy {{ $value | humanizePercentage }} of the time, and more cores do not help"
      - alert: ZooKeeperLogLinesDropped
        expr: increase(log_lines_dropped[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lost log lines, which may include audit entries"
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
      - alert: ZooKeeperDataNearLimit
        # A limit that is off is reported as 0.
        expr: data_bytes / (data_max_bytes > 0) > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its limit for data"
      - alert: ZooKeeperWritesRefused
        expr: increase(refused_for_memory[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses writes that add data: the tree has reached dataMaxBytes"
      - alert: ZooKeeperWatchesNearLimit
        expr: watch_memory_bytes / (watch_memory_max_bytes > 0) > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory for watches"
      - alert: ZooKeeperSequenceNumbersRunningOut
        expr: increase(sequence_number_warnings[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a znode that has used 90% of its sequence numbers"
      - alert: ZooKeeperDiskNeedsPurge
        expr: disk_needs_purge == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is filling its disk with snapshots and logs, and autopurge is off"
      - alert: ZooKeeperNoRoomForSnapshot
        expr: disk_lacks_snapshot_room == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no room on its disk for another snapshot"
      - alert: ZooKeeperFewerSnapshotsRetained
        expr: disk_retains_fewer_snapshots == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps fewer snapshots than autopurge.snapRetainCount, for lack of space"
      - alert: ZooKeeperRepairWaiting
        expr: self_repair_in_progress == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is damaged, and is still waiting for the database of a leader"
      - alert: ZooKeeperMemberRepaired
        expr: self_repairs_last_day > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has repaired itself in the last 24 hours: check its disk and memory"
      - alert: ZooKeeperTreeStillDiffers
        expr: tree_digest_differs == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has a tree that differs from the others, and has not repaired it"
      - alert: ZooKeeperFileDamageFound
        expr: file_damage_found > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found a damaged file since it started: check its disk"
      - alert: ZooKeeperFileDamageUnrepaired
        expr: file_damage_unrepaired == 1
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} would need a damaged file at its next start"
      - alert: ZooKeeperProtectionNotEnforced
        # Apache has neither shared settings nor refused_by_app_rules.
        expr: |
          shared_protections_ignored > 0
          or ((znode_count unless on (job, instance) refused_by_app_rules) and on (job) shared_protections > 0)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not enforce the ensemble's rules, revocations or password"
      - alert: ZooKeeperSharedSettingsDamaged
        expr: shared_settings_damaged == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has shared settings that something other than zkd config has changed"
      - alert: ZooKeeperApplicationQuotaFull
        expr: app_quotas_full > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: an application cannot write, because its quota is full"
      - alert: ZooKeeperShortOfInodes
        expr: disk_short_of_inodes == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is running out of inodes on its disk"
      - alert: ZooKeeperNeededFileVanished
        expr: increase(needed_files_vanished[1d]) > 0
        labels: {severity: warning}
        annotations:
          summary: "another program has removed a file that {{ $labels.instance }} needed for its next start"
      - alert: ZooKeeperMembershipUnsaved
        expr: membership_unsaved == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot save the current members, and would restart with the old ones"
      - alert: ZooKeeperBackupTooOld
        # The metric is 0 while a server knows of no backup. The range remembers one that a restore has made it forget.
        expr: time() - (max by (job) (max_over_time(last_backup_timestamp_seconds[7d])) > 0) > 26 * 3600
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: the last backup is more than 26 hours old"
      - alert: ZooKeeperContinuousBackupStopped
        # Only a backup that runs more often than every 15 minutes changes the metric that often.
        expr: |
          time() - max by (job) (max_over_time(last_backup_timestamp_seconds[2d])) > 15 * 60
          and max by (job) (changes(last_backup_timestamp_seconds[2d])) > 200
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the continuous backup has made no progress for 15 minutes"
