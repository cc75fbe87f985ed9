{{- with .Values.job.args }}
{{- $me := dict "root" $ "name" "job" "component" "operation" "member" $.Values.job.member }}
{{- $member := $.Values.job.member }}
{{- $claims := dict "backups" (include "annals.backupClaim" $) "member" (and $member (printf "data-%s" $member)) }}
{{- if $.Values.job.recovery }}
{{- /* Without the backup volume, which may be in another zone than the member's. */}}
{{- $_ := set $claims "backups" "" }}
{{- $_ := set $claims "recovery" (printf "%s-recovery" (include "annals.fullname" $)) }}
{{- end }}
{{- $mounts := list }}
{{- range $name, $claim := $claims }}
{{- if $claim }}
{{- $mounts = append $mounts (dict "name" $name "mountPath" (printf "/%s" $name) "readOnly" (eq $name "member")) }}
{{- end }}
{{- end }}
{{- $step := dict "name" "annals" "arguments" . }}
{{- if $claims.recovery }}
# Holds the clone of a member and its access rules between Jobs. No other pod mounts it.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "annals.metadata" (dict "root" $ "name" "recovery" "component" "operation") | nindent 2 }}
spec:
  accessModes: [ReadWriteOnce]
  {{- with include "annals.transactor.storageClass" $ }}
  storageClassName: {{ include "annals.className" . | quote }}
  {{- end }}
  resources:
    requests:
      storage: {{ $.Values.transactor.persistence.size }}
---
{{- end }}
# Runs one command with the backup or recovery volume mounted. The servers mount neither, and the image has no shell.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "annals.metadata" $me | nindent 2 }}
spec:
  backoffLimit: 0
  template:
    metadata:
      {{- include "annals.podMetadata" $me | nindent 6 }}
    spec:
      {{- include "annals.pod" $me | nindent 6 }}
      {{- include "annals.steps" (dict "root" $ "component" $me.component "steps" (list $step) "mounts" $mounts) | nindent 6 }}
      volumes:
        {{- include "annals.volumes" (dict "root" $ "identity" "admin") | nindent 8 }}
        {{- range $name, $claim := $claims }}
        {{- if $claim }}
        - name: {{ $name }}
          persistentVolumeClaim:
            claimName: {{ $claim }}
        {{- end }}
        {{- end }}
{{- end }}
