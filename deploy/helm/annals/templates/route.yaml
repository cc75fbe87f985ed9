{{- with (.Values.peer.route).parentRefs }}
{{- /* The newest version that the cluster has. */}}
{{- $version := "v1" }}
{{- range list "v1alpha2" "v1alpha3" "v1" }}
{{- if $.Capabilities.APIVersions.Has (printf "gateway.networking.k8s.io/%s/TLSRoute" .) }}{{ $version = . }}{{ end }}
{{- end }}
{{- if not $.Values.peer.hostNames }}
{{- fail "peer.route needs peer.hostNames: a gateway tells connections apart by the name that they ask for" }}
{{- end }}
# Not a GRPCRoute: a gateway that ended TLS would give all its callers the role of its own certificate.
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
