{{/* Key pairs and JWTs on the peer servers. Their values are missing after `--reuse-values` from an earlier chart. */}}

{{/* The tables `auth` and `jwt`, as JSON. Defaults are omitted, so that the chart also runs an earlier image. */}}
{{- define "annals.auth.settings" -}}
{{- if or (.Values.peer.config.auth).pairs (hasKey .Values.peer.config "auth.pairs") }}
{{- fail "peer.config.auth.pairs would put secrets in a ConfigMap; use auth.pairsSecret" }}
{{- end }}
{{- if or (.Values.peer.config.auth).admin_pairs (hasKey .Values.peer.config "auth.admin_pairs") }}
{{- fail "peer.config.auth.admin_pairs would put secrets in a ConfigMap; use an access key with the role admin" }}
{{- end }}
{{- $auth := dict }}
{{- if (.Values.auth).pairsSecret }}{{ $_ := set $auth "pairs_file" "pairs" }}{{ end }}
{{- $seconds := (.Values.auth).staleAfterSeconds | default 30 | int }}
{{- if ne $seconds 30 }}{{ $_ := set $auth "stale_after_ms" (mul $seconds 1000) }}{{ end }}
{{- $settings := dict }}
{{- with $auth }}{{ $_ := set $settings "auth" . }}{{ end }}
{{- with include "annals.jwt" . | fromJson }}{{ $_ := set $settings "jwt" . }}{{ end }}
{{- toJson $settings }}
{{- end }}

{{- define "annals.jwt" -}}
{{- $jwt := dict }}
{{- with .Values.jwt }}
{{- $given := dict "issuer" .issuer "audience" .audience "algorithms" .algorithms "subject_claim" .subjectClaim
  "jwks_url" .jwksUrl "jwks_file" (and (or .jwksConfigMap .jwksSecret) "jwks.json") "ca" (and .caConfigMap "jwt-ca.crt") }}
{{- range $key, $value := $given }}{{ if $value }}{{ $_ := set $jwt $key $value }}{{ end }}{{ end }}
{{- $sources := len (compact (list .jwksUrl .jwksConfigMap .jwksSecret)) }}
{{- if and $jwt (not (and .issuer .audience)) }}
{{- fail "JWTs require both jwt.issuer and jwt.audience; to turn them off, clear all jwt values" }}
{{- else if gt $sources 1 }}
{{- fail "set only one of jwt.jwksUrl, jwt.jwksConfigMap and jwt.jwksSecret" }}
{{- else if and .issuer (eq $sources 0) (not (hasPrefix "https://" .issuer)) }}
{{- fail "keys can be discovered only if jwt.issuer is an https URL; set jwt.jwksUrl, jwt.jwksConfigMap or jwt.jwksSecret" }}
{{- end }}
{{- end }}
{{- toJson $jwt }}
{{- end }}

{{/* The URL from which keys are fetched or discovered, or an empty string. */}}
{{- define "annals.jwt.url" -}}
{{- with include "annals.jwt" . | fromJson }}{{ if not .jwks_file }}{{ .jwks_url | default .issuer }}{{ end }}{{ end }}
{{- end }}

{{/* The sources that a peer server's projected volume has for these settings. */}}
{{- define "annals.auth.sources" -}}
{{- with (.Values.auth).pairsSecret }}
- secret:
    name: {{ quote . }}
    items: [{key: pairs, path: pairs}]
{{- end }}
{{- range $kind, $name := dict "configMap" (.Values.jwt).jwksConfigMap "secret" (.Values.jwt).jwksSecret }}
{{- with $name }}
- {{ $kind }}:
    name: {{ quote . }}
    items: [{key: jwks.json, path: jwks.json}]
{{- end }}
{{- end }}
{{- with (.Values.jwt).caConfigMap }}
- configMap:
    name: {{ quote . }}
    items: [{key: ca.crt, path: jwt-ca.crt}]
{{- end }}
{{- end }}
