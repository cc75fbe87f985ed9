{{- with (.Values.job).args }}
{{- $me := dict "root" $ "name" "job" "component" "operation" "member" $.Values.job.member }}
{{- $member := $.Values.job.member }}
{{- $claims := dict "backups" (include "annals.backupClaim" $) "member" (and $member (printf "data-%s" $member)) }}
{{- $mounts := list }}
{{- range $name, $claim := $claims }}
{{- if $claim }}
{{- $mounts = append $mounts (dict "name" $name "mountPath" (printf "/%s" $name) "readOnly" (eq $name "member")) }}
{{- end }}
{{- end }}
{{- $step := dict "name" "annals" "arguments" . }}
# Runs one command with the backup volume mounted. The servers do not mount it, and the image has no shell.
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
