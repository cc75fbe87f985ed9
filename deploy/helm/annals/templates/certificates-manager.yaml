{{- if eq .Values.tls.mode "certManager" }}
{{- $manager := .Values.tls.certManager }}
{{- $issuer := $manager.issuerRef }}
{{- if not $issuer }}
{{- $issuer = dict "name" (printf "%s-ca" (include "annals.fullname" .)) "kind" "Issuer" }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "annals.metadata" (dict "root" . "name" "self-signed") | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "annals.metadata" (dict "root" . "name" "ca") | nindent 2 }}
spec:
  isCA: true
  commonName: annals authority of {{ .Values.clusterId }}
  secretName: {{ include "annals.fullname" . }}-ca
  duration: 87600h
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef:
    name: {{ include "annals.fullname" . }}-self-signed
    kind: Issuer
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "annals.metadata" (dict "root" . "name" "ca") | nindent 2 }}
spec:
  ca:
    secretName: {{ include "annals.fullname" . }}-ca
{{- end }}
{{- range include "annals.certificates" . | fromJsonArray }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "annals.metadata" (dict "root" $ "name" .identity) | nindent 2 }}
spec:
  commonName: annals {{ .identity }}
  secretName: {{ include "annals.secret" (dict "root" $ "identity" .identity) }}
  duration: {{ $manager.duration }}
  renewBefore: {{ $manager.renewBefore }}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  usages: [digital signature, client auth{{ if .hosts }}, server auth{{ end }}]
  uris:
    {{- toYaml .uris | nindent 4 }}
  {{- with .hosts }}
  dnsNames:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  issuerRef:
    {{- toYaml $issuer | nindent 4 }}
{{- end }}
{{- end }}
{{- if and (eq .Values.tls.mode "existing") .Values.clients }}
{{- fail "clients: not supported with tls.mode=existing; issue client certificates from your own CA (see docs/kubernetes.md)" }}
{{- end }}
