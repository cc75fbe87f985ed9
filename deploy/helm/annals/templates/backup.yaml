{{- define "annals.backup.bindPod" -}}
{{- $me := dict "root" .root "component" "backup" }}
{{- $steps := list (dict "name" "bind" "arguments" (list "--version")) -}}
metadata:
  {{- include "annals.podMetadata" $me | nindent 2 }}
spec:
  {{- include "annals.pod" $me | nindent 2 }}
  {{- include "annals.steps" (dict "root" .root "component" $me.component "steps" $steps "mounts" (list (dict "name" "backups" "mountPath" "/backups"))) | nindent 2 }}
  volumes:
    {{- include "annals.volumes" (dict "root" .root "identity" "admin") | nindent 4 }}
    - name: backups
      persistentVolumeClaim:
        claimName: {{ .claim }}
{{- end }}

{{- with .Values.backup }}
{{- if .enabled }}
{{- $me := dict "root" $ "name" "backup" "component" "backup" }}
{{- $claim := include "annals.backupClaim" $ }}
{{- $to := .destination | default "/backups" }}
{{- $mounts := and $claim (list (dict "name" "backups" "mountPath" "/backups")) }}
{{- $steps := list (dict "name" "copy" "arguments" (list "backup" "--all" $to)) }}
{{- if .verify }}
{{- $steps = append $steps (dict "name" "verify" "arguments" (list "verify" $to)) }}
{{- end }}
{{- /* Prune last, so that old restore points are deleted only after the new backup has succeeded. */}}
{{- if .keep }}
{{- $steps = append $steps (dict "name" "prune" "arguments" (list "backup" "prune" $to "--keep" (toString (int .keep)))) }}
{{- end }}
{{- if not (or .destination .persistence.existingClaim) }}
{{- $installed := lookup "v1" "PersistentVolumeClaim" (include "annals.namespace" $) $claim }}
{{- /*
The class is immutable, so `global.storageClass` applies only to a new claim. An annotation records it, because the spec
may hold the cluster's default instead: if the chart rendered that, a rollback would try to remove it.
*/}}
{{- $key := "annals.internal/global-storage-class" }}
{{- $global := ternary ($.Values.global).storageClass (dig "metadata" "annotations" $key "" $installed) (empty $installed) }}
{{- $annotations := dict "helm.sh/resource-policy" "keep" }}
{{- if and $global (not .persistence.storageClass) }}{{ $_ := set $annotations $key $global }}{{ end }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "annals.metadata" (merge (dict "annotations" $annotations) $me) | nindent 2 }}
spec:
  accessModes: [ReadWriteOnce]
  {{- with .persistence.storageClass | default $global }}
  storageClassName: {{ include "annals.className" . | quote }}
  {{- end }}
  resources:
    requests:
      storage: {{ .persistence.size }}
---
{{- if ne (dig "status" "phase" "" $installed) "Bound" }}
{{- $template := include "annals.backup.bindPod" (dict "root" $ "claim" $claim) }}
# Mounts the claim once. A WaitForFirstConsumer storage class binds a claim only when a pod uses it, and `helm --wait`
# and Argo CD wait until it is bound. The pod template of a Job is immutable, so the name contains its hash.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "annals.metadata" (merge (dict "name" (printf "bind-backup-%s" (sha256sum $template | trunc 8))) $me) | nindent 2 }}
spec:
  template:
    {{- $template | nindent 4 }}
---
{{- end }}
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "annals.metadata" $me | nindent 2 }}
spec:
  schedule: {{ .schedule | quote }}
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 3600
  successfulJobsHistoryLimit: 3
  failedJobsHistoryLimit: 3
  jobTemplate:
    spec:
      activeDeadlineSeconds: {{ .activeDeadlineSeconds }}
      backoffLimit: 2
      template:
        metadata:
          {{- include "annals.podMetadata" $me | nindent 10 }}
        spec:
          {{- include "annals.pod" $me | nindent 10 }}
          {{- include "annals.steps" (dict "root" $ "component" $me.component "steps" $steps "mounts" $mounts) | nindent 10 }}
          volumes:
            {{- include "annals.volumes" (dict "root" $ "identity" "admin") | nindent 12 }}
            {{- if $claim }}
            - name: backups
              persistentVolumeClaim:
                claimName: {{ $claim }}
            {{- end }}
{{- end }}
{{- end }}
