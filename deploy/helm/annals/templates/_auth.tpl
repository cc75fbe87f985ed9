{{/* Key pairs and JWTs. */}}

{{/* The tables `auth` and `jwt`, as JSON. Defaults are left to the server. */}}
{{- define "annals.auth.settings" -}}
{{- if or (.Values.peer.config.auth).pairs (hasKey .Values.peer.config "auth.pairs") }}
{{- fail "peer.config.auth.pairs would put secrets in a ConfigMap; use auth.pairsSecret" }}
{{- end }}
{{- if or (.Values.peer.config.auth).admin_pairs (hasKey .Values.peer.config "auth.admin_pairs") }}
{{- fail "peer.config.auth.admin_pairs would put secrets in a ConfigMap; use an access key with the role admin" }}
{{- end }}
{{- if and (.Values.auth).pairsSecret (not (hasKey .Values.peer.config "databases")) }}
{{- fail "auth.pairsSecret requires peer.config.databases, because a pair can write to every served database; [\"*\"] stands for all" }}
{{- end }}
{{- $auth := dict }}
{{- if .Values.auth.pairsSecret }}{{ $_ := set $auth "pairs_file" "pairs" }}{{ end }}
{{- $seconds := .Values.auth.staleAfterSeconds | int }}
{{- if ne $seconds 30 }}{{ $_ := set $auth "stale_after_ms" (mul $seconds 1000) }}{{ end }}
{{- $settings := dict }}
{{- with $auth }}{{ $_ := set $settings "auth" . }}{{ end }}
{{- with include "annals.jwt" . | fromJson }}{{ $_ := set $settings "jwt" . }}{{ end }}
{{- toJson $settings }}
{{- end }}

{{/* The table `jwt`, as JSON. */}}
{{- define "annals.jwt" -}}
{{- $jwt := include "annals.jwt.issuer" .Values.jwt | fromJson }}
{{- $named := list }}
{{- range .Values.jwt.issuers }}{{ $named = append $named (include "annals.jwt.issuer" . | fromJson) }}{{ end }}
{{- with $named }}{{ $_ := set $jwt "issuers" . }}{{ end }}
{{- toJson $jwt }}
{{- end }}

{{/* The settings of one issuer, as JSON. The files of a named issuer have its name as a suffix. */}}
{{- define "annals.jwt.issuer" -}}
{{- $jwt := dict }}
{{- $suffix := empty .name | ternary "" (print "-" .name) }}
{{- $at := empty .name | ternary "jwt" (print "jwt.issuers[" .name "]") }}
{{- $given := dict "name" .name "issuer" .issuer "audience" .audience "audiences" .audiences "audience_claim" .audienceClaim
  "algorithms" .algorithms "subject_claim" .subjectClaim "jwks_url" .jwksUrl
  "jwks_file" (and (or .jwksConfigMap .jwksSecret) (print "jwks" $suffix ".json"))
  "ca" (and .caConfigMap (print "jwt-ca" $suffix ".crt")) }}
{{- range $key, $value := $given }}{{ if $value }}{{ $_ := set $jwt $key $value }}{{ end }}{{ end }}
{{- $sources := len (compact (list .jwksUrl .jwksConfigMap .jwksSecret)) }}
{{- if and $jwt (not (and .issuer (or .audience .audiences))) }}
{{- fail (printf "JWTs require both %[1]s.issuer and %[1]s.audience; to turn them off, clear all jwt values" $at) }}
{{- else if gt $sources 1 }}
{{- fail (printf "set only one of %[1]s.jwksUrl, %[1]s.jwksConfigMap and %[1]s.jwksSecret" $at) }}
{{- else if and .issuer (eq $sources 0) (not (hasPrefix "https://" .issuer)) }}
{{- fail (printf "keys can be discovered only if %[1]s.issuer is an https URL; set %[1]s.jwksUrl, %[1]s.jwksConfigMap or %[1]s.jwksSecret" $at) }}
{{- end }}
{{- toJson $jwt }}
{{- end }}

{{/* The URLs from which keys are fetched or discovered, as JSON. */}}
{{- define "annals.jwt.urls" -}}
{{- $jwt := include "annals.jwt" . | fromJson }}
{{- $urls := list }}
{{- range prepend ($jwt.issuers | default list) $jwt }}
{{- if and .issuer (not .jwks_file) }}{{ $urls = append $urls (.jwks_url | default .issuer) }}{{ end }}
{{- end }}
{{- toJson $urls }}
{{- end }}

{{/* The sources that a peer server's projected volume has for these settings. */}}
{{- define "annals.auth.sources" -}}
{{- with .Values.auth.pairsSecret }}
- secret:
    name: {{ quote . }}
    items: [{key: pairs, path: pairs}]
{{- end }}
{{- include "annals.jwt.sources" . }}
{{- end }}

{{- define "annals.jwt.sources" -}}
{{- range prepend (.Values.jwt.issuers | default list) .Values.jwt }}
{{- $suffix := empty .name | ternary "" (print "-" .name) }}
{{- range $kind, $name := dict "configMap" .jwksConfigMap "secret" .jwksSecret }}
{{- with $name }}
- {{ $kind }}:
    name: {{ quote . }}
    items: [{key: jwks.json, path: jwks{{ $suffix }}.json}]
{{- end }}
{{- end }}
{{- with .caConfigMap }}
- configMap:
    name: {{ quote . }}
    items: [{key: ca.crt, path: jwt-ca{{ $suffix }}.crt}]
{{- end }}
{{- end }}
{{- end }}
