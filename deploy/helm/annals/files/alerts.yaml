# Alerts for Prometheus. The label `annals` names the cluster that a process belongs to: the chart's ServiceMonitor sets
# it, other configurations of Prometheus should too. docs/runbooks.md has a section for each.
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
          summary: Nobody leads the transactors of {{ $labels.annals }}, so nothing can be written
      - alert: AnnalsMemberMissing
        expr: >-
          max by (namespace, annals) (annals_raft_voters)
          > count by (namespace, annals) (annals_raft_is_leader)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A transactor of {{ $labels.annals }} has a vote and does not answer
      - alert: AnnalsNotReady
        expr: annals_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} is not ready; /readyz says why'
      - alert: AnnalsLeaderChanges
        expr: max by (namespace, annals) (increase(annals_raft_leader_changes_total[1h])) > 6
        labels: {severity: warning}
        annotations:
          summary: The transactors of {{ $labels.annals }} elect a leader again and again
      - alert: AnnalsFollowerBehind
        expr: annals_raft_follower_lag_entries > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Transactor {{ $labels.node }} of {{ $labels.annals }} does not keep up
      - alert: AnnalsPeerBehind
        expr: max by (namespace, annals, pod, instance) (annals_peer_lag_transactions) > 1000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Peer server {{ or $labels.pod $labels.instance }} answers with old data
      - alert: AnnalsPeerAlone
        expr: annals_peer_follows == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Peer server {{ or $labels.pod $labels.instance }} reaches no transactor
      - alert: AnnalsIndexFails
        expr: increase(annals_index_jobs_failed_total[30m]) > 2
        labels: {severity: warning}
        annotations:
          summary: Index jobs of {{ $labels.annals }} fail; writers are refused once novelty is full
      - alert: AnnalsNoveltyFull
        expr: annals_novelty_bytes > 0.8 * annals_novelty_max_bytes
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Writers of {{ $labels.annals }} are slowed down, and soon refused
      - alert: AnnalsDiskFilling
        expr: annals_disk_free_bytes < 0.3 * annals_disk_size_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Less than 30 % of the disk of {{ or $labels.pod $labels.instance }} is free
      - alert: AnnalsDiskFull
        expr: annals_disk_free_bytes < 0.1 * annals_disk_size_bytes
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Less than 10 % of the disk of {{ or $labels.pod $labels.instance }} is free
      - alert: AnnalsOpenFiles
        expr: annals_open_files > 0.8 * annals_open_files_max
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} may soon open no more files and connections'
      - alert: AnnalsCertificateEnds
        expr: annals_certificate_end_seconds - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A certificate of {{ or $labels.pod $labels.instance }} ends within two weeks
      - alert: AnnalsCertificateEndsSoon
        expr: annals_certificate_end_seconds - time() < 3 * 86400
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A certificate of {{ or $labels.pod $labels.instance }} ends within three days
      - alert: AnnalsCertificateRefused
        expr: increase(annals_certificate_reloads_failed_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: New certificate files of {{ or $labels.pod $labels.instance }} do not fit; the old ones stay in use
      - alert: AnnalsDataLoss
        expr: annals_errors_total{code="DATA_LOSS"} > 0
        labels: {severity: critical}
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} has met segments that are damaged or missing'
      - alert: AnnalsRestarts
        expr: changes(annals_start_time_seconds[30m]) > 2
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} ends and is started again and again'
      - alert: AnnalsVersionsDiffer
        expr: count by (namespace, annals) (count by (namespace, annals, version) (annals_build_info)) > 1
        for: 4h
        labels: {severity: warning}
        annotations:
          summary: An upgrade of {{ $labels.annals }} was not finished
      - alert: AnnalsBackupOld
        # Of kube-state-metrics. A job that has never succeeded has only the time at which it was made.
        expr: >-
          time() - (kube_cronjob_status_last_successful_time{cronjob=~".*annals.*-backup"}
          or kube_cronjob_created{cronjob=~".*annals.*-backup"}) > 36 * 3600
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.cronjob }} has not succeeded for a day and a half'
