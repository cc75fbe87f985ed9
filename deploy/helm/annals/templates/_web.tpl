{{/* The HTTP API and the web listener. */}}

{{/* The tables `web` and `http`, as JSON. Defaults are left to the server. */}}
{{- define "annals.web.settings" -}}
{{- $settings := dict }}
{{- if .Values.web.enabled }}
{{- $web := ternary (dict "allow_plaintext" true) (dict "cert" "web.crt" "key" "web.key") (empty .Values.web.tlsSecret) }}
{{- if .Values.web.console }}{{ $_ := set $web "console" true }}{{ end }}
{{- with .Values.web.idleTimeoutSeconds }}{{ $_ := set $web "idle_timeout_seconds" . }}{{ end }}
{{- with .Values.web.anonymousIdleTimeoutSeconds }}{{ $_ := set $web "anonymous_idle_timeout_seconds" . }}{{ end }}
{{- $_ := set $settings "web" (set $web "listen" (printf "%s:7090" .Values.listenHost)) }}
{{- end }}
{{- $http := dict }}
{{- with .Values.http }}
{{- $given := dict "cors_origins" .corsOrigins "cors_origin_patterns" .corsOriginPatterns
  "cache_max_age_seconds" .cacheMaxAgeSeconds "cache_public" .cachePublic
  "cache_key_has_authorization" .cacheKeyHasAuthorization "datahike_at_root" .datahikeAtRoot }}
{{- range $key, $value := $given }}{{ if $value }}{{ $_ := set $http $key $value }}{{ end }}{{ end }}
{{- end }}
{{- with $http }}{{ $_ := set $settings "http" . }}{{ end }}
{{- toJson $settings }}
{{- end }}

{{/* The source that a peer server's projected volume has for the web listener's certificate. */}}
{{- define "annals.web.sources" -}}
{{- with and .Values.web.enabled .Values.web.tlsSecret }}
- secret:
    name: {{ quote . }}
    items: [{key: tls.crt, path: web.crt}, {key: tls.key, path: web.key}]
{{- end }}
{{- end }}
