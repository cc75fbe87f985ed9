{{- /* What runs before an upgrade changes anything: the health check, then the removal of members. See _hooks.tpl. */}}
{{- $part := .Values.transactor }}
{{- $name := printf "%s-transactor" (include "annals.fullname" .) }}
{{- $installed := lookup "apps/v1" "StatefulSet" (include "annals.namespace" .) $name }}
{{- $replicas := dig "spec" "replicas" 0 $installed | int }}
{{- $ready := dig "status" "readyReplicas" 0 $installed | int }}
{{- $check := $part.upgradeCheck }}
{{- $shrink := or (eq $part.removeMembers "always")
  (and (eq $part.removeMembers "auto") .Release.IsUpgrade (gt $replicas (int $part.replicas))) }}
{{- $maxMembers := 7 }}

{{- if and $check .Release.IsUpgrade (lt $ready $replicas) }}
{{- fail (printf "only %d of %d pods of StatefulSet %s are ready, so a rolling update could lose quorum. Wait until all are ready, or set transactor.upgradeCheck=false if this upgrade is the repair, and afterwards replace the pods that are not ready: %s" $ready $replicas $name (include "annals.deleteUnready" .)) }}
{{- end }}
{{- if and .Release.IsUpgrade (eq $part.removeMembers "auto") (ge $replicas 3) (lt (int $part.replicas) 3) }}
{{- fail (printf "this upgrade would shrink %d transactors to %d, which cannot survive a failure. Set transactor.replicas=%d, or transactor.removeMembers=always to shrink anyway" $replicas (int $part.replicas) $replicas) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "annals.metadata" (dict "root" . "name" "members") | nindent 2 }}
data:
  {{- include "annals.memberVariables" (dict "count" $part.replicas "argument" "--log-format=text") | trim | nindent 2 }}

{{- if and (not $installed) (or $check $shrink) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "annals.metadata" (dict "root" . "name" "hook-defaults" "annotations" (dict
    "helm.sh/hook" "pre-upgrade" "helm.sh/hook-weight" "-2" "helm.sh/hook-delete-policy" "before-hook-creation")) | nindent 2 }}
data:
  {{- /* One more than the maximum, which is the member that a shrink to the maximum tests for. */}}
  {{- include "annals.memberVariables" (dict "count" (add1 $maxMembers) "argument" "--version") | trim | nindent 2 }}
{{- end }}

{{- if and (not $installed) $check }}
{{- $steps := list }}
{{- range $ordinal := until $maxMembers }}
{{- $steps = append $steps (dict "name" (printf "transactor-%d" $ordinal) "arguments" (list "cluster" "status")
  "ifMember" (add1 $ordinal) "transactor" (include "annals.memberAddress" (dict "root" $ "ordinal" $ordinal))) }}
{{- end }}
---
# Fails if a transactor does not respond. Set transactor.upgradeCheck=false to skip it.
{{ include "annals.hook" (dict "root" . "name" "upgrade-check" "weight" -1 "retries" 0 "steps" $steps) }}
{{- end }}

{{- if $shrink }}
{{- $step := dict "name" "shrink" "arguments" (list "cluster" "shrink" (toString $part.replicas)) }}
{{- if not $installed }}{{ $_ := set $step "ifMember" (add1 $part.replicas) }}{{ end }}
---
# Removes surplus members from the Raft group before their pods stop. It is idempotent.
{{ include "annals.hook" (dict "root" . "name" "shrink" "weight" 0 "retries" 3 "steps" (list $step)) }}
{{- end }}
