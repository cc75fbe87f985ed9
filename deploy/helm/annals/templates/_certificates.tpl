{{/* Certificate identities and their contents. */}}

{{/* The name of the Secret for an identity: transactor, peer, admin or client-NAME. */}}
{{- define "annals.secret" -}}
{{- if eq .root.Values.tls.mode "existing" }}
{{- required (printf "tls.existing.%s must name a Secret when tls.mode is existing" .identity) (get .root.Values.tls.existing .identity) }}
{{- else if hasPrefix "client-" .identity }}
{{- include "annals.fullname" .root }}-{{ .identity }}
{{- else }}
{{- include "annals.fullname" .root }}-{{ .identity }}-tls
{{- end }}
{{- end }}

{{/*
All certificates as JSON, each with its identity and host names. The identity is encoded in two forms: as URIs, for
cert-manager, and as DNS names under annals.internal, for Helm, which cannot write URIs.
*/}}
{{- define "annals.certificates" -}}
{{- $cluster := .Values.clusterId }}
{{- $all := list }}
{{- $members := list }}
{{- range $number := untilStep 1 8 1 }}{{ $members = append $members (printf "node-%d" $number) }}{{ end }}
{{- range $part := list "transactor" "peer" }}
{{- $hosts := list "localhost" }}
{{- range $service := ternary (list "transactor") (list "peer" "peer-headless") (eq $part "transactor") }}
{{- $long := include "annals.domain" (dict "root" $ "name" $service) }}
{{- $short := trimSuffix (printf ".%s" $.Values.clusterDomain) $long }}
{{- $hosts = concat $hosts (list $long (printf "*.%s" $long) $short (printf "*.%s" $short)) }}
{{- end }}
{{- if eq $part "peer" }}
{{- $name := printf "%s-peer" (include "annals.fullname" $) }}
{{- $hosts = concat $hosts (list $name (printf "%s.%s" $name (include "annals.namespace" $))) $.Values.peer.hostNames }}
{{- end }}
{{- $uris := list }}{{ $names := list }}
{{- range $node := ternary $members (list "peer") (eq $part "transactor") }}
{{- $uris = append $uris (printf "annals://%s/node/%s" $cluster $node) }}
{{- $names = append $names (printf "%s.node.%s.annals.internal" $node $cluster) }}
{{- end }}
{{- $all = append $all (dict "identity" $part "hosts" (uniq $hosts) "uris" $uris "names" $names) }}
{{- end }}
{{- $clients := list (dict "identity" "admin" "name" "admin" "role" "admin") }}
{{- range .Values.clients }}
{{- if not .role }}
{{- fail (printf "clients: %s needs a role: reader, writer or admin" .name) }}
{{- else if and (ne .role "admin") (not .databases) }}
{{- fail (printf "clients: the %s %s needs databases; [\"*\"] stands for all" .role .name) }}
{{- else if and (eq .role "admin") (has "*" (.databases | default list)) }}
{{- fail (printf "clients: with all databases, the admin %s would also manage the cluster; omit databases if that is intended" .name) }}
{{- end }}
{{- $databases := has "*" (.databases | default list) | ternary list .databases }}
{{- $clients = append $clients (dict "identity" (printf "client-%s" .name) "name" .name "role" .role "databases" $databases) }}
{{- end }}
{{- range $clients }}
{{- $limit := "" }}
{{- if .databases }}
{{- if eq $.Values.tls.mode "generated" }}
{{- fail (printf "clients: restricting %s to databases requires tls.mode=certManager, because Helm cannot encode the restriction in a certificate" .name) }}
{{- end }}
{{- $limit = printf "&databases=%s" (join "," .databases) }}
{{- end }}
{{- $all = append $all (dict "identity" .identity "hosts" list
  "uris" (list (printf "annals://%s/client/%s?roles=%s%s" $cluster .name .role $limit))
  "names" (list (printf "%s.%s.%s.annals.internal" .name .role $cluster))) }}
{{- end }}
{{- toJson $all }}
{{- end }}
