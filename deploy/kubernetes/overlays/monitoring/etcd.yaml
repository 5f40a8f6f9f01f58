# Generated from deploy/helm by `cargo xtask deploy-check --render`, with `--set metrics.serviceMonitor.enabled=true,metrics.prometheusRule.enabled=true --set metrics.dashboard.enabled=true,tls.enabled=true --show-only templates/monitoring.yaml`. Checksum: 32d4ba8633022fba
---
# Source: etcd/templates/monitoring.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: etcd-dashboard
  namespace: "etcd"
  labels:
    app.kubernetes.io/name: etcd
    grafana_dashboard: "1"
data:
  etcd-dashboard.json: |
    {"annotations":{"list":[]},"editable":true,"graphTooltip":1,"links":[],"panels":[{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":0},"id":1,"panels":[],"title":"Health","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Members that have a leader, out of all reachable members.","fieldConfig":{"defaults":{"thresholds":{"mode":"absolute","steps":[{"color":"green","value":null}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":6,"x":0,"y":1},"id":2,"options":{"reduceOptions":{"calcs":["lastNotNull"],"fields":"","values":false}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"sum(etcd_server_has_leader{job=~\"$job\", instance=~\"$instance\"})","legendFormat":"with a leader","refId":"A"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"count(etcd_server_has_leader{job=~\"$job\", instance=~\"$instance\"})","legendFormat":"members","refId":"B"}],"title":"Members with a leader","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"The member that leads now.","fieldConfig":{"defaults":{"thresholds":{"mode":"absolute","steps":[{"color":"green","value":null}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":6,"x":6,"y":1},"id":3,"options":{"reduceOptions":{"calcs":["lastNotNull"],"fields":"","values":false},"textMode":"name"},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"etcd_server_is_leader{job=~\"$job\", instance=~\"$instance\"} == 1","legendFormat":"{{instance}}","refId":"A"}],"title":"Leader","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"A stable cluster has none.","fieldConfig":{"defaults":{"thresholds":{"mode":"absolute","steps":[{"color":"green","value":null}]},"unit":"short"},"overrides":[]},"gridPos":{"h":4,"w":6,"x":12,"y":1},"id":4,"options":{"reduceOptions":{"calcs":["lastNotNull"],"fields":"","values":false}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"max(increase(etcd_server_leader_changes_seen_total{job=~\"$job\", instance=~\"$instance\"}[1h]))","legendFormat":"changes","refId":"A"}],"title":"Leader changes in an hour","type":"stat"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"At 100 % every write is refused.","fieldConfig":{"defaults":{"max":1,"min":0,"thresholds":{"mode":"absolute","steps":[{"color":"green","value":null},{"color":"orange","value":0.7},{"color":"red","value":0.85}]},"unit":"percentunit"},"overrides":[]},"gridPos":{"h":4,"w":6,"x":18,"y":1},"id":5,"options":{"reduceOptions":{"calcs":["lastNotNull"],"fields":"","values":false}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"max(etcd_mvcc_db_total_size_in_bytes{job=~\"$job\", instance=~\"$instance\"} / etcd_server_quota_backend_bytes{job=~\"$job\", instance=~\"$instance\"})","legendFormat":"used","refId":"A"}],"title":"Quota used","type":"gauge"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":5},"id":6,"panels":[],"title":"Calls","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Unary calls by method.","fieldConfig":{"defaults":{"unit":"ops"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":6},"id":7,"options":{"legend":{"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"sum by (grpc_method) (rate(grpc_server_started_total{job=~\"$job\", instance=~\"$instance\", grpc_type=\"unary\"}[$__rate_interval]))","legendFormat":"{{grpc_method}}","refId":"A"}],"title":"Calls a second","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Failed calls, by method and code.","fieldConfig":{"defaults":{"unit":"ops"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":6},"id":8,"options":{"legend":{"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"sum by (grpc_method, grpc_code) (rate(grpc_server_handled_total{job=~\"$job\", instance=~\"$instance\", grpc_code!~\"OK|Canceled|NotFound\"}[$__rate_interval]))","legendFormat":"{{grpc_method}}: {{grpc_code}}","refId":"A"}],"title":"Failed calls a second","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Watches and lease keep-alives that are open now.","fieldConfig":{"defaults":{"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":14},"id":9,"options":{"legend":{"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"sum by (grpc_method) (grpc_server_started_total{job=~\"$job\", instance=~\"$instance\", grpc_type=\"bidi_stream\"}) - sum by (grpc_method) (grpc_server_handled_total{job=~\"$job\", instance=~\"$instance\", grpc_type=\"bidi_stream\"})","legendFormat":"{{grpc_method}}","refId":"A"}],"title":"Open streams","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"The payload of gRPC messages.","fieldConfig":{"defaults":{"unit":"Bps"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":14},"id":10,"options":{"legend":{"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"sum by (instance) (rate(etcd_network_client_grpc_sent_bytes_total{job=~\"$job\", instance=~\"$instance\"}[$__rate_interval]))","legendFormat":"{{instance}} sent","refId":"A"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"sum by (instance) (rate(etcd_network_client_grpc_received_bytes_total{job=~\"$job\", instance=~\"$instance\"}[$__rate_interval]))","legendFormat":"{{instance}} received","refId":"B"}],"title":"Bytes to and from clients","type":"timeseries"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":22},"id":11,"panels":[],"title":"Consensus","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"The rates of committed and applied proposals.","fieldConfig":{"defaults":{"unit":"ops"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":23},"id":12,"options":{"legend":{"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"sum by (instance) (rate(etcd_server_proposals_committed_total{job=~\"$job\", instance=~\"$instance\"}[$__rate_interval]))","legendFormat":"{{instance}} committed","refId":"A"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"sum by (instance) (rate(etcd_server_proposals_applied_total{job=~\"$job\", instance=~\"$instance\"}[$__rate_interval]))","legendFormat":"{{instance}} applied","refId":"B"}],"title":"Proposals a second","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Both are near zero in a healthy cluster.","fieldConfig":{"defaults":{"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":23},"id":13,"options":{"legend":{"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"etcd_server_proposals_pending{job=~\"$job\", instance=~\"$instance\"}","legendFormat":"{{instance}} waiting","refId":"A"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"sum by (instance) (rate(etcd_server_proposals_failed_total{job=~\"$job\", instance=~\"$instance\"}[$__rate_interval]))","legendFormat":"{{instance}} failed a second","refId":"B"}],"title":"Waiting and failed proposals","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"The label To is the peer's member id.","fieldConfig":{"defaults":{"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":31},"id":14,"options":{"legend":{"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"histogram_quantile(0.99, sum by (instance, To, le) (rate(etcd_network_peer_round_trip_time_seconds_bucket{job=~\"$job\", instance=~\"$instance\"}[$__rate_interval])))","legendFormat":"{{instance}} to {{To}}","refId":"A"}],"title":"Round trip between members, p99","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"The leader sends, the others answer.","fieldConfig":{"defaults":{"unit":"Bps"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":31},"id":15,"options":{"legend":{"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"sum by (instance, To) (rate(etcd_network_peer_sent_bytes_total{job=~\"$job\", instance=~\"$instance\"}[$__rate_interval]))","legendFormat":"{{instance}} to {{To}}","refId":"A"}],"title":"Bytes between members","type":"timeseries"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":39},"id":16,"panels":[],"title":"Disk","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"How long the raft log's syncs take. Every write waits for one; a healthy value is 10 ms.","fieldConfig":{"defaults":{"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":40},"id":17,"options":{"legend":{"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"histogram_quantile(0.99, sum by (instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~\"$job\", instance=~\"$instance\"}[$__rate_interval])))","legendFormat":"{{instance}}","refId":"A"}],"title":"Log sync, p99","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"How long commits of the state take; a healthy value is 25 ms.","fieldConfig":{"defaults":{"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":40},"id":18,"options":{"legend":{"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"histogram_quantile(0.99, sum by (instance, le) (rate(etcd_disk_backend_commit_duration_seconds_bucket{job=~\"$job\", instance=~\"$instance\"}[$__rate_interval])))","legendFormat":"{{instance}}","refId":"A"}],"title":"Commit, p99","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"What counts against the quota.","fieldConfig":{"defaults":{"unit":"bytes"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":48},"id":19,"options":{"legend":{"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"etcd_mvcc_db_total_size_in_bytes{job=~\"$job\", instance=~\"$instance\"}","legendFormat":"{{instance}} allocated","refId":"A"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"etcd_mvcc_db_total_size_in_use_in_bytes{job=~\"$job\", instance=~\"$instance\"}","legendFormat":"{{instance}} in use","refId":"B"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"etcd_server_quota_backend_bytes{job=~\"$job\", instance=~\"$instance\"}","legendFormat":"{{instance}} quota","refId":"C"}],"title":"Database size","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Unbounded growth means that the history is not being compacted.","fieldConfig":{"defaults":{"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":48},"id":20,"options":{"legend":{"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"etcd_debugging_mvcc_keys_total{job=~\"$job\", instance=~\"$instance\"}","legendFormat":"{{instance}} keys","refId":"A"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"etcd_debugging_mvcc_current_revision{job=~\"$job\", instance=~\"$instance\"} - etcd_debugging_mvcc_compact_revision{job=~\"$job\", instance=~\"$instance\"}","legendFormat":"{{instance}} revisions kept","refId":"B"}],"title":"Keys and revisions","type":"timeseries"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":56},"id":21,"panels":[],"title":"Work","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Operations that the store carried out.","fieldConfig":{"defaults":{"unit":"ops"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":57},"id":22,"options":{"legend":{"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"sum by (instance) (rate(etcd_mvcc_put_total{job=~\"$job\", instance=~\"$instance\"}[$__rate_interval]))","legendFormat":"{{instance}} puts","refId":"A"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"sum by (instance) (rate(etcd_mvcc_delete_total{job=~\"$job\", instance=~\"$instance\"}[$__rate_interval]))","legendFormat":"{{instance}} deletes","refId":"B"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"sum by (instance) (rate(etcd_mvcc_range_total{job=~\"$job\", instance=~\"$instance\"}[$__rate_interval]))","legendFormat":"{{instance}} ranges","refId":"C"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"sum by (instance) (rate(etcd_mvcc_txn_total{job=~\"$job\", instance=~\"$instance\"}[$__rate_interval]))","legendFormat":"{{instance}} txns","refId":"D"}],"title":"Keys written, deleted and read","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Watchers that are behind (unsynced) are still reading history.","fieldConfig":{"defaults":{"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":57},"id":23,"options":{"legend":{"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"etcd_debugging_mvcc_watcher_total{job=~\"$job\", instance=~\"$instance\"}","legendFormat":"{{instance}}","refId":"A"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"etcd_debugging_mvcc_slow_watcher_total{job=~\"$job\", instance=~\"$instance\"}","legendFormat":"{{instance}} behind","refId":"B"}],"title":"Watchers","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"Resident memory of each member.","fieldConfig":{"defaults":{"unit":"bytes"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":65},"id":24,"options":{"legend":{"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"process_resident_memory_bytes{job=~\"$job\", instance=~\"$instance\"}","legendFormat":"{{instance}}","refId":"A"}],"title":"Memory","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"CPU cores in use.","fieldConfig":{"defaults":{"unit":"short"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":65},"id":25,"options":{"legend":{"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"sum by (instance) (rate(process_cpu_seconds_total{job=~\"$job\", instance=~\"$instance\"}[$__rate_interval]))","legendFormat":"{{instance}}","refId":"A"}],"title":"CPU time","type":"timeseries"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":73},"id":26,"panels":[],"title":"Tenants","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"The ten prefixes that are nearest to max-bytes, and to max-keys.","fieldConfig":{"defaults":{"unit":"percentunit"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":74},"id":27,"options":{"legend":{"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"topk(10, max by (prefix) (etcd_budget_prefix_bytes{job=~\"$job\", instance=~\"$instance\"} / (etcd_budget_prefix_max_bytes{job=~\"$job\", instance=~\"$instance\"} \u003e 0)))","legendFormat":"{{prefix}}, bytes","refId":"A"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"topk(10, max by (prefix) (etcd_budget_prefix_keys{job=~\"$job\", instance=~\"$instance\"} / (etcd_budget_prefix_max_keys{job=~\"$job\", instance=~\"$instance\"} \u003e 0)))","legendFormat":"{{prefix}}, keys","refId":"B"}],"title":"Quotas of prefixes used","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"The ten limited prefixes with the most replaced and deleted values that are not compacted.","fieldConfig":{"defaults":{"unit":"bytes"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":74},"id":28,"options":{"legend":{"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"topk(10, max by (prefix) (etcd_budget_prefix_history_bytes{job=~\"$job\", instance=~\"$instance\"}))","legendFormat":"{{prefix}}","refId":"A"}],"title":"History of prefixes","type":"timeseries"},{"collapsed":false,"gridPos":{"h":1,"w":24,"x":0,"y":82},"id":29,"panels":[],"title":"Backup, free space and certificates","type":"row"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"How long changes have waited to be restorable, beyond --backup-interval. It is empty without a continuous backup.","fieldConfig":{"defaults":{"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":83},"id":30,"options":{"legend":{"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"etcd_backup_lag_seconds{job=~\"$job\", instance=~\"$instance\"}","legendFormat":"{{instance}}","refId":"A"}],"title":"Backup lag","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"How far back the continuous backup can restore.","fieldConfig":{"defaults":{"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":83},"id":31,"options":{"legend":{"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"time() - (etcd_backup_oldest_restorable_timestamp_seconds{job=~\"$job\", instance=~\"$instance\"} \u003e 0)","legendFormat":"{{instance}}","refId":"A"}],"title":"Restorable past","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"On the fuller of each member's disks.","fieldConfig":{"defaults":{"unit":"bytes"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":0,"y":91},"id":32,"options":{"legend":{"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"etcd_member_disk_free_bytes{job=~\"$job\", instance=~\"$instance\"}","legendFormat":"{{instance}}","refId":"A"}],"title":"Free disk space","type":"timeseries"},{"datasource":{"type":"prometheus","uid":"${datasource}"},"description":"The first of each member's certificates. It is empty without TLS.","fieldConfig":{"defaults":{"unit":"s"},"overrides":[]},"gridPos":{"h":8,"w":12,"x":12,"y":91},"id":33,"options":{"legend":{"displayMode":"list","placement":"bottom","showLegend":true},"tooltip":{"mode":"multi","sort":"desc"}},"targets":[{"datasource":{"type":"prometheus","uid":"${datasource}"},"expr":"min by (instance) (etcd_tls_certificate_expiration_timestamp_seconds{job=~\"$job\", instance=~\"$instance\"}) - time()","legendFormat":"{{instance}}","refId":"A"}],"title":"Time until a certificate expires","type":"timeseries"}],"refresh":"30s","schemaVersion":39,"tags":["etcd"],"templating":{"list":[{"current":{},"hide":0,"label":"Data source","name":"datasource","query":"prometheus","type":"datasource"},{"current":{},"datasource":{"type":"prometheus","uid":"${datasource}"},"definition":"label_values(etcd_server_has_leader, job)","hide":0,"includeAll":true,"label":"Job","multi":true,"name":"job","query":{"query":"label_values(etcd_server_has_leader, job)","refId":"job"},"refresh":2,"sort":1,"type":"query"},{"current":{},"datasource":{"type":"prometheus","uid":"${datasource}"},"definition":"label_values(etcd_server_has_leader{job=~\"$job\"}, instance)","hide":0,"includeAll":true,"label":"Member","multi":true,"name":"instance","query":{"query":"label_values(etcd_server_has_leader{job=~\"$job\"}, instance)","refId":"instance"},"refresh":2,"sort":1,"type":"query"}]},"time":{"from":"now-1h","to":"now"},"timezone":"","title":"etcd","uid":"etcd-rust","version":1}
---
# Source: etcd/templates/monitoring.yaml
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: etcd
  namespace: "etcd"
  labels:
    app.kubernetes.io/name: etcd
    release: kube-prometheus-stack
spec:
  groups:
  - name: etcd availability
    rules:
    - alert: EtcdMemberDown
      annotations:
        description: Prometheus has not reached this member for 3 minutes. A three-member
          cluster loses its quorum if another member fails.
        runbook_url: deploy/manual/troubleshoot.md#a-member-is-down
        summary: '{{ $labels.instance }} is down'
      expr: up{job="etcd"} == 0
      for: 3m
      labels:
        severity: warning
    - alert: EtcdQuorumLost
      annotations:
        description: Only {{ $value }} members answer. Nothing can be written until
          more of them are back.
        runbook_url: deploy/manual/troubleshoot.md#no-leader
        summary: '{{ $labels.job }} has no quorum'
      expr: sum by (job) (up{job="etcd"} == bool 1) < (count by (job) (up{job="etcd"})
        + 1) / 2
      for: 1m
      labels:
        severity: critical
    - alert: EtcdNoLeader
      annotations:
        description: The member is cut off from the others, or they cannot agree.
        runbook_url: deploy/manual/troubleshoot.md#no-leader
        summary: '{{ $labels.instance }} knows no leader'
      expr: etcd_server_has_leader == 0
      for: 1m
      labels:
        severity: critical
    - alert: EtcdLeaderChangesOften
      annotations:
        description: 'Heartbeats are late: check the disks, network and CPU usage of
          the members.'
        runbook_url: deploy/manual/troubleshoot.md#the-leader-changes-often
        summary: '{{ $labels.job }} has changed leaders {{ $value }} times in 15 minutes'
      expr: max by (job) (increase(etcd_server_leader_changes_seen_total[15m])) >= 4
      for: 5m
      labels:
        severity: warning
    - alert: EtcdHeartbeatsLate
      annotations:
        description: The leader is overloaded, or waits for its disk. An election may
          follow.
        runbook_url: deploy/manual/troubleshoot.md#the-leader-changes-often
        summary: '{{ $labels.instance }} sends heartbeats late'
      expr: rate(etcd_server_heartbeat_send_failures_total[5m]) > 0.1
      for: 10m
      labels:
        severity: warning
    - alert: EtcdCorrupt
      annotations:
        description: The CORRUPT alarm is raised. Find the member that differs before
          anything else.
        runbook_url: deploy/manual/runbook-different-data.md
        summary: '{{ $labels.instance }} reports damaged data'
      expr: etcd_server_healthcheck{name="data_corruption"} == 0
      labels:
        severity: critical
    - alert: EtcdNoSpace
      annotations:
        description: The NOSPACE alarm is raised. Make room or raise --quota-backend-bytes,
          and then disarm it.
        runbook_url: deploy/manual/runbook-no-space.md#the-quota-is-reached
        summary: '{{ $labels.instance }} refuses all puts'
      expr: etcd_debugging_server_alarms{alarm_type="NOSPACE"} > 0
      labels:
        severity: critical
    - alert: EtcdMembersDiffer
      annotations:
        description: The members cannot tell which data are right, and clients may read
          either. Run etcdctl doctor before anything else.
        runbook_url: deploy/manual/runbook-different-data.md
        summary: '{{ $labels.instance }} has other data than another member'
      expr: etcd_member_checksum_disputed > 0
      for: 1m
      labels:
        severity: critical
    - alert: EtcdDisputedDataReplaced
      annotations:
        description: A snapshot has replaced them, so the members may agree on the wrong
          data. Check that no key is missing or older, and delete that directory.
        runbook_url: deploy/manual/runbook-kept-data.md
        summary: '{{ $labels.instance }} had other data than another member, and has
          kept them in {{ $labels.directory }}'
      expr: etcd_member_kept_data{directory=~".*disputed.*"} > 0
      for: 1m
      labels:
        severity: critical
    - alert: EtcdMemberBehind
      annotations:
        description: It runs, but does not replicate, so the cluster can take one failure
          less. Check its disk and its log.
        runbook_url: deploy/manual/failures.md#a-full-or-stalled-disk
        summary: '{{ $labels.instance }} lacks entries that others applied five minutes
          ago'
      expr: etcd_server_proposals_applied_total < ignoring (instance, pod) group_left
        max without (instance, pod) (etcd_server_proposals_applied_total offset 5m)
      for: 5m
      labels:
        severity: warning
  - name: etcd speed
    rules:
    - alert: EtcdLogSyncSlow
      annotations:
        description: This is the p99 latency of Raft log syncs. A healthy value is 10
          ms.
        runbook_url: deploy/manual/troubleshoot.md#a-slow-disk
        summary: '{{ $labels.instance }} waits {{ $value | humanizeDuration }} for its
          disk'
      expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m])))
        > 0.25
      for: 10m
      labels:
        severity: warning
    - alert: EtcdDiskHangs
      annotations:
        description: The member runs, but stores nothing. The latency of syncs shows
          this only once the write ends.
        runbook_url: deploy/manual/troubleshoot.md#a-slow-disk
        summary: A write to the log of {{ $labels.instance }} has hung for {{ $value
          | humanizeDuration }}
      expr: etcd_member_log_write_seconds > 10
      for: 1m
      labels:
        severity: critical
    - alert: EtcdStorageErrors
      annotations:
        description: The member keeps running. Check its disk and its log.
        runbook_url: deploy/manual/failures.md#a-full-or-stalled-disk
        summary: Background writes of {{ $labels.instance }} have failed
      expr: delta(etcd_rocksdb_background_errors_total[15m]) > 0
      for: 1m
      labels:
        severity: warning
    - alert: EtcdCommitSlow
      annotations:
        description: This is the p99 latency of backend commits. A healthy value is
          25 ms.
        runbook_url: deploy/manual/troubleshoot.md#a-slow-disk
        summary: '{{ $labels.instance }} commits in {{ $value | humanizeDuration }}'
      expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(etcd_disk_backend_commit_duration_seconds_bucket[5m])))
        > 0.25
      for: 10m
      labels:
        severity: warning
    - alert: EtcdPeerSlow
      annotations:
        description: The default election timeout is meant for round trips far below
          100 ms.
        runbook_url: deploy/manual/troubleshoot.md#the-leader-changes-often
        summary: '{{ $labels.instance }} and {{ $labels.To }} are {{ $value | humanizeDuration
          }} apart'
      expr: histogram_quantile(0.99, sum by (job, instance, To, le) (rate(etcd_network_peer_round_trip_time_seconds_bucket[5m])))
        > 0.15
      for: 10m
      labels:
        severity: warning
    - alert: EtcdProposalsFail
      annotations:
        description: They were proposed while there was no leader, or timed out.
        runbook_url: deploy/manual/troubleshoot.md#requests-are-slow-or-fail
        summary: '{{ $value }} writes failed on {{ $labels.instance }} in 15 minutes'
      expr: increase(etcd_server_proposals_failed_total[15m]) > 5
      labels:
        severity: warning
    - alert: EtcdProposalsPile
      annotations:
        description: The cluster takes writes more slowly than clients send them.
        runbook_url: deploy/manual/troubleshoot.md#requests-are-slow-or-fail
        summary: '{{ $value }} writes wait on {{ $labels.instance }}'
      expr: etcd_server_proposals_pending > 100
      for: 5m
      labels:
        severity: warning
    - alert: EtcdApplyBehind
      annotations:
        description: The member applies entries more slowly than the cluster commits
          them.
        runbook_url: deploy/manual/troubleshoot.md#requests-are-slow-or-fail
        summary: '{{ $labels.instance }} is {{ $value }} entries behind'
      expr: etcd_server_proposals_committed_total - etcd_server_proposals_applied_total
        > 5000
      for: 5m
      labels:
        severity: warning
    - alert: EtcdCallsFail
      annotations:
        description: Only server-side errors are counted.
        runbook_url: deploy/manual/troubleshoot.md#requests-are-slow-or-fail
        summary: '{{ $value | humanizePercentage }} of {{ $labels.grpc_method }} fail
          on {{ $labels.instance }}'
      expr: sum by (job, instance, grpc_service, grpc_method) (rate(grpc_server_handled_total{grpc_service=~"etcdserverpb.*",
        grpc_type="unary", grpc_code=~"Unknown|DeadlineExceeded|ResourceExhausted|Internal|Unavailable|DataLoss"}[5m]))
        / (sum by (job, instance, grpc_service, grpc_method) (rate(grpc_server_handled_total{grpc_service=~"etcdserverpb.*",
        grpc_type="unary"}[5m])) > 0) > 0.05
      for: 10m
      labels:
        severity: warning
  - name: etcd room
    rules:
    - alert: EtcdDataDamaged
      annotations:
        description: It cannot recover them from other members. Its log names the keys.
        runbook_url: deploy/manual/runbook-damaged-data.md
        summary: '{{ $labels.instance }} has values that it cannot read'
      expr: etcd_state_damaged > 0
      for: 1m
      labels:
        severity: critical
    - alert: EtcdDataKeptAside
      annotations:
        description: It has taken the data of another member. Check that no key is missing
          or older, and delete that directory.
        runbook_url: deploy/manual/runbook-kept-data.md
        summary: '{{ $labels.instance }} has kept its earlier data in {{ $labels.directory
          }}'
      expr: etcd_member_kept_data{directory!~".*disputed.*"} > 0
      for: 5m
      labels:
        severity: warning
    - alert: EtcdFileUnusable
      annotations:
        description: It cannot use its files for {{ $labels.kind }}. Its log has the
          reason.
        runbook_url: deploy/manual/troubleshoot.md#a-file-would-stop-the-next-start
        summary: '{{ $labels.instance }} would not start again'
      expr: etcd_member_unusable_files > 0
      for: 1m
      labels:
        severity: warning
    - alert: EtcdAuditLinesDropped
      annotations:
        description: Its file cannot be written, or is too slow. The requests were served
          all the same.
        runbook_url: deploy/manual/audit-log.md
        summary: The audit log of {{ $labels.instance }} has lost lines
      expr: increase(etcd_audit_dropped_lines_total[15m]) > 0
      labels:
        severity: warning
    - alert: EtcdAuditLogSlow
      annotations:
        description: Its file or pipe is too slow, so a crash can lose lines.
        runbook_url: deploy/manual/audit-log.md
        summary: '{{ $labels.instance }} has responded before its audit log had the
          lines'
      expr: increase(etcd_audit_early_responses_total[15m]) > 0
      labels:
        severity: warning
    - alert: EtcdDiskNearlyFull
      annotations:
        description: Delete other files on that disk, or enlarge it. The member needs
          no restart.
        runbook_url: deploy/manual/runbook-no-space.md#the-disk-is-full
        summary: '{{ $labels.instance }} has only {{ $value | humanize1024 }}B of disk
          space left'
      expr: etcd_member_disk_free_bytes < 256 * 1024 * 1024
      for: 5m
      labels:
        severity: warning
    - alert: EtcdDiskFull
      annotations:
        description: The member keeps running, but soon stops replicating. Make room;
          it needs no restart.
        runbook_url: deploy/manual/runbook-no-space.md#the-disk-is-full
        summary: The disk of {{ $labels.instance }} is full
      expr: etcd_member_disk_free_bytes < 48 * 1024 * 1024
      for: 1m
      labels:
        severity: critical
    - alert: EtcdMemoryShort
      annotations:
        description: The pool {{ $labels.pool }} has been full for 15 minutes. Limit
          the expensive clients, or add memory.
        runbook_url: deploy/manual/troubleshoot.md#requests-are-slow-or-fail
        summary: Requests wait for memory on {{ $labels.instance }}
      expr: etcd_budget_waiting > 0
      for: 15m
      labels:
        severity: warning
    - alert: EtcdDatabaseNearlyFull
      annotations:
        description: At the quota every write is refused and the NOSPACE alarm is raised.
          Compact, or raise --quota-backend-bytes.
        runbook_url: deploy/manual/runbook-no-space.md#the-quota-is-reached
        summary: '{{ $labels.instance }} has used {{ $value | humanizePercentage }}
          of its quota'
      expr: etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes > 0.85
      for: 10m
      labels:
        severity: warning
    - alert: EtcdDatabaseFillsSoon
      annotations:
        description: Find the clients that write the most, and check that the history
          is compacted.
        runbook_url: deploy/manual/runbook-no-space.md#the-quota-is-reached
        summary: '{{ $labels.instance }} will be full in four hours'
      expr: predict_linear(etcd_mvcc_db_total_size_in_bytes[4h], 4 * 3600) > etcd_server_quota_backend_bytes
      for: 30m
      labels:
        severity: warning
    - alert: EtcdPrefixNearlyFull
      annotations:
        description: At the quota, puts that grow the prefix are refused. Delete keys,
          or raise its limits.
        runbook_url: deploy/manual/tenant-limits.md#quotas
        summary: '{{ $labels.prefix }} has used {{ $value | humanizePercentage }} of
          its quota'
      expr: etcd_budget_prefix_keys / (etcd_budget_prefix_max_keys > 0) > 0.9 or etcd_budget_prefix_bytes
        / (etcd_budget_prefix_max_bytes > 0) > 0.9
      for: 10m
      labels:
        severity: warning
    - alert: EtcdPrefixHistoryFillsStore
      annotations:
        description: From nine tenths of the quota on, puts to this prefix are refused.
          Compact, and lower its bytes-per-second.
        runbook_url: deploy/manual/tenant-limits.md#history
        summary: The history of {{ $labels.prefix }} takes {{ $value | humanizePercentage
          }} of the quota of {{ $labels.instance }}
      expr: etcd_budget_prefix_history_bytes / ignoring (prefix) group_left () (etcd_server_quota_backend_bytes
        > 0) > 0.1 and ignoring (prefix) etcd_mvcc_db_total_size_in_use_in_bytes / etcd_server_quota_backend_bytes
        > 0.85
      for: 1m
      labels:
        severity: warning
    - alert: EtcdDescriptorsNearlyGone
      annotations:
        description: At the limit new connections are rejected (LimitNOFILE= in the
          unit).
        runbook_url: deploy/manual/troubleshoot.md#too-many-open-files
        summary: '{{ $labels.instance }} has {{ $value | humanizePercentage }} of its
          files open'
      expr: process_open_fds{job="etcd"} / process_max_fds{job="etcd"} > 0.8
      for: 10m
      labels:
        severity: warning
  - name: etcd certificates
    rules:
    - alert: EtcdCertificateExpiresSoon
      annotations:
        description: After that, new connections fail. Replace the file; the member
          needs no restart.
        runbook_url: deploy/manual/certificates.md#renew-a-certificate
        summary: A certificate in --{{ $labels.file }} of {{ $labels.instance }} expires
          in {{ $value | humanizeDuration }}
      expr: etcd_tls_certificate_expiration_timestamp_seconds - time() < 21 * 86400
      for: 10m
      labels:
        severity: warning
    - alert: EtcdCertificateNearlyExpired
      annotations:
        description: After that, new connections fail. Replace the file; the member
          needs no restart.
        runbook_url: deploy/manual/certificates.md#renew-a-certificate
        summary: A certificate in --{{ $labels.file }} of {{ $labels.instance }} expires
          in {{ $value | humanizeDuration }}
      expr: etcd_tls_certificate_expiration_timestamp_seconds - time() < 3 * 86400
      for: 10m
      labels:
        severity: critical
  - name: etcd backup
    rules:
    - alert: EtcdBackupIsBehind
      annotations:
        description: These changes cannot be restored. The log of the leader has the
          cause.
        runbook_url: deploy/manual/runbook-backup.md
        summary: The backup of {{ $labels.instance }} lacks the last {{ $value | humanizeDuration
          }}
      expr: etcd_backup_lag_seconds > 300
      for: 1m
      labels:
        severity: critical
    - alert: EtcdBackupHasNoUploader
      annotations:
        description: Only the leader does. Give every member the --backup-url.
        runbook_url: deploy/manual/runbook-backup.md
        summary: No member uploads the backup
      expr: max without (instance, pod) (etcd_backup_is_uploader) == 0
      for: 10m
      labels:
        severity: critical
    - alert: EtcdBackupHasGap
      annotations:
        description: Uploads have failed for too long, or objects were deleted or damaged.
          The states in the gap cannot be restored.
        runbook_url: deploy/manual/continuous-backup.md#when-the-bucket-fails
        summary: The backup of {{ $labels.instance }} has a new gap
      expr: increase(etcd_backup_gaps_total[1h]) > 0 or time() - (etcd_backup_gap_timestamp_seconds
        > 0) < 86400
      for: 1m
      labels:
        severity: warning
    - alert: EtcdBackupHasOldGap
      annotations:
        description: The states in it cannot be restored. This ends once the retention
          has passed.
        runbook_url: deploy/manual/continuous-backup.md#when-the-bucket-fails
        summary: The backup of {{ $labels.instance }} has a gap within its retention
      expr: time() - (etcd_backup_gap_timestamp_seconds > 0) >= 86400
      for: 1m
      labels:
        severity: info
    - alert: EtcdBackupIsFailing
      annotations:
        description: A leader cannot make a base, merge or expire; a follower could
          not continue the archive. Its log has the cause.
        runbook_url: deploy/manual/runbook-backup.md
        summary: A step of the backup keeps failing on {{ $labels.instance }}
      expr: etcd_backup_failing_seconds > 300
      for: 10m
      labels:
        severity: warning
    - alert: EtcdBackupIsOffOnMember
      annotations:
        description: While it leads, nothing is backed up. Give it the settings of the
          other members.
        runbook_url: deploy/manual/runbook-backup.md
        summary: '{{ $labels.instance }} has no --backup-url'
      expr: (etcd_server_is_learner == 0 unless etcd_backup_is_uploader) and ignoring
        (instance, pod) etcd_backup_is_uploader
      for: 15m
      labels:
        severity: warning
    - alert: EtcdBackupSettingsDiffer
      annotations:
        description: What can be restored depends on who leads. etcdctl doctor names
          the members.
        runbook_url: deploy/manual/runbook-backup.md
        summary: The members differ in the URL, key or retention of the backup
      expr: count without (url_hash, key, retention) (count without (instance, pod)
        (etcd_backup_info)) > 1
      for: 15m
      labels:
        severity: warning
    - alert: EtcdBackupRetentionShrinks
      annotations:
        description: Its --backup-retention is shorter than that of the archive. If
          that is a mistake, correct it.
        runbook_url: deploy/manual/continuous-backup.md#retention
        summary: '{{ $labels.instance }} will delete history of the backup within a
          day'
      expr: etcd_backup_shorter_retention_timestamp_seconds > 0
      for: 1m
      labels:
        severity: critical
---
# Source: etcd/templates/monitoring.yaml
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: etcd
  namespace: "etcd"
  labels:
    app.kubernetes.io/name: etcd
    release: kube-prometheus-stack
spec:
  # The label's value becomes the series' job, by which the rules and the dashboard find them.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      etcd-rust/statefulset: etcd
  endpoints:
    # Only the headless Service has this port, so each member is scraped once.
    - port: metrics
      path: /metrics
      interval: 15s
      relabelings:
        - {action: keep, sourceLabels: [__meta_kubernetes_pod_name], regex: "etcd-[0-6]"}
