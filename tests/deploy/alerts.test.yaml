# Each alert on a series that raises it, then a healthy cluster, on which none is raised. Only names and labels are
# compared. test_alerts.py passes each case to promtool, which evaluates the rules once a minute.
tests:
  - interval: 1m
    input_series:
      - {series: 'annals_raft_is_leader{namespace="db", annals="annals", pod="a"}', values: 0x10}
    alert_rule_test:
      - {alertname: AnnalsNoLeader, eval_time: 2m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, severity: critical}}]}
  - interval: 1m
    input_series:
      - {series: 'other', values: 1x10}
    alert_rule_test:
      - {alertname: AnnalsNoLeader, eval_time: 2m, exp_alerts: [{exp_labels: {severity: critical}}]}
  - name: one of two clusters is down, and its targets fail
    interval: 1m
    input_series:
      - {series: 'annals_raft_is_leader{namespace="db", annals="staging", pod="a"}', values: 1x200}
      - {series: 'up{namespace="db", annals="staging", pod="a"}', values: 1x200}
      - {series: 'up{namespace="db", annals="annals", pod="b"}', values: 0x200}
      - {series: 'up{namespace="db", job="other"}', values: 0x200}
    alert_rule_test:
      - {alertname: AnnalsNoLeader, eval_time: 3h, exp_alerts: [{exp_labels: {namespace: db, annals: annals, severity: critical}}]}
  - name: one of two clusters is down, and its targets have disappeared
    interval: 1m
    input_series:
      - {series: 'annals_raft_is_leader{namespace="staging", annals="annals", pod="a"}', values: 1x200}
      - {series: 'annals_raft_is_leader{namespace="db", annals="annals", pod="a"}', values: 1x5 stale}
    alert_rule_test:
      - {alertname: AnnalsNoLeader, eval_time: 4m, exp_alerts: []}
      - {alertname: AnnalsNoLeader, eval_time: 8m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, severity: critical}}]}
      - {alertname: AnnalsNoLeader, eval_time: 2h, exp_alerts: []}
  - name: the only cluster is down, which is one alert
    interval: 1m
    input_series:
      - {series: 'up{namespace="db", annals="annals", pod="a"}', values: 0x10}
    alert_rule_test:
      - {alertname: AnnalsNoLeader, eval_time: 2m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, severity: critical}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_raft_is_leader{namespace="db", annals="annals", pod="a"}', values: 1x20}
      - {series: 'annals_raft_voters{namespace="db", annals="annals", pod="a"}', values: 3x20}
    alert_rule_test:
      - {alertname: AnnalsMemberMissing, eval_time: 10m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, severity: warning}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_ready{namespace="db", annals="annals", pod="a"}', values: 0x20}
    alert_rule_test:
      - {alertname: AnnalsNotReady, eval_time: 10m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, pod: a, severity: warning}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_condition{namespace="db", annals="annals", pod="a", condition="disk"}', values: 1x20}
      - {series: 'annals_condition{namespace="db", annals="annals", pod="b", condition="service"}', values: 1x20}
      - {series: 'annals_condition{namespace="db", annals="annals", pod="c", condition="diverged"}', values: 1x20}
      - {series: 'annals_condition{namespace="db", annals="annals", pod="d", condition="store_conflict"}', values: 1x20}
    alert_rule_test:
      - {alertname: AnnalsDegraded, eval_time: 2m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, pod: a, condition: disk, severity: warning}}]}
      - {alertname: AnnalsDiverged, eval_time: 0m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, pod: c, condition: diverged, severity: critical}}]}
      - {alertname: AnnalsStoreConflict, eval_time: 0m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, pod: d, condition: store_conflict, severity: critical}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_raft_leader_changes_total{namespace="db", annals="annals", pod="a"}', values: 0+1x20}
    alert_rule_test:
      - {alertname: AnnalsLeaderChanges, eval_time: 15m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, severity: warning}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_raft_follower_lag_entries{namespace="db", annals="annals", pod="a", node="3"}', values: 20000x20}
    alert_rule_test:
      - {alertname: AnnalsFollowerBehind, eval_time: 10m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, pod: a, node: "3", severity: warning}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_peer_lag_transactions{namespace="db", annals="annals", pod="a", database="shop"}', values: 2000x20}
    alert_rule_test:
      - {alertname: AnnalsPeerBehind, eval_time: 10m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, pod: a, severity: warning}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_peer_follows{namespace="db", annals="annals", pod="a"}', values: 0x20}
    alert_rule_test:
      - {alertname: AnnalsPeerAlone, eval_time: 10m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, pod: a, severity: warning}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_query_seconds_bucket{namespace="db", annals="annals", pod="a", le="1"}', values: 0+95x20}
      - {series: 'annals_query_seconds_bucket{namespace="db", annals="annals", pod="a", le="5"}', values: 0+100x20}
      - {series: 'annals_query_seconds_bucket{namespace="db", annals="annals", pod="a", le="+Inf"}', values: 0+100x20}
    alert_rule_test:
      - {alertname: AnnalsSlowQueries, eval_time: 15m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, severity: warning}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_index_jobs_failed_total{namespace="db", annals="annals", pod="a"}', values: 0+1x20}
    alert_rule_test:
      - {alertname: AnnalsIndexFails, eval_time: 10m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, pod: a, severity: warning}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_novelty_bytes{namespace="db", annals="annals", pod="a"}', values: 90x20}
      - {series: 'annals_novelty_max_bytes{namespace="db", annals="annals", pod="a"}', values: 100x20}
    alert_rule_test:
      - {alertname: AnnalsNoveltyFull, eval_time: 10m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, pod: a, severity: critical}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_disk_free_bytes{namespace="db", annals="annals", pod="a"}', values: 25x20}
      - {series: 'annals_disk_size_bytes{namespace="db", annals="annals", pod="a"}', values: 100x20}
    alert_rule_test:
      - {alertname: AnnalsDiskFilling, eval_time: 10m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, pod: a, severity: warning}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_disk_free_bytes{namespace="db", annals="annals", pod="a"}', values: 5x20}
      - {series: 'annals_disk_size_bytes{namespace="db", annals="annals", pod="a"}', values: 100x20}
    alert_rule_test:
      - {alertname: AnnalsDiskFull, eval_time: 10m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, pod: a, severity: critical}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_open_files{namespace="db", annals="annals", pod="a"}', values: 90x20}
      - {series: 'annals_open_files_max{namespace="db", annals="annals", pod="a"}', values: 100x20}
    alert_rule_test:
      - {alertname: AnnalsOpenFiles, eval_time: 10m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, pod: a, severity: warning}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_certificate_end_seconds{namespace="db", annals="annals", pod="a", certificate="own"}', values: 864000x20}
    alert_rule_test:
      - {alertname: AnnalsCertificateEnds, eval_time: 10m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, pod: a, certificate: own, severity: warning}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_certificate_end_seconds{namespace="db", annals="annals", pod="a", certificate="own"}', values: 86400x20}
    alert_rule_test:
      - {alertname: AnnalsCertificateEndsSoon, eval_time: 10m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, pod: a, certificate: own, severity: critical}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_certificate_reloads_failed_total{namespace="db", annals="annals", pod="a"}', values: 0+1x20}
    alert_rule_test:
      - {alertname: AnnalsCertificateRefused, eval_time: 10m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, pod: a, severity: warning}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_errors_total{namespace="db", annals="annals", pod="a", code="DATA_LOSS"}', values: 1x20}
    alert_rule_test:
      - {alertname: AnnalsDataLoss, eval_time: 10m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, pod: a, code: DATA_LOSS, severity: critical}}]}
      - {alertname: AnnalsDataLoss, eval_time: 20m, exp_alerts: []}
  - interval: 1m
    input_series:
      - {series: 'annals_condition{namespace="db", annals="annals", pod="a", condition="data_loss"}', values: 1x20}
    alert_rule_test:
      - {alertname: AnnalsDataLoss, eval_time: 20m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, pod: a, condition: data_loss, severity: critical}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_start_time_seconds{namespace="db", annals="annals", pod="a"}', values: 0+60x20}
    alert_rule_test:
      - {alertname: AnnalsRestarts, eval_time: 10m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, pod: a, severity: warning}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_authentication_failures_total{namespace="db", annals="annals", pod="a", reason="expired"}', values: 0+120x20}
    alert_rule_test:
      - {alertname: AnnalsAuthenticationFails, eval_time: 20m, exp_alerts: [{exp_labels: {namespace: db, annals: annals, reason: expired, severity: warning}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_audit_dropped_total{pod="a", reason="output"}', values: _x20 3x30 4x5}
    alert_rule_test:
      - {alertname: AnnalsAuditRecordsLost, eval_time: 25m, exp_alerts: [{exp_labels: {pod: a, reason: output, severity: warning}}]}
      - {alertname: AnnalsAuditRecordsLost, eval_time: 45m, exp_alerts: []}
      - {alertname: AnnalsAuditRecordsLost, eval_time: 55m, exp_alerts: [{exp_labels: {pod: a, reason: output, severity: warning}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_build_info{namespace="db", annals="annals", pod="a", version="1"}', values: 1x400}
      - {series: 'annals_build_info{namespace="db", annals="annals", pod="b", version="2"}', values: 1x400}
    alert_rule_test:
      - {alertname: AnnalsVersionsDiffer, eval_time: 5h, exp_alerts: [{exp_labels: {namespace: db, annals: annals, severity: warning}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_cluster_version{namespace="db", annals="annals", pod="a"}', values: 1x1500}
      - {series: 'annals_cluster_version{namespace="db", annals="finalized", pod="b"}', values: 6x1500}
    alert_rule_test:
      - {alertname: AnnalsUpgradeNotFinalized, eval_time: 25h, exp_alerts: [{exp_labels: {namespace: db, annals: annals, severity: warning}}]}
  - interval: 1m
    input_series:
      - {series: 'kube_cronjob_status_last_successful_time{namespace="db", cronjob="annals-backup"}', values: 0x3000}
    alert_rule_test:
      - {alertname: AnnalsBackupOld, eval_time: 37h, exp_alerts: [{exp_labels: {namespace: db, cronjob: annals-backup, severity: critical}}]}
  - name: backups that never succeeded
    interval: 1m
    input_series:
      - {series: 'kube_cronjob_created{namespace="db", cronjob="annals-backup"}', values: 0x3000}
    alert_rule_test:
      - {alertname: AnnalsBackupOld, eval_time: 37h, exp_alerts: [{exp_labels: {namespace: db, cronjob: annals-backup, severity: critical}}]}
  - interval: 1m
    input_series:
      - {series: 'annals_raft_is_leader{namespace="db", annals="annals", pod="a"}', values: 1x400}
      - {series: 'annals_raft_voters{namespace="db", annals="annals", pod="a"}', values: 1x400}
      - {series: 'annals_ready{namespace="db", annals="annals", pod="a"}', values: 1x400}
      - {series: 'annals_raft_leader_changes_total{namespace="db", annals="annals", pod="a"}', values: 1x400}
      - {series: 'annals_raft_follower_lag_entries{namespace="db", annals="annals", pod="a"}', values: 3x400}
      - {series: 'annals_peer_lag_transactions{namespace="db", annals="annals", pod="a"}', values: 2x400}
      - {series: 'annals_peer_follows{namespace="db", annals="annals", pod="a"}', values: 1x400}
      - {series: 'annals_index_jobs_failed_total{namespace="db", annals="annals", pod="a"}', values: 1x400}
      - {series: 'annals_novelty_bytes{namespace="db", annals="annals", pod="a"}', values: 30x400}
      - {series: 'annals_novelty_max_bytes{namespace="db", annals="annals", pod="a"}', values: 100x400}
      - {series: 'annals_disk_free_bytes{namespace="db", annals="annals", pod="a"}', values: 60x400}
      - {series: 'annals_disk_size_bytes{namespace="db", annals="annals", pod="a"}', values: 100x400}
      - {series: 'annals_query_seconds_bucket{namespace="db", annals="annals", pod="a", le="1"}', values: 0+999x400}
      - {series: 'annals_query_seconds_bucket{namespace="db", annals="annals", pod="a", le="+Inf"}', values: 0+1000x400}
      - {series: 'annals_open_files{namespace="db", annals="annals", pod="a"}', values: 10x400}
      - {series: 'annals_open_files_max{namespace="db", annals="annals", pod="a"}', values: 100x400}
      - {series: 'annals_certificate_end_seconds{namespace="db", annals="annals", pod="a"}', values: 8640000x400}
      - {series: 'annals_certificate_reloads_failed_total{namespace="db", annals="annals", pod="a"}', values: 0x400}
      - {series: 'annals_start_time_seconds{namespace="db", annals="annals", pod="a"}', values: 5x400}
      - {series: 'annals_build_info{namespace="db", annals="annals", pod="a"}', values: 1x400}
      - {series: 'annals_errors_total{namespace="db", annals="annals", pod="a", code="CONFIG"}', values: 0+1x400}
      - {series: 'annals_authentication_failures_total{namespace="db", annals="annals", pod="a", reason="expired"}', values: 0+10x400}
      - {series: 'annals_audit_dropped_total{namespace="db", annals="annals", pod="a", reason="rate_limit"}', values: 0+1x400}
      - {series: 'kube_cronjob_status_last_successful_time{cronjob="annals-backup"}', values: 0+60x400}
      - {series: 'kube_cronjob_created{cronjob="annals-backup"}', values: -1000000x400}
    alert_rule_test:
      - {alertname: AnnalsNoLeader, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsMemberMissing, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsNotReady, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsDegraded, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsLeaderChanges, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsFollowerBehind, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsPeerBehind, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsPeerAlone, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsSlowQueries, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsIndexFails, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsNoveltyFull, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsDiskFilling, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsDiskFull, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsOpenFiles, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsCertificateEnds, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsCertificateEndsSoon, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsCertificateRefused, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsAuthenticationFails, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsAuditRecordsLost, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsDataLoss, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsDiverged, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsStoreConflict, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsRestarts, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsVersionsDiffer, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsUpgradeNotFinalized, eval_time: 6h, exp_alerts: []}
      - {alertname: AnnalsBackupOld, eval_time: 6h, exp_alerts: []}
