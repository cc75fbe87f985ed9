{{- $web := .Values.web }}
{{- $me := dict "root" . "name" "web" "component" "peer" }}
{{- $service := printf "%s-web" (include "annals.fullname" .) }}
{{- $type := $web.service.type }}
{{- if and (or $web.ingress.enabled $web.route.parentRefs) (not (and $web.enabled $web.hostNames)) }}
{{- fail "web.ingress and web.route require web.enabled=true and web.hostNames" }}
{{- end }}
{{- if and $web.console (not $web.enabled) }}
{{- fail "web.console requires web.enabled=true" }}
{{- end }}
{{- if $web.enabled }}
{{- if and (eq $type "LoadBalancer") (not $web.tlsSecret) }}
{{- fail "web.service.type=LoadBalancer requires web.tlsSecret, because credentials would otherwise be sent in plain text" }}
{{- end }}
{{- $hasProxy := or $web.ingress.enabled $web.route.parentRefs .Values.networkPolicy.web }}
{{- if and (eq $type "NodePort") (not $web.tlsSecret) (not $hasProxy) }}
{{- fail "web.service.type=NodePort requires web.tlsSecret, or a proxy in web.ingress, web.route or networkPolicy.web" }}
{{- end }}
# A Service of its own, so that a load balancer for the main port never exposes plain HTTP.
apiVersion: v1
kind: Service
metadata:
  {{- include "annals.metadata" (merge (dict "annotations" $web.service.annotations) $me) | nindent 2 }}
spec:
  type: {{ $type }}
  ipFamilyPolicy: PreferDualStack
  selector:
    {{- include "annals.selector" $me | nindent 4 }}
  ports:
    {{- /* With `https`, an Azure load balancer would send health probes that do not support TLS 1.3. */}}
    {{- $protocol := ternary "tcp" (ternary "http" "https" (empty $web.tlsSecret)) (eq $type "LoadBalancer") }}
    - {name: web, port: 7090, targetPort: web, appProtocol: {{ $protocol }}}
{{- if $web.ingress.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "annals.metadata" (merge (dict "annotations" $web.ingress.annotations) $me) | nindent 2 }}
spec:
  {{- with $web.ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- /* Requests carry credentials, so the hosts always have TLS. Without a Secret, the controller chooses the certificate. */}}
  tls:
    - hosts: {{ toJson $web.hostNames }}
      {{- with $web.ingress.tlsSecret }}
      secretName: {{ quote . }}
      {{- end }}
  rules:
    {{- range $web.hostNames }}
    - host: {{ quote . }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: {name: {{ $service }}, port: {name: web}}
    {{- end }}
{{- end }}
{{- with $web.route.parentRefs }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  {{- include "annals.metadata" $me | nindent 2 }}
spec:
  parentRefs:
    {{- toYaml . | nindent 4 }}
  hostnames: {{ toJson $web.hostNames }}
  rules:
    - backendRefs:
        - {name: {{ $service }}, port: 7090}
      {{- with $web.route.timeout }}
      timeouts: {request: {{ quote . }}}
      {{- end }}
{{- end }}
{{- end }}
