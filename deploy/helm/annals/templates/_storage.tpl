{{/* Storage: the transactors' volumes, and a peer server's query spill files in /tmp and segment cache. */}}

{{/* Converts a number, a Kubernetes quantity (`8Gi`, `1.5G`) or a size in a configuration file (`8GiB`) to bytes. */}}
{{- define "annals.bytes" -}}
{{- if kindIs "string" . }}
{{- $number := regexFind "^[0-9.]+(e[0-9]+)?" (trim .) }}
{{- $unit := trimPrefix $number (trim .) | trim | lower | trimSuffix "b" }}
{{- $factor := get (dict "" 1 "k" 1e3 "m" 1e6 "g" 1e9 "t" 1e12 "ki" 1024 "mi" 1048576 "gi" 1073741824 "ti" 1099511627776) $unit }}
{{- if not (and $number $factor) }}{{ fail (printf "%q is not a valid size: use a form such as 8Gi in resources and 8GiB in config" .) }}{{ end }}
{{- mulf $number $factor | int64 }}
{{- else }}
{{- int64 . }}
{{- end }}
{{- end }}

{{/*
Returns JSON: `spill`, the default for queries.spill, and `resources`, those of the container. The kubelet evicts a pod
that exceeds its limit, and under disk pressure one that exceeds its request, so the spill files must fit in both.
*/}}
{{- define "annals.peer.storage" -}}
{{- $resources := deepCopy (.Values.peer.resources | default dict) }}
{{- $limit := get ($resources.limits | default dict) "ephemeral-storage" }}
{{- $queries := (.Values.peer.config).queries | default dict }}
{{- $cache := .Values.peer.cache | default dict }}
{{- /* 256 MiB are for container logs. */}}
{{- $other := 268435456 }}
{{- if and $cache.size (ne ($cache.volume | default "") "ephemeral") }}
{{- $other = add $other (include "annals.bytes" $cache.size) }}
{{- end }}
{{- $spill := 8589934592 }}
{{- if and $limit (not $queries.spill_dir) }}
{{- $spill = sub (include "annals.bytes" $limit) $other | max 0 | min $spill }}
{{- end }}
{{- /* With a limit and no request, Kubernetes requests the limit. */}}
{{- if not $limit }}
{{- $used := ternary 0 (include "annals.bytes" (dig "spill" $spill $queries)) (not (empty $queries.spill_dir)) }}
{{- $request := dict "ephemeral-storage" (printf "%dMi" (div (add $used $other 1048575) 1048576)) }}
{{- $_ := set $resources "requests" (merge ($resources.requests | default dict) $request) }}
{{- end }}
{{- toJson (dict "spill" $spill "resources" $resources) }}
{{- end }}

{{/* A claim template is immutable, so `global.storageClass` applies only to a new StatefulSet. */}}
{{- define "annals.transactor.storageClass" -}}
{{- $default := (.Values.global).storageClass }}
{{- with lookup "apps/v1" "StatefulSet" (include "annals.namespace" .) (printf "%s-transactor" (include "annals.fullname" .)) }}
{{- $claim := (first .spec.volumeClaimTemplates).spec }}
{{- $default = $claim.storageClassName | default (ternary "-" "" (hasKey $claim "storageClassName")) }}
{{- end }}
{{- .Values.transactor.persistence.storageClass | default $default | default "" }}
{{- end }}

{{/* By the convention of other charts, the storage class `-` selects volumes without a class. */}}
{{- define "annals.className" -}}
{{- if ne (toString .) "-" }}{{ . }}{{ end }}
{{- end }}
