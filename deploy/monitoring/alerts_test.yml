# promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  - name: a healthy ensemble of three raises no alert
    interval: 15s
    input_series:
      - {series: 'up{job="zookeeper",instance="a"}', values: '1x80'}
      - {series: 'serving{job="zookeeper",instance="a"}', values: '1x80'}
      - {series: 'serving{job="zookeeper",instance="b"}', values: '1x80'}
      - {series: 'quorum_size{job="zookeeper",instance="a"}', values: '3x80'}
      - {series: 'synced_followers{job="zookeeper",instance="a"}', values: '2x80'}
      - {series: 'synced_non_voting_followers{job="zookeeper",instance="a"}', values: '0x80'}
      - {series: 'last_processed_zxid{job="zookeeper",instance="a"}', values: '4294967296+100x80'}
      - {series: 'last_processed_zxid{job="zookeeper",instance="b"}', values: '4294967290+100x80'}
      - {series: 'looking_count{job="zookeeper",instance="a"}', values: '1x80'}
      - {series: 'fsynctime_sum{job="zookeeper",instance="a"}', values: '0+1000x80'}
      - {series: 'fsynctime_count{job="zookeeper",instance="a"}', values: '0+1000x80'}
      - {series: 'outstanding_requests{job="zookeeper",instance="a"}', values: '3x80'}
      - {series: 'open_file_descriptor_count{job="zookeeper",instance="a"}', values: '100x80'}
      - {series: 'max_file_descriptor_count{job="zookeeper",instance="a"}', values: '1024x80'}
      - {series: 'disk_full{job="zookeeper",instance="a"}', values: '0x80'}
      - {series: 'data_dir_free_bytes{job="zookeeper",instance="a"}', values: '50x80'}
      - {series: 'data_dir_total_bytes{job="zookeeper",instance="a"}', values: '100x80'}
      - {series: 'data_log_dir_free_bytes{job="zookeeper",instance="a"}', values: '50x80'}
      - {series: 'data_log_dir_total_bytes{job="zookeeper",instance="a"}', values: '100x80'}
      - {series: 'certificate_seconds_left{job="zookeeper",instance="a"}', values: '9000000x80'}
      - {series: 'digest_mismatches_count{job="zookeeper",instance="a"}', values: '0x80'}
      - {series: 'snapshot_error_count{job="zookeeper",instance="a"}', values: '0x80'}
    alert_rule_test:
      - {eval_time: 15m, alertname: ZooKeeperQuorumLost}
      - {eval_time: 15m, alertname: ZooKeeperAllMembersDown}
      - {eval_time: 15m, alertname: ZooKeeperQuorumAtRisk}
      - {eval_time: 15m, alertname: ZooKeeperMemberDown}
      - {eval_time: 15m, alertname: ZooKeeperMemberNotServing}
      - {eval_time: 15m, alertname: ZooKeeperFollowerBehind}
      - {eval_time: 15m, alertname: ZooKeeperElectsOften}
      - {eval_time: 15m, alertname: ZooKeeperSlowFsync}
      - {eval_time: 15m, alertname: ZooKeeperOutstandingRequests}
      - {eval_time: 15m, alertname: ZooKeeperFileDescriptors}
      - {eval_time: 15m, alertname: ZooKeeperDiskFull}
      - {eval_time: 15m, alertname: ZooKeeperDiskSpace}
      - {eval_time: 15m, alertname: ZooKeeperCertificateExpires}
      - {eval_time: 15m, alertname: ZooKeeperDataDiffers}
      - {eval_time: 15m, alertname: ZooKeeperSnapshotFails}

  - name: one of three is away
    interval: 15s
    input_series:
      - {series: 'up{job="zookeeper",instance="c"}', values: '0x80'}
      - {series: 'serving{job="zookeeper",instance="a"}', values: '1x80'}
      - {series: 'serving{job="zookeeper",instance="b"}', values: '0x80'}
      - {series: 'quorum_size{job="zookeeper",instance="a"}', values: '3x80'}
      - {series: 'synced_followers{job="zookeeper",instance="a"}', values: '1x80'}
      - {series: 'synced_non_voting_followers{job="zookeeper",instance="a"}', values: '0x80'}
    alert_rule_test:
      - eval_time: 10m
        alertname: ZooKeeperQuorumAtRisk
        exp_alerts:
          - exp_labels: {severity: critical, job: zookeeper, instance: a}
            exp_annotations: {summary: 'zookeeper: one more failure would lose the quorum'}
      - eval_time: 10m
        alertname: ZooKeeperMemberDown
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: c}
            exp_annotations: {summary: 'c cannot be scraped: the server or its host is down'}
      - eval_time: 10m
        alertname: ZooKeeperMemberNotServing
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b is running but not serving clients, while other members of zookeeper are'}

  - name: five members, of which one is away, can lose another one
    interval: 15s
    input_series:
      - {series: 'quorum_size{job="zookeeper",instance="a"}', values: '5x80'}
      - {series: 'synced_followers{job="zookeeper",instance="a"}', values: '3x80'}
      - {series: 'synced_non_voting_followers{job="zookeeper",instance="a"}', values: '0x80'}
    alert_rule_test:
      - {eval_time: 10m, alertname: ZooKeeperQuorumAtRisk}

  - name: a failed link test is reported unless a member that is down explains it
    interval: 15s
    input_series:
      - {series: 'up{job="firewall",instance="a"}', values: '1x80'}
      - {series: 'up{job="firewall",instance="b"}', values: '1x80'}
      - {series: 'failed_link_tests{job="firewall",instance="a"}', values: '1x80'}
      - {series: 'failed_link_tests{job="firewall",instance="b"}', values: '0x80'}
      - {series: 'up{job="down",instance="c"}', values: '1x80'}
      - {series: 'up{job="down",instance="d"}', values: '0x80'}
      - {series: 'failed_link_tests{job="down",instance="c"}', values: '1x80'}
    alert_rule_test:
      - eval_time: 10m
        alertname: ZooKeeperLinkFails
        exp_alerts:
          - exp_labels: {severity: warning, job: firewall, instance: a}
            exp_annotations: {summary: 'a cannot make new connections to another voter, which an election needs'}

  - name: with groups or weights, the leader's own count decides
    interval: 15s
    input_series:
      - {series: 'quorum_size{job="zk",instance="a"}', values: '9x80'}
      - {series: 'synced_followers{job="zk",instance="a"}', values: '5x80'}
      - {series: 'synced_non_voting_followers{job="zk",instance="a"}', values: '0x80'}
      - {series: 'failures_tolerated{job="zk",instance="a"}', values: '0x80'}
      - {series: 'quorum_size{job="zk",instance="follower"}', values: '9x80'}
      - {series: 'failures_tolerated{job="zk",instance="follower"}', values: '0x80'}
    alert_rule_test:
      - eval_time: 10m
        alertname: ZooKeeperQuorumAtRisk
        exp_alerts:
          - exp_labels: {severity: critical, job: zk, instance: a}
            exp_annotations: {summary: 'zk: one more failure would lose the quorum'}

  - name: all members are down or deleted, and so is another service
    interval: 15s
    input_series:
      - {series: 'up{job="down",instance="a"}', values: '1x20 0x60'}
      - {series: 'serving{job="down",instance="a"}', values: '1x20 stale'}
      - {series: 'up{job="deleted",instance="b"}', values: '1x20 stale'}
      - {series: 'serving{job="deleted",instance="b"}', values: '1x20 stale'}
      - {series: 'up{job="web",instance="c"}', values: '0x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: ZooKeeperAllMembersDown
        exp_alerts:
          - exp_labels: {severity: critical, job: down}
            exp_annotations: {summary: 'down: no server can be scraped'}
          - exp_labels: {severity: critical, job: deleted}
            exp_annotations: {summary: 'deleted: no server can be scraped'}
      - eval_time: 15m
        alertname: ZooKeeperMemberDown
        exp_alerts:
          - exp_labels: {severity: warning, job: down, instance: a}
            exp_annotations: {summary: 'a cannot be scraped: the server or its host is down'}

  - name: members are in step at 1,000 writes a second, but b's samples are 45 s older
    interval: 1m
    input_series:
      - {series: 'last_processed_zxid{job="zookeeper",instance="a"}', values: '45000+60000x20'}
      - {series: 'last_processed_zxid{job="zookeeper",instance="b"}', values: '0+60000x20'}
    alert_rule_test:
      - {eval_time: 15m, alertname: ZooKeeperFollowerBehind}

  - name: two of three are away
    interval: 15s
    input_series:
      - {series: 'serving{job="zookeeper",instance="a"}', values: '0x80'}
    alert_rule_test:
      - eval_time: 10m
        alertname: ZooKeeperQuorumLost
        exp_alerts:
          - exp_labels: {severity: critical, job: zookeeper}
            exp_annotations: {summary: 'zookeeper: no server is serving clients'}
      - {eval_time: 10m, alertname: ZooKeeperMemberNotServing}

  - name: a member in trouble
    interval: 15s
    input_series:
      - {series: 'last_processed_zxid{job="zookeeper",instance="a"}', values: '4294967296+1000x80'}
      - {series: 'last_processed_zxid{job="zookeeper",instance="b"}', values: '4294967296x80'}
      - {series: 'looking_count{job="zookeeper",instance="b"}', values: '0+1x80'}
      - {series: 'fsynctime_sum{job="zookeeper",instance="b"}', values: '0+2500x80'}
      - {series: 'fsynctime_count{job="zookeeper",instance="b"}', values: '0+10x80'}
      - {series: 'outstanding_requests{job="zookeeper",instance="b"}', values: '900x80'}
      - {series: 'open_file_descriptor_count{job="zookeeper",instance="b"}', values: '900x80'}
      - {series: 'max_file_descriptor_count{job="zookeeper",instance="b"}', values: '1000x80'}
      - {series: 'disk_full{job="zookeeper",instance="b"}', values: '1x80'}
      - {series: 'data_dir_free_bytes{job="zookeeper",instance="b"}', values: '5x80'}
      - {series: 'data_dir_total_bytes{job="zookeeper",instance="b"}', values: '100x80'}
      - {series: 'certificate_seconds_left{job="zookeeper",instance="b"}', values: '86400x80'}
      - {series: 'digest_mismatches_count{job="zookeeper",instance="b"}', values: '0x40 1x40'}
      - {series: 'snapshot_error_count{job="zookeeper",instance="b"}', values: '0x40 1x40'}
    alert_rule_test:
      - eval_time: 15m
        alertname: ZooKeeperFollowerBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b is at least 56000 transactions behind: its clients read stale data'}
      - eval_time: 15m
        alertname: ZooKeeperElectsOften
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b took part in 60 leader elections in 15 minutes'}
      - eval_time: 15m
        alertname: ZooKeeperSlowFsync
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b needs 250 ms to flush its log, and every write waits for that'}
      - eval_time: 15m
        alertname: ZooKeeperOutstandingRequests
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b has 900 outstanding requests'}
      - eval_time: 15m
        alertname: ZooKeeperFileDescriptors
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b uses 90% of its file descriptors'}
      - eval_time: 15m
        alertname: ZooKeeperDiskFull
        exp_alerts:
          - exp_labels: {severity: critical, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b cannot write: its disk is full'}
      - eval_time: 15m
        alertname: ZooKeeperDiskSpace
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b has 5% of its disk left'}
      - eval_time: 15m
        alertname: ZooKeeperCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: b}
            exp_annotations: {summary: 'a certificate of b is valid for another 1d 0h 0m 0s'}
      - eval_time: 15m
        alertname: ZooKeeperDataDiffers
        exp_alerts:
          - exp_labels: {severity: critical, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b has a digest mismatch: its data differ from those of the leader'}
      - eval_time: 15m
        alertname: ZooKeeperSnapshotFails
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b cannot write snapshots'}

  - name: a member within its limits raises no alert, even if it refused writes earlier
    interval: 15s
    input_series:
      - {series: 'data_bytes{job="zookeeper",instance="a"}', values: '50x80'}
      - {series: 'data_max_bytes{job="zookeeper",instance="a"}', values: '100x80'}
      - {series: 'refused_for_memory{job="zookeeper",instance="a"}', values: '7x80'}
      - {series: 'watch_memory_bytes{job="zookeeper",instance="a"}', values: '50x80'}
      - {series: 'watch_memory_max_bytes{job="zookeeper",instance="a"}', values: '100x80'}
      - {series: 'sequence_number_warnings{job="zookeeper",instance="a"}', values: '0x80'}
      - {series: 'disk_needs_purge{job="zookeeper",instance="a"}', values: '0x80'}
      - {series: 'disk_lacks_snapshot_room{job="zookeeper",instance="a"}', values: '0x80'}
      - {series: 'disk_retains_fewer_snapshots{job="zookeeper",instance="a"}', values: '0x80'}
      - {series: 'self_repair_in_progress{job="zookeeper",instance="a"}', values: '0x80'}
      - {series: 'self_repairs_last_day{job="zookeeper",instance="a"}', values: '0x80'}
      - {series: 'tree_digest_differs{job="zookeeper",instance="a"}', values: '0x80'}
      - {series: 'file_damage_found{job="zookeeper",instance="a"}', values: '0x80'}
      - {series: 'file_damage_unrepaired{job="zookeeper",instance="a"}', values: '0x80'}
    alert_rule_test:
      - {eval_time: 18m, alertname: ZooKeeperDataNearLimit}
      - {eval_time: 18m, alertname: ZooKeeperWritesRefused}
      - {eval_time: 18m, alertname: ZooKeeperWatchesNearLimit}
      - {eval_time: 18m, alertname: ZooKeeperSequenceNumbersRunningOut}
      - {eval_time: 18m, alertname: ZooKeeperDiskNeedsPurge}
      - {eval_time: 18m, alertname: ZooKeeperNoRoomForSnapshot}
      - {eval_time: 18m, alertname: ZooKeeperFewerSnapshotsRetained}
      - {eval_time: 18m, alertname: ZooKeeperRepairWaiting}
      - {eval_time: 18m, alertname: ZooKeeperMemberRepaired}
      - {eval_time: 18m, alertname: ZooKeeperTreeStillDiffers}
      - {eval_time: 18m, alertname: ZooKeeperFileDamageFound}
      - {eval_time: 18m, alertname: ZooKeeperFileDamageUnrepaired}

  - name: only members that lack an existing protection raise alerts
    interval: 15s
    input_series:
      - {series: 'shared_protections{job="zookeeper",instance="a"}', values: '2x80'}
      - {series: 'shared_protections_ignored{job="zookeeper",instance="a"}', values: '1x80'}
      - {series: 'shared_settings_damaged{job="zookeeper",instance="a"}', values: '1x80'}
      - {series: 'app_quotas_full{job="zookeeper",instance="a"}', values: '1x80'}
      - {series: 'znode_count{job="zookeeper",instance="apache"}', values: '9x80'}
      - {series: 'znode_count{job="zookeeper",instance="b"}', values: '9x80'}
      - {series: 'refused_by_app_rules{job="zookeeper",instance="b"}', values: '0x80'}
      - {series: 'shared_protections{job="open",instance="c"}', values: '0x80'}
      - {series: 'znode_count{job="open",instance="d"}', values: '9x80'}
    alert_rule_test:
      - eval_time: 18m
        alertname: ZooKeeperProtectionNotEnforced
        exp_alerts:
          - exp_labels: {severity: critical, job: zookeeper, instance: a}
            exp_annotations: {summary: "a does not enforce the ensemble's rules, revocations or password"}
          - exp_labels: {severity: critical, job: zookeeper, instance: apache}
            exp_annotations: {summary: "apache does not enforce the ensemble's rules, revocations or password"}
      - eval_time: 18m
        alertname: ZooKeeperSharedSettingsDamaged
        exp_alerts:
          - exp_labels: {severity: critical, job: zookeeper, instance: a}
            exp_annotations: {summary: 'a has shared settings that something other than zkd config has changed'}
      - eval_time: 18m
        alertname: ZooKeeperApplicationQuotaFull
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: a}
            exp_annotations: {summary: 'zookeeper: an application cannot write, because its quota is full'}

  - name: only the host with a saturated event loop, lost lines, no inodes and lost files raises alerts
    interval: 15s
    input_series:
      - {series: 'event_loop_busy_ms{job="zookeeper",instance="a"}', values: '0+9000x80'}
      - {series: 'event_loop_busy_ms{job="zookeeper",instance="b"}', values: '0+13500x80'}
      - {series: 'log_lines_dropped{job="zookeeper",instance="a"}', values: '0x80'}
      - {series: 'log_lines_dropped{job="zookeeper",instance="b"}', values: '0x40 7x40'}
      - {series: 'disk_short_of_inodes{job="zookeeper",instance="a"}', values: '0x80'}
      - {series: 'disk_short_of_inodes{job="zookeeper",instance="b"}', values: '1x80'}
      - {series: 'needed_files_vanished{job="zookeeper",instance="a"}', values: '0x80'}
      - {series: 'needed_files_vanished{job="zookeeper",instance="b"}', values: '0x40 1x40'}
      - {series: 'membership_unsaved{job="zookeeper",instance="a"}', values: '0x80'}
      - {series: 'membership_unsaved{job="zookeeper",instance="b"}', values: '1x80'}
    alert_rule_test:
      - eval_time: 18m
        alertname: ZooKeeperEventLoopBusy
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b keeps its event loop busy 90% of the time, and more cores do not help'}
      - eval_time: 18m
        alertname: ZooKeeperLogLinesDropped
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b has lost log lines, which may include audit entries'}
      - eval_time: 18m
        alertname: ZooKeeperShortOfInodes
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b is running out of inodes on its disk'}
      - eval_time: 18m
        alertname: ZooKeeperNeededFileVanished
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: b}
            exp_annotations: {summary: 'another program has removed a file that b needed for its next start'}
      - eval_time: 18m
        alertname: ZooKeeperMembershipUnsaved
        exp_alerts:
          - exp_labels: {severity: critical, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b cannot save the current members, and would restart with the old ones'}

  - name: limits that are off raise no alert
    interval: 15s
    input_series:
      - {series: 'data_bytes{job="zookeeper",instance="a"}', values: '90x80'}
      - {series: 'data_max_bytes{job="zookeeper",instance="a"}', values: '0x80'}
      - {series: 'watch_memory_bytes{job="zookeeper",instance="a"}', values: '90x80'}
      - {series: 'watch_memory_max_bytes{job="zookeeper",instance="a"}', values: '0x80'}
    alert_rule_test:
      - {eval_time: 18m, alertname: ZooKeeperDataNearLimit}
      - {eval_time: 18m, alertname: ZooKeeperWatchesNearLimit}

  - name: a member at its limits, with a small and damaged disk
    interval: 15s
    input_series:
      - {series: 'data_bytes{job="zookeeper",instance="b"}', values: '90x80'}
      - {series: 'data_max_bytes{job="zookeeper",instance="b"}', values: '100x80'}
      - {series: 'refused_for_memory{job="zookeeper",instance="b"}', values: '0+5x80'}
      - {series: 'watch_memory_bytes{job="zookeeper",instance="b"}', values: '90x80'}
      - {series: 'watch_memory_max_bytes{job="zookeeper",instance="b"}', values: '100x80'}
      - {series: 'sequence_number_warnings{job="zookeeper",instance="b"}', values: '0x40 1x40'}
      - {series: 'disk_needs_purge{job="zookeeper",instance="b"}', values: '1x80'}
      - {series: 'disk_lacks_snapshot_room{job="zookeeper",instance="b"}', values: '1x80'}
      - {series: 'disk_retains_fewer_snapshots{job="zookeeper",instance="b"}', values: '1x80'}
      - {series: 'self_repair_in_progress{job="zookeeper",instance="b"}', values: '1x80'}
      - {series: 'self_repairs_last_day{job="zookeeper",instance="b"}', values: '1x80'}
      - {series: 'tree_digest_differs{job="zookeeper",instance="b"}', values: '1x80'}
      - {series: 'file_damage_found{job="zookeeper",instance="b"}', values: '1x80'}
      - {series: 'file_damage_unrepaired{job="zookeeper",instance="b"}', values: '1x80'}
    alert_rule_test:
      - eval_time: 18m
        alertname: ZooKeeperDataNearLimit
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b uses 90% of its limit for data'}
      - eval_time: 18m
        alertname: ZooKeeperWritesRefused
        exp_alerts:
          - exp_labels: {severity: critical, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b refuses writes that add data: the tree has reached dataMaxBytes'}
      - eval_time: 18m
        alertname: ZooKeeperWatchesNearLimit
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b uses 90% of its memory for watches'}
      - eval_time: 18m
        alertname: ZooKeeperSequenceNumbersRunningOut
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b has a znode that has used 90% of its sequence numbers'}
      - eval_time: 18m
        alertname: ZooKeeperDiskNeedsPurge
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b is filling its disk with snapshots and logs, and autopurge is off'}
      - eval_time: 18m
        alertname: ZooKeeperNoRoomForSnapshot
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b has no room on its disk for another snapshot'}
      - eval_time: 18m
        alertname: ZooKeeperFewerSnapshotsRetained
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b keeps fewer snapshots than autopurge.snapRetainCount, for lack of space'}
      - eval_time: 18m
        alertname: ZooKeeperRepairWaiting
        exp_alerts:
          - exp_labels: {severity: critical, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b is damaged, and is still waiting for the database of a leader'}
      - eval_time: 18m
        alertname: ZooKeeperMemberRepaired
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b has repaired itself in the last 24 hours: check its disk and memory'}
      - eval_time: 18m
        alertname: ZooKeeperTreeStillDiffers
        exp_alerts:
          - exp_labels: {severity: critical, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b has a tree that differs from the others, and has not repaired it'}
      - eval_time: 18m
        alertname: ZooKeeperFileDamageFound
        exp_alerts:
          - exp_labels: {severity: warning, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b has found a damaged file since it started: check its disk'}
      - eval_time: 18m
        alertname: ZooKeeperFileDamageUnrepaired
        exp_alerts:
          - exp_labels: {severity: critical, job: zookeeper, instance: b}
            exp_annotations: {summary: 'b would need a damaged file at its next start'}
