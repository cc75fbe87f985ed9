{{- with .Values.monitoring }}
{{- if .serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "annals.metadata" (dict "root" $ "labels" .serviceMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "annals.selector" (dict "root" $) | nindent 6 }}
  namespaceSelector:
    matchNames: [{{ include "annals.namespace" $ }}]
  endpoints:
    # Only the headless Services expose this port, so each pod is scraped once.
    - port: health
      path: /metrics
      interval: {{ .serviceMonitor.interval }}
      relabelings:
        - {targetLabel: annals, replacement: {{ include "annals.fullname" $ }}}
{{- end }}
{{- if .podMonitor.enabled }}
{{- if .serviceMonitor.enabled }}
{{- fail "monitoring: enable either serviceMonitor or podMonitor; with both, every pod would be counted twice" }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "annals.metadata" (dict "root" $ "labels" .podMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "annals.selector" (dict "root" $) | nindent 6 }}
  namespaceSelector:
    matchNames: [{{ include "annals.namespace" $ }}]
  podMetricsEndpoints:
    - port: health
      path: /metrics
      interval: {{ .podMonitor.interval | default "30s" }}
      relabelings:
        - {targetLabel: annals, replacement: {{ include "annals.fullname" $ }}}
{{- end }}
{{- if .rules.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "annals.metadata" (dict "root" $ "labels" .rules.labels) | nindent 2 }}
spec:
  {{- $rules := $.Files.Get "files/alerts.yaml" }}
  {{- /* The chart's monitors set known labels, so the alert can fire for this release even if it has no targets. */}}
  {{- if or .serviceMonitor.enabled .podMonitor.enabled }}
  {{- $own := printf "absent(annals_raft_is_leader{namespace=%q, annals=%q})" (include "annals.namespace" $) (include "annals.fullname" $) }}
  {{- $rules = replace "on () absent(annals_raft_is_leader)" $own $rules }}
  {{- end }}
  {{- /* The file can only guess the name of the CronJob. */}}
  {{- if $.Values.backup.enabled }}
  {{- $own := printf `namespace=%q, cronjob="%s-backup"` (include "annals.namespace" $) (include "annals.fullname" $) }}
  {{- $rules = replace `cronjob=~".*annals.*-backup"` $own $rules }}
  {{- end }}
  {{- $rules | nindent 2 }}
{{- end }}
{{- if .dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "annals.metadata" (dict "root" $ "name" "dashboard" "labels" .dashboard.labels) | nindent 2 }}
data:
  annals.json: |
    {{- $.Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
{{- end }}
