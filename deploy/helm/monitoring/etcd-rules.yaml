# Alerts, as a file for Prometheus' rule_files. The chart makes its PrometheusRule from it.
groups:
  - name: etcd availability
    rules:
      - alert: EtcdMemberDown
        expr: 'up{job="etcd"} == 0'
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} is down'
          description: 'Prometheus has not reached this member for 3 minutes. A three-member cluster loses its quorum if another member fails.'
          runbook_url: 'deploy/manual/troubleshoot.md#a-member-is-down'
      - alert: EtcdQuorumLost
        expr: >-
          sum by (job) (up{job="etcd"} == bool 1) < (count by (job) (up{job="etcd"}) + 1) / 2
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.job }} has no quorum'
          description: 'Only {{ $value }} members answer. Nothing can be written until more of them are back.'
          runbook_url: 'deploy/manual/troubleshoot.md#no-leader'
      - alert: EtcdNoLeader
        expr: 'etcd_server_has_leader == 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} knows no leader'
          description: 'The member is cut off from the others, or they cannot agree.'
          runbook_url: 'deploy/manual/troubleshoot.md#no-leader'
      - alert: EtcdLeaderChangesOften
        expr: 'max by (job) (increase(etcd_server_leader_changes_seen_total[15m])) >= 4'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.job }} has changed leaders {{ $value }} times in 15 minutes'
          description: 'Heartbeats are late: check the disks, network and CPU usage of the members.'
          runbook_url: 'deploy/manual/troubleshoot.md#the-leader-changes-often'
      - alert: EtcdHeartbeatsLate
        expr: 'rate(etcd_server_heartbeat_send_failures_total[5m]) > 0.1'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} sends heartbeats late'
          description: 'The leader is overloaded, or waits for its disk. An election may follow.'
          runbook_url: 'deploy/manual/troubleshoot.md#the-leader-changes-often'
      - alert: EtcdCorrupt
        expr: 'etcd_server_healthcheck{name="data_corruption"} == 0'
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} reports damaged data'
          description: 'The CORRUPT alarm is raised. Find the member that differs before anything else.'
          runbook_url: 'deploy/manual/runbook-different-data.md'
      - alert: EtcdNoSpace
        expr: 'etcd_debugging_server_alarms{alarm_type="NOSPACE"} > 0'
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} refuses all puts'
          description: 'The NOSPACE alarm is raised. Make room or raise --quota-backend-bytes, and then disarm it.'
          runbook_url: 'deploy/manual/runbook-no-space.md#the-quota-is-reached'
      - alert: EtcdMembersDiffer
        expr: 'etcd_member_checksum_disputed > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} has other data than another member'
          description: 'The members cannot tell which data are right, and clients may read either. Run etcdctl doctor before anything else.'
          runbook_url: 'deploy/manual/runbook-different-data.md'
      - alert: EtcdDisputedDataReplaced
        expr: 'etcd_member_kept_data{directory=~".*disputed.*"} > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} had other data than another member, and has kept them in {{ $labels.directory }}'
          description: 'A snapshot has replaced them, so the members may agree on the wrong data. Check that no key is missing or older, and delete that directory.'
          runbook_url: 'deploy/manual/runbook-kept-data.md'
      - alert: EtcdMemberBehind
        expr: 'etcd_server_proposals_applied_total < ignoring (instance, pod) group_left max without (instance, pod) (etcd_server_proposals_applied_total offset 5m)'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} lacks entries that others applied five minutes ago'
          description: 'It runs, but does not replicate, so the cluster can take one failure less. Check its disk and its log.'
          runbook_url: 'deploy/manual/failures.md#a-full-or-stalled-disk'
  - name: etcd speed
    rules:
      - alert: EtcdLogSyncSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le)
          (rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} waits {{ $value | humanizeDuration }} for its disk'
          description: 'This is the p99 latency of Raft log syncs. A healthy value is 10 ms.'
          runbook_url: 'deploy/manual/troubleshoot.md#a-slow-disk'
      - alert: EtcdDiskHangs
        expr: 'etcd_member_log_write_seconds > 10'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'A write to the log of {{ $labels.instance }} has hung for {{ $value | humanizeDuration }}'
          description: 'The member runs, but stores nothing. The latency of syncs shows this only once the write ends.'
          runbook_url: 'deploy/manual/troubleshoot.md#a-slow-disk'
      - alert: EtcdStorageErrors
        expr: 'delta(etcd_rocksdb_background_errors_total[15m]) > 0'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'Background writes of {{ $labels.instance }} have failed'
          description: 'The member keeps running. Check its disk and its log.'
          runbook_url: 'deploy/manual/failures.md#a-full-or-stalled-disk'
      - alert: EtcdCommitSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le)
          (rate(etcd_disk_backend_commit_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} commits in {{ $value | humanizeDuration }}'
          description: 'This is the p99 latency of backend commits. A healthy value is 25 ms.'
          runbook_url: 'deploy/manual/troubleshoot.md#a-slow-disk'
      - alert: EtcdPeerSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, To, le)
          (rate(etcd_network_peer_round_trip_time_seconds_bucket[5m]))) > 0.15
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} and {{ $labels.To }} are {{ $value | humanizeDuration }} apart'
          description: 'The default election timeout is meant for round trips far below 100 ms.'
          runbook_url: 'deploy/manual/troubleshoot.md#the-leader-changes-often'
      - alert: EtcdProposalsFail
        expr: 'increase(etcd_server_proposals_failed_total[15m]) > 5'
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} writes failed on {{ $labels.instance }} in 15 minutes'
          description: 'They were proposed while there was no leader, or timed out.'
          runbook_url: 'deploy/manual/troubleshoot.md#requests-are-slow-or-fail'
      - alert: EtcdProposalsPile
        expr: 'etcd_server_proposals_pending > 100'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} writes wait on {{ $labels.instance }}'
          description: 'The cluster takes writes more slowly than clients send them.'
          runbook_url: 'deploy/manual/troubleshoot.md#requests-are-slow-or-fail'
      - alert: EtcdApplyBehind
        expr: 'etcd_server_proposals_committed_total - etcd_server_proposals_applied_total > 5000'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} is {{ $value }} entries behind'
          description: 'The member applies entries more slowly than the cluster commits them.'
          runbook_url: 'deploy/manual/troubleshoot.md#requests-are-slow-or-fail'
      - alert: EtcdCallsFail
        expr: >-
          sum by (job, instance, grpc_service, grpc_method)
          (rate(grpc_server_handled_total{grpc_service=~"etcdserverpb.*", grpc_type="unary",
          grpc_code=~"Unknown|DeadlineExceeded|ResourceExhausted|Internal|Unavailable|DataLoss"}[5m]))
          / (sum by (job, instance, grpc_service, grpc_method)
          (rate(grpc_server_handled_total{grpc_service=~"etcdserverpb.*", grpc_type="unary"}[5m]))
          > 0) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value | humanizePercentage }} of {{ $labels.grpc_method }} fail on {{ $labels.instance }}'
          description: 'Only server-side errors are counted.'
          runbook_url: 'deploy/manual/troubleshoot.md#requests-are-slow-or-fail'
  - name: etcd room
    rules:
      - alert: EtcdDataDamaged
        expr: 'etcd_state_damaged > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} has values that it cannot read'
          description: 'It cannot recover them from other members. Its log names the keys.'
          runbook_url: 'deploy/manual/runbook-damaged-data.md'
      - alert: EtcdDataKeptAside
        expr: 'etcd_member_kept_data{directory!~".*disputed.*"} > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has kept its earlier data in {{ $labels.directory }}'
          description: 'It has taken the data of another member. Check that no key is missing or older, and delete that directory.'
          runbook_url: 'deploy/manual/runbook-kept-data.md'
      - alert: EtcdFileUnusable
        expr: 'etcd_member_unusable_files > 0'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} would not start again'
          description: 'It cannot use its files for {{ $labels.kind }}. Its log has the reason.'
          runbook_url: 'deploy/manual/troubleshoot.md#a-file-would-stop-the-next-start'
      - alert: EtcdAuditLinesDropped
        expr: 'increase(etcd_audit_dropped_lines_total[15m]) > 0'
        labels:
          severity: warning
        annotations:
          summary: 'The audit log of {{ $labels.instance }} has lost lines'
          description: 'Its file cannot be written, or is too slow. The requests were served all the same.'
          runbook_url: 'deploy/manual/audit-log.md'
      - alert: EtcdAuditLogSlow
        expr: 'increase(etcd_audit_early_responses_total[15m]) > 0'
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has responded before its audit log had the lines'
          description: 'Its file or pipe is too slow, so a crash can lose lines.'
          runbook_url: 'deploy/manual/audit-log.md'
      - alert: EtcdDiskNearlyFull
        expr: 'etcd_member_disk_free_bytes < 256 * 1024 * 1024'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has only {{ $value | humanize1024 }}B of disk space left'
          description: 'Delete other files on that disk, or enlarge it. The member needs no restart.'
          runbook_url: 'deploy/manual/runbook-no-space.md#the-disk-is-full'
      - alert: EtcdDiskFull
        expr: 'etcd_member_disk_free_bytes < 48 * 1024 * 1024'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'The disk of {{ $labels.instance }} is full'
          description: 'The member keeps running, but soon stops replicating. Make room; it needs no restart.'
          runbook_url: 'deploy/manual/runbook-no-space.md#the-disk-is-full'
      - alert: EtcdMemoryShort
        expr: 'etcd_budget_waiting > 0'
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'Requests wait for memory on {{ $labels.instance }}'
          description: 'The pool {{ $labels.pool }} has been full for 15 minutes. Limit the expensive clients, or add memory.'
          runbook_url: 'deploy/manual/troubleshoot.md#requests-are-slow-or-fail'
      - alert: EtcdDatabaseNearlyFull
        expr: 'etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes > 0.85'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has used {{ $value | humanizePercentage }} of its quota'
          description: 'At the quota every write is refused and the NOSPACE alarm is raised. Compact, or raise --quota-backend-bytes.'
          runbook_url: 'deploy/manual/runbook-no-space.md#the-quota-is-reached'
      - alert: EtcdDatabaseFillsSoon
        expr: >-
          predict_linear(etcd_mvcc_db_total_size_in_bytes[4h], 4 * 3600) >
          etcd_server_quota_backend_bytes
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} will be full in four hours'
          description: 'Find the clients that write the most, and check that the history is compacted.'
          runbook_url: 'deploy/manual/runbook-no-space.md#the-quota-is-reached'
      - alert: EtcdPrefixNearlyFull
        expr: >-
          etcd_budget_prefix_keys / (etcd_budget_prefix_max_keys > 0) > 0.9 or
          etcd_budget_prefix_bytes / (etcd_budget_prefix_max_bytes > 0) > 0.9
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.prefix }} has used {{ $value | humanizePercentage }} of its quota'
          description: 'At the quota, puts that grow the prefix are refused. Delete keys, or raise its limits.'
          runbook_url: 'deploy/manual/tenant-limits.md#quotas'
      - alert: EtcdPrefixHistoryFillsStore
        expr: >-
          etcd_budget_prefix_history_bytes / ignoring (prefix) group_left () (etcd_server_quota_backend_bytes > 0) > 0.1
          and ignoring (prefix) etcd_mvcc_db_total_size_in_use_in_bytes / etcd_server_quota_backend_bytes > 0.85
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'The history of {{ $labels.prefix }} takes {{ $value | humanizePercentage }} of the quota of {{ $labels.instance }}'
          description: 'From nine tenths of the quota on, puts to this prefix are refused. Compact, and lower its bytes-per-second.'
          runbook_url: 'deploy/manual/tenant-limits.md#history'
      - alert: EtcdDescriptorsNearlyGone
        expr: 'process_open_fds{job="etcd"} / process_max_fds{job="etcd"} > 0.8'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has {{ $value | humanizePercentage }} of its files open'
          description: 'At the limit new connections are rejected (LimitNOFILE= in the unit).'
          runbook_url: 'deploy/manual/troubleshoot.md#too-many-open-files'
  - name: etcd certificates
    rules:
      - alert: EtcdCertificateExpiresSoon
        expr: 'etcd_tls_certificate_expiration_timestamp_seconds - time() < 21 * 86400'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'A certificate in --{{ $labels.file }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}'
          description: 'After that, new connections fail. Replace the file; the member needs no restart.'
          runbook_url: 'deploy/manual/certificates.md#renew-a-certificate'
      - alert: EtcdCertificateNearlyExpired
        expr: 'etcd_tls_certificate_expiration_timestamp_seconds - time() < 3 * 86400'
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: 'A certificate in --{{ $labels.file }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}'
          description: 'After that, new connections fail. Replace the file; the member needs no restart.'
          runbook_url: 'deploy/manual/certificates.md#renew-a-certificate'
  - name: etcd backup
    rules:
      - alert: EtcdBackupIsBehind
        expr: 'etcd_backup_lag_seconds > 300'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'The backup of {{ $labels.instance }} lacks the last {{ $value | humanizeDuration }}'
          description: 'These changes cannot be restored. The log of the leader has the cause.'
          runbook_url: 'deploy/manual/runbook-backup.md'
      - alert: EtcdBackupHasNoUploader
        expr: 'max without (instance, pod) (etcd_backup_is_uploader) == 0'
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: 'No member uploads the backup'
          description: 'Only the leader does. Give every member the --backup-url.'
          runbook_url: 'deploy/manual/runbook-backup.md'
      - alert: EtcdBackupHasGap
        expr: 'increase(etcd_backup_gaps_total[1h]) > 0 or time() - (etcd_backup_gap_timestamp_seconds > 0) < 86400'
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'The backup of {{ $labels.instance }} has a new gap'
          description: 'Uploads have failed for too long, or objects were deleted or damaged. The states in the gap cannot be restored.'
          runbook_url: 'deploy/manual/continuous-backup.md#when-the-bucket-fails'
      - alert: EtcdBackupHasOldGap
        expr: 'time() - (etcd_backup_gap_timestamp_seconds > 0) >= 86400'
        for: 1m
        labels:
          severity: info
        annotations:
          summary: 'The backup of {{ $labels.instance }} has a gap within its retention'
          description: 'The states in it cannot be restored. This ends once the retention has passed.'
          runbook_url: 'deploy/manual/continuous-backup.md#when-the-bucket-fails'
      - alert: EtcdBackupIsFailing
        expr: 'etcd_backup_failing_seconds > 300'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'A step of the backup keeps failing on {{ $labels.instance }}'
          description: 'A leader cannot make a base, merge or expire; a follower could not continue the archive. Its log has the cause.'
          runbook_url: 'deploy/manual/runbook-backup.md'
      - alert: EtcdBackupIsOffOnMember
        expr: '(etcd_server_is_learner == 0 unless etcd_backup_is_uploader) and ignoring (instance, pod) etcd_backup_is_uploader'
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has no --backup-url'
          description: 'While it leads, nothing is backed up. Give it the settings of the other members.'
          runbook_url: 'deploy/manual/runbook-backup.md'
      - alert: EtcdBackupSettingsDiffer
        expr: 'count without (url_hash, key, retention) (count without (instance, pod) (etcd_backup_info)) > 1'
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'The members differ in the URL, key or retention of the backup'
          description: 'What can be restored depends on who leads. etcdctl doctor names the members.'
          runbook_url: 'deploy/manual/runbook-backup.md'
      - alert: EtcdBackupRetentionShrinks
        expr: 'etcd_backup_shorter_retention_timestamp_seconds > 0'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} will delete history of the backup within a day'
          description: 'Its --backup-retention is shorter than that of the archive. If that is a mistake, correct it.'
          runbook_url: 'deploy/manual/continuous-backup.md#retention'
