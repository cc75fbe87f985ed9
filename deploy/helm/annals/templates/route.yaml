{{- with .Values.peer.route.parentRefs }}
{{- /* Use the newest API version that the cluster supports. */}}
{{- $version := "v1" }}
{{- range list "v1alpha2" "v1alpha3" "v1" }}
{{- if $.Capabilities.APIVersions.Has (printf "gateway.networking.k8s.io/%s/TLSRoute" .) }}{{ $version = . }}{{ end }}
{{- end }}
{{- if not $.Values.peer.hostNames }}
{{- fail "peer.route requires peer.hostNames, because a gateway routes TLS connections by server name (SNI)" }}
{{- end }}
# Not a GRPCRoute: a gateway that terminates TLS would give every client the role of its own certificate.
apiVersion: gateway.networking.k8s.io/{{ $version }}
kind: TLSRoute
metadata:
  {{- include "annals.metadata" (dict "root" $ "name" "peer" "component" "peer") | nindent 2 }}
spec:
  parentRefs:
    {{- toYaml . | nindent 4 }}
  hostnames:
    {{- toYaml $.Values.peer.hostNames | nindent 4 }}
  rules:
    - backendRefs:
        - {name: {{ include "annals.fullname" $ }}-peer, port: 7071}
{{- end }}
