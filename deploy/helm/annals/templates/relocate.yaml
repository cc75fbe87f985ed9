{{- /*
Runs `annals cluster relocate` on the volume of each member. These are Jobs rather than init containers, because the
command fails on an empty volume and must not keep that member from starting. They run before the release is installed,
so that no member starts with the addresses of the original cluster, and therefore use no other object of the release.
*/}}
{{- if .Values.job.relocate }}
{{- /* All members, because those that joined later are not in the configuration of the transactors. */}}
{{- $members := list }}
{{- range $ordinal := until (int .Values.transactor.replicas) }}
{{- $members = append $members (dict "id" (add1 $ordinal) "addr" (include "annals.memberAddress" (dict "root" $ "ordinal" $ordinal))) }}
{{- end }}
{{- /* The command requires `listen` and `tls`, but opens neither a port nor these files. */}}
{{- $settings := dict "cluster_id" .Values.clusterId "data_dir" "/data" "members" $members
  "listen" (printf "%s:7101" .Values.listenHost) "tls.ca" "ca.crt" "tls.cert" "tls.crt" "tls.key" "tls.key" }}
{{- $_ := mergeOverwrite $settings (pick (.Values.transactor.config | default dict) "cluster_id" "data_dir" "members") }}
{{- range $ordinal := until (int .Values.transactor.replicas) }}
{{- $member := printf "%s-transactor-%d" (include "annals.fullname" $) $ordinal }}
{{- $me := dict "root" $ "name" (printf "relocate-%d" $ordinal) "component" "operation" "member" $member
  "serviceAccount" ($.Values.serviceAccount.name | default "default") }}
{{- $arguments := list "cluster" "relocate" "--yes" (printf "--set=node_id=%d" (add1 $ordinal)) }}
{{- range $key, $value := $settings }}
{{- $arguments = append $arguments (printf "--set=%s=%s" $key (ternary $value (include "annals.toml.value" $value) (kindIs "string" $value))) }}
{{- end }}
{{- $container := include "annals.command" (dict "root" $ "name" "relocate" "arguments" $arguments) | fromYaml }}
{{- $_ := set $container "resources" (include "annals.podValues" $me | fromJson).resources }}
{{- $_ := set $container "volumeMounts" (list (dict "name" "data" "mountPath" "/data")) }}
---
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
      {{- include "annals.sequence" (list $container) | nindent 6 }}
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: data-{{ $member }}
{{- end }}
{{- end }}
