{{/* Configuration files. */}}

{{/* Renders a value as TOML. Helm parses the numbers in values.yaml as floats. */}}
{{- define "annals.toml.value" -}}
{{- if kindIs "string" . }}{{ toJson . }}
{{- else if kindIs "float64" . }}{{ if eq (floor .) . }}{{ int64 . }}{{ else }}{{ . }}{{ end }}
{{- else if kindIs "slice" . }}[
{{- range $at, $item := . }}{{ if $at }}, {{ end }}{{ include "annals.toml.value" $item }}{{ end }}]
{{- else if kindIs "map" . }}{ {{ $first := true }}
{{- range $key, $item := . }}{{ if not $first }}, {{ end }}{{ $first = false }}{{ $key }} = {{ include "annals.toml.value" $item }}{{ end }} }
{{- else }}{{ . }}
{{- end }}
{{- end }}

{{- define "annals.toml" -}}
{{- range $key, $value := . }}
{{ $key }} = {{ include "annals.toml.value" $value }}
{{- end }}
{{- end }}

{{/* The `cluster_id` of a rendered configuration file. */}}
{{- define "annals.toml.clusterId" -}}
{{- regexFind "(?m)^cluster_id = .*" . | trimPrefix "cluster_id = " | trimAll `"` }}
{{- end }}

{{/* Settings shared by transactors and peer servers. */}}
{{- define "annals.server" -}}
{{- $server := dict "cluster_id" .Values.clusterId
  "health_listen" (printf "%s:7080" .Values.listenHost)
  "tls" (dict "ca" "ca.crt" "cert" "tls.crt" "key" "tls.key") }}
{{- with .Values.store.url }}{{ $_ := set $server "store" . }}{{ end }}
{{- with .Values.tracing }}
{{- $tracing := dict "endpoint" .endpoint "protocol" .protocol "sample_ratio" .sampleRatio "forced_per_second" .forcedPerSecond }}
{{- if .endpoint }}{{ $_ := set $server "tracing" $tracing }}{{ end }}
{{- end }}
{{- $level := .Values.audit.level | default "off" }}
{{- if ne $level "admin" }}{{ $_ := set $server "audit" (dict "level" $level) }}{{ end }}
{{- toJson $server }}
{{- end }}

{{- define "annals.transactor.toml" -}}
{{- $own := dict
  "listen" (printf "%s:7101" .Values.listenHost)
  "advertise" (printf "{host}.%s:7101" (include "annals.domain" (dict "root" . "name" "transactor")))
  "data_dir" "/data"
  "bootstrap" true
  "rejoin" true
  "enroll" true
  "members" (include "annals.members" . | fromJsonArray) }}
{{- with and .Values.jwt.onTransactors (include "annals.jwt" . | fromJson) }}{{ $_ := set $own "jwt" . }}{{ end }}
{{- include "annals.toml" (mergeOverwrite (include "annals.server" . | fromJson) $own
  (include "annals.cache.settings" (dict "root" . "component" "transactor") | fromJson) (deepCopy .Values.transactor.config)) }}
{{- end }}

{{- define "annals.peer.toml" -}}
{{- $me := dict "root" . "component" "peer" }}
{{- $own := dict
  "listen" (printf "%s:7071" .Values.listenHost)
  "advertise" (printf "%s:7071" (include "annals.domain" (dict "root" . "name" "peer-headless")))
  "queries" (pick (include "annals.storage" $me | fromJson) "spill")
  "transactors" (include "annals.addresses" . | fromJsonArray) }}
{{- include "annals.toml" (mergeOverwrite (include "annals.server" . | fromJson) $own
  (include "annals.cache.settings" $me | fromJson) (include "annals.auth.settings" . | fromJson)
  (include "annals.web.settings" . | fromJson) (include "annals.live.settings" . | fromJson) (deepCopy .Values.peer.config)) }}
{{- end }}

{{/* The tables `live` and `quotas`, as JSON. Defaults are left to the server. */}}
{{- define "annals.live.settings" -}}
{{- $live := .Values.live }}
{{- $each := $live.perPrincipal }}
{{- $tables := dict
  "live" (dict "subscriptions" $live.subscriptions "memory" $live.memory "rows" $live.rows "reads" $live.reads "timeout_ms" $live.timeoutMs)
  "quotas" (dict "subscriptions" $each.subscriptions "subscription_memory" $each.memory) }}
{{- $settings := dict }}
{{- range $table, $given := $tables }}
{{- range $key, $value := $given }}
{{- if $value }}
{{- if kindIs "string" $value }}{{ $value = include "annals.bytes" $value }}{{ end }}
{{- $_ := merge $settings (dict $table (dict $key (int64 $value))) }}
{{- end }}
{{- end }}
{{- end }}
{{- toJson $settings }}
{{- end }}

{{/* The client profile. */}}
{{- define "annals.profile.toml" -}}
{{- $peers := printf "%s:7071" (include "annals.domain" (dict "root" . "name" "peer")) }}
{{- include "annals.toml" (dict "endpoints" (list $peers) "transactors" (include "annals.addresses" . | fromJsonArray)
  "ca" "ca.crt" "cert" "tls.crt" "key" "tls.key") }}
{{- end }}

{{- define "annals.addresses" -}}
{{- $addresses := list }}
{{- range include "annals.members" . | fromJsonArray }}{{ $addresses = append $addresses .addr }}{{ end }}
{{- toJson $addresses }}
{{- end }}
