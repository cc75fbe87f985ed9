{{- if not .Values.serviceAccount.name }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "annals.metadata" (dict "root" . "annotations" .Values.serviceAccount.annotations) | nindent 2 }}
automountServiceAccountToken: {{ .Values.serviceAccount.automount }}
{{- end }}
{{- with .Values.networkPolicy }}
{{- if .enabled }}
{{- $all := dict "root" $ }}
{{- $own := dict "podSelector" (dict "matchLabels" (include "annals.selector" $all | fromYaml)) }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "annals.metadata" (dict "root" $ "name" "transactor" "component" "transactor") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "annals.selector" (dict "root" $ "component" "transactor") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: grpc}]
      from:
        {{- toYaml (concat (list $own) .operators) | nindent 8 }}
    {{- with .monitoring }}
    - ports: [{port: health}]
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "annals.metadata" (dict "root" $ "name" "peer" "component" "peer") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "annals.selector" (dict "root" $ "component" "peer") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: grpc}]
      {{- with .clients }}
      from:
        {{- toYaml (concat (list $own) .) | nindent 8 }}
      {{- end }}
    {{- if $.Values.web.enabled }}
    - ports: [{port: web}]
      {{- with .web }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
    {{- with .monitoring }}
    - ports: [{port: health}]
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "annals.metadata" (dict "root" $ "name" "egress") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "annals.selector" $all | nindent 6 }}
  policyTypes: [Egress]
  egress:
    # DNS. On OpenShift the policy applies to the port of the DNS pods, which is 5353.
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
        - {port: 5353, protocol: UDP}
        - {port: 5353, protocol: TCP}
    - ports: [{port: 7101}, {port: 7071}]
      to:
        - {{- toYaml $own | nindent 10 }}
    {{- $destinations := list (list $.Values.tracing.endpoint .collector) }}
    {{- range include "annals.jwt.urls" $ | fromJsonArray }}
    {{- $destinations = append $destinations (list . $.Values.networkPolicy.identityProvider) }}
    {{- end }}
    {{- range $destinations }}
    {{- if first . }}
    {{- $url := urlParse (first .) }}
    {{- $port := regexFind ":[0-9]+$" $url.host | trimPrefix ":" | default (eq $url.scheme "https" | ternary "443" "80") }}
    - ports: [{port: {{ atoi $port }}}]
      {{- with last . }}
      to:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
    {{- end }}
    {{- if .egress }}
    {{- toYaml .egress | nindent 4 }}
    {{- else if or (compact (values $.Values.store)) $.Values.backup.destination }}
    - {}
    {{- end }}
{{- end }}
{{- end }}
