{{- $part := .Values.transactor }}
{{- $now := lookup "apps/v1" "StatefulSet" (include "annals.namespace" .) (printf "%s-transactor" (include "annals.fullname" .)) }}
{{- $shrinks := gt (dig "spec" "replicas" 0 $now | int) (int $part.replicas) }}
{{- if or (eq $part.removeMembers "always") (and (eq $part.removeMembers "auto") .Release.IsUpgrade $shrinks) }}
{{- $me := dict "root" . "name" "shrink" "component" "operation" "annotations" (dict
  "helm.sh/hook" "pre-upgrade"
  "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded") }}
{{- $step := dict "name" "shrink" "arguments" (list "cluster" "shrink" (toString $part.replicas)) }}
# Takes the members that are about to go out of the group, before their pods stop. It may run any number of times.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "annals.metadata" $me | nindent 2 }}
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 600
  template:
    metadata:
      labels:
        {{- include "annals.labels" $me | nindent 8 }}
    spec:
      {{- include "annals.pod" $me | nindent 6 }}
      {{- include "annals.steps" (dict "root" . "steps" (list $step)) | nindent 6 }}
      volumes:
        {{- include "annals.volumes" (dict "root" . "identity" "admin") | nindent 8 }}
{{- end }}
