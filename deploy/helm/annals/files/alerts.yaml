# Prometheus alerting rules. The `annals` label identifies the cluster that a process belongs to. The chart's monitors
# set it, and other scrape configurations should too. docs/runbooks.md has a section for each alert.
groups:
  - name: annals
    rules:
      - alert: AnnalsNoLeader
        # A transactor that is down exports nothing. A cluster therefore counts as 0 leaders if it has scrape targets or
        # had transactors in the last hour. The last line applies when Prometheus knows of no cluster at all.
        expr: >-
          (sum by (namespace, annals) (annals_raft_is_leader)
          or 0 * group by (namespace, annals) (up{annals!=""} or max_over_time(annals_raft_is_leader[1h]))) == 0
          or on () absent(annals_raft_is_leader)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: Cluster {{ $labels.annals }} has no leader and cannot accept writes
      - alert: AnnalsMemberMissing
        expr: >-
          max by (namespace, annals) (annals_raft_voters)
          > count by (namespace, annals) (annals_raft_is_leader)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A voting member of cluster {{ $labels.annals }} is not responding
      - alert: AnnalsNotReady
        expr: annals_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} is not ready; see /readyz for the reason'
      - alert: AnnalsDegraded
        # The omitted conditions have alerts of their own.
        expr: annals_condition{condition!~"catalog|data_loss|diverged|group|process|service|store_conflict"} == 1
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} reports the condition {{ $labels.condition }}; run `annals status`'
      - alert: AnnalsLeaderChanges
        expr: max by (namespace, annals) (increase(annals_raft_leader_changes_total[1h])) > 6
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.annals }} has frequent leader elections
      - alert: AnnalsFollowerBehind
        expr: annals_raft_follower_lag_entries > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Transactor {{ $labels.node }} of cluster {{ $labels.annals }} is lagging behind the leader
      - alert: AnnalsPeerBehind
        expr: max by (namespace, annals, pod, instance) (annals_peer_lag_transactions) > 1000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Peer server {{ or $labels.pod $labels.instance }} is serving stale data
      - alert: AnnalsPeerAlone
        expr: annals_peer_follows == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Peer server {{ or $labels.pod $labels.instance }} cannot reach any transactor
      - alert: AnnalsSlowQueries
        expr: >-
          histogram_quantile(0.99, sum by (namespace, annals, le) (rate(annals_query_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Over 1% of the queries in cluster {{ $labels.annals }} take more than a second; run `annals top`
      - alert: AnnalsIndexFails
        expr: increase(annals_index_jobs_failed_total[30m]) > 2
        labels: {severity: warning}
        annotations:
          summary: Index jobs in cluster {{ $labels.annals }} are failing; writes will be rejected when novelty reaches its limit
      - alert: AnnalsNoveltyFull
        expr: annals_novelty_bytes > 0.8 * annals_novelty_max_bytes
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Writes to cluster {{ $labels.annals }} are throttled and will soon be rejected
      - alert: AnnalsDiskFilling
        expr: annals_disk_free_bytes < 0.3 * annals_disk_size_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} has less than 30% free disk space'
      - alert: AnnalsDiskFull
        expr: annals_disk_free_bytes < 0.1 * annals_disk_size_bytes
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} has less than 10% free disk space'
      - alert: AnnalsOpenFiles
        expr: annals_open_files > 0.8 * annals_open_files_max
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} is close to its file descriptor limit'
      - alert: AnnalsCertificateEnds
        expr: annals_certificate_end_seconds - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A certificate of {{ or $labels.pod $labels.instance }} expires within 14 days
      - alert: AnnalsCertificateEndsSoon
        expr: annals_certificate_end_seconds - time() < 3 * 86400
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A certificate of {{ or $labels.pod $labels.instance }} expires within 3 days
      - alert: AnnalsCertificateRefused
        expr: increase(annals_certificate_reloads_failed_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} rejected its new certificate files and is still using the previous ones'
      - alert: AnnalsAuthenticationFails
        expr: sum by (namespace, annals, reason) (rate(annals_authentication_failures_total[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.annals }} is rejecting more than one credential per second ({{ $labels.reason }})
      - alert: AnnalsAuditRecordsLost
        # The second line covers a series that first appears with its first loss.
        expr: >-
          increase(annals_audit_dropped_total{reason="output"}[15m]) > 0
          or (annals_audit_dropped_total{reason="output"} > 0 unless annals_audit_dropped_total offset 15m)
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} could not write audit records'
      - alert: AnnalsDataLoss
        # A counter appears with its first error, which `increase` does not count.
        expr: >-
          annals_condition{condition="data_loss"} > 0
          or increase(annals_errors_total{code="DATA_LOSS"}[15m]) > 0
          or (annals_errors_total{code="DATA_LOSS"} > 0 unless annals_errors_total{code="DATA_LOSS"} offset 15m)
        labels: {severity: critical}
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} detected corrupt or missing segments'
      - alert: AnnalsDiverged
        expr: annals_condition{condition="diverged"} > 0
        labels: {severity: critical}
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} and another member have different histories; run `annals cluster status`'
      - alert: AnnalsStoreConflict
        expr: annals_condition{condition="store_conflict"} > 0
        labels: {severity: critical}
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} shares its store with a copy of its cluster, and has stopped collecting garbage'
      - alert: AnnalsRestarts
        expr: changes(annals_start_time_seconds[30m]) > 2
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} is restarting repeatedly'
      - alert: AnnalsVersionsDiffer
        expr: count by (namespace, annals) (count by (namespace, annals, version) (annals_build_info)) > 1
        for: 4h
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.annals }} is running mixed versions after an incomplete upgrade
      - alert: AnnalsUpgradeNotFinalized
        # 4 is the latest cluster version of this release.
        expr: max by (namespace, annals) (annals_cluster_version) < 6
        for: 24h
        labels: {severity: warning}
        annotations:
          summary: The upgrade of cluster {{ $labels.annals }} has not been finalized; run `annals cluster finalize`
      - alert: AnnalsBackupOld
        # Requires kube-state-metrics. For a CronJob that has never succeeded, the creation time is used.
        # The chart selects its own CronJob here. If you load this file directly, check that the name matches.
        expr: >-
          time() - (kube_cronjob_status_last_successful_time{cronjob=~".*annals.*-backup"}
          or kube_cronjob_created{cronjob=~".*annals.*-backup"}) > 36 * 3600
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.cronjob }} has not succeeded for 36 hours'
