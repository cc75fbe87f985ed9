{{/* Settings shared by all pods. */}}

{{/*
The values that configure a pod, as JSON. Every pod takes its metadata and placement from here.
Parameters: root, component, and for an operation optionally upgradeHook, or member (the pod whose volume it mounts).
*/}}
{{- define "annals.podValues" -}}
{{- $values := .root.Values }}
{{- $sections := ternary (list "backup" "job") (list .component) (eq .component "operation") }}
{{- $pod := dict }}
{{- range $section := $sections }}
{{- range $key := list "nodeSelector" "tolerations" "affinity" "priorityClassName" "podLabels" "podAnnotations" "resources" "spread" }}
{{- with get (get $values $section | default dict) $key }}{{ $_ := set $pod $key . }}{{ end }}
{{- end }}
{{- end }}
{{- $transactor := $values.transactor }}
{{- if has .component (list "backup" "operation") }}
{{- /* Not the transactors' node selector, which could exclude the nodes that can attach the backup volume. */}}
{{- $_ := set $pod "tolerations" (concat ($pod.tolerations | default list) ($transactor.tolerations | default list) | uniq) }}
{{- end }}
{{- if .member }}
{{- /*
The member's volume can be attached to only one node at a time. This pod has the member's label too, because the
scheduler waives an affinity that matches only the pod itself. It can therefore also run while the member is stopped.
*/}}
{{- $label := dict "statefulset.kubernetes.io/pod-name" .member }}
{{- $_ := set $pod "affinity" (dict "podAffinity" (include "annals.nodeRule" $label | fromYaml)) }}
{{- $_ := set $pod "podLabels" (merge (dict) $label ($pod.podLabels | default dict)) }}
{{- $_ := set $pod "nodeSelector" $transactor.nodeSelector }}
{{- $_ := set $pod "priorityClassName" ($pod.priorityClassName | default $transactor.priorityClassName) }}
{{- else if and .upgradeHook (not (or $pod.nodeSelector $pod.affinity)) }}
{{- $_ := set $pod "nodeSelector" $transactor.nodeSelector }}
{{- else if and (eq (get $pod "spread") "hard") (not $pod.affinity) }}
{{- $_ := set $pod "affinity" (dict "podAntiAffinity" (include "annals.nodeRule" (include "annals.selector" . | fromYaml) | fromYaml)) }}
{{- end }}
{{- toJson $pod }}
{{- end }}

{{/* The labels and annotations of a pod. Parameters: those of annals.podValues, and the chart's own podAnnotations. */}}
{{- define "annals.podMetadata" -}}
{{- $pod := include "annals.podValues" . | fromJson -}}
labels:
  {{- toYaml (mergeOverwrite (include "annals.labels" . | fromYaml) ($pod.podLabels | default dict) (include "annals.selector" . | fromYaml)) | nindent 2 }}
{{- with merge (dict) (.podAnnotations | default dict) ($pod.podAnnotations | default dict) }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* Pod-level settings. Parameters: those of annals.podValues, and optionally serviceAccount. */}}
{{- define "annals.pod" -}}
serviceAccountName: {{ .serviceAccount | default (include "annals.serviceAccount" .root) }}
automountServiceAccountToken: {{ .root.Values.serviceAccount.automount }}
# Service link variables would start with ANNALS_ and collide with configuration variables.
enableServiceLinks: false
securityContext:
  {{- toYaml .root.Values.podSecurityContext | nindent 2 }}
{{- $secrets := list }}
{{- $shared := (.root.Values.global).imagePullSecrets | default list }}
{{- range concat (.root.Values.imagePullSecrets | default list) (ternary $shared (list $shared) (kindIs "slice" $shared)) }}
{{- $secrets = append $secrets (ternary (dict "name" .) . (kindIs "string" .)) }}
{{- end }}
{{- with uniq $secrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- range $key, $value := pick (include "annals.podValues" . | fromJson) "nodeSelector" "tolerations" "affinity" "priorityClassName" }}
{{- if $value }}
{{ toYaml (dict $key $value) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Topology spread constraints for the pods of a component. */}}
{{- define "annals.spread" -}}
{{- $selector := dict "labelSelector" (dict "matchLabels" (include "annals.selector" . | fromYaml)) }}
{{- range (get .root.Values .component).topologySpreadConstraints }}
- {{ ternary . (merge (dict) . $selector) (hasKey . "labelSelector") | toJson }}
{{- else }}
{{- range $key := list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
- maxSkew: 1
  topologyKey: {{ $key }}
  whenUnsatisfiable: ScheduleAnyway
  labelSelector:
    matchLabels:
      {{- include "annals.selector" $ | nindent 6 }}
{{- end }}
{{- end }}
{{- end }}

{{/* An affinity or anti-affinity rule for the nodes that run a pod with the given labels. */}}
{{- define "annals.nodeRule" -}}
requiredDuringSchedulingIgnoredDuringExecution:
  - topologyKey: kubernetes.io/hostname
    labelSelector:
      matchLabels: {{ toJson . }}
{{- end }}

{{/* The fields that make a container run `annals`. Parameters: root, name, arguments. */}}
{{- define "annals.command" -}}
name: {{ .name }}
image: {{ include "annals.image" .root }}
imagePullPolicy: {{ .root.Values.image.pullPolicy }}
command: [/usr/bin/annals]
args: {{ toJson .arguments }}
securityContext:
  {{- toYaml .root.Values.containerSecurityContext | nindent 2 }}
{{- end }}

{{/* A container with the environment and volumes of the release. Parameters: root, name, arguments, mounts. */}}
{{- define "annals.container" -}}
{{ include "annals.command" . }}
env:
  - name: ANNALS_PROFILE
    value: /etc/annals/profile.toml
  {{- with .root.Values.store }}
  {{- $variables := dict "AWS_REGION" .region "AWS_ENDPOINT_URL" .endpoint
    "AWS_CA_BUNDLE" (and .caConfigMap "/etc/annals/store-ca.crt")
    "GOOGLE_APPLICATION_CREDENTIALS" (and .googleKeySecret "/etc/annals/google-key.json") }}
  {{- range $name, $value := $variables }}
  {{- if $value }}
  - name: {{ $name }}
    value: {{ quote $value }}
  {{- end }}
  {{- end }}
  {{- end }}
  {{- with .root.Values.extraEnv }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- with .root.Values.store.credentialsSecret }}
envFrom:
  - secretRef:
      name: {{ . }}
{{- end }}
volumeMounts:
  - name: files
    mountPath: /etc/annals
    readOnly: true
  - name: tmp
    mountPath: /tmp
  {{- with .mounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  {{- with .root.Values.extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{/* A sequence of `annals` commands. Parameters: root, component, steps, mounts. */}}
{{- define "annals.steps" -}}
{{- $containers := list }}
{{- range .steps }}
{{- $container := include "annals.container" (merge (dict "root" $.root "mounts" $.mounts) .) | fromYaml }}
{{- $containers = append $containers (set $container "resources" (include "annals.podValues" $ | fromJson).resources) }}
{{- end }}
{{- include "annals.sequence" $containers }}
{{- end }}

{{/* Runs a list of containers in order and stops at the first failure. */}}
{{- define "annals.sequence" -}}
restartPolicy: Never
{{- with initial . }}
initContainers:
  {{- toYaml . | nindent 2 }}
{{- end }}
containers:
  {{- toYaml (list (last .)) | nindent 2 }}
{{- end }}

{{/* Server probes, with the fields that a component's values override. Liveness does not depend on any other process. */}}
{{- define "annals.probes" -}}
{{- $probes := dict
  "startupProbe" (dict "httpGet" (dict "path" "/livez" "port" "health") "periodSeconds" 5 "timeoutSeconds" 3 "failureThreshold" 60)
  "livenessProbe" (dict "httpGet" (dict "path" "/livez" "port" "health") "periodSeconds" 10 "timeoutSeconds" 5 "failureThreshold" 3)
  "readinessProbe" (dict "httpGet" (dict "path" "/readyz" "port" "health") "periodSeconds" 2 "timeoutSeconds" 2 "failureThreshold" 2) }}
{{- range $name, $probe := $probes }}
{{- $custom := deepCopy (get $ $name | default dict) }}
{{- if or $custom.exec $custom.grpc $custom.tcpSocket }}{{ $_ := unset $probe "httpGet" }}{{ end }}
{{- $_ := mergeOverwrite $probe $custom }}
{{- end }}
{{- toYaml $probes }}
{{- end }}

{{/* Volumes; one holds the certificate, profile and configuration. Parameters: root, identity, file (a component). */}}
{{- define "annals.volumes" -}}
- name: files
  projected:
    sources:
      - secret:
          name: {{ include "annals.secret" . }}
          items:
            - {key: ca.crt, path: ca.crt}
            - {key: tls.crt, path: tls.crt}
            - {key: tls.key, path: tls.key}
      - configMap:
          name: {{ include "annals.fullname" .root }}-profile
      {{- with .file }}
      - configMap:
          name: {{ include "annals.fullname" $.root }}-{{ . }}
      {{- end }}
      {{- with and (eq .identity "peer") (print (include "annals.auth.sources" .root) (include "annals.web.sources" .root)) }}
      {{- trim . | nindent 6 }}
      {{- end }}
      {{- with and (eq .identity "transactor") .root.Values.jwt.onTransactors (include "annals.jwt.sources" .root) }}
      {{- trim . | nindent 6 }}
      {{- end }}
      {{- with .root.Values.store.caConfigMap }}
      - configMap:
          name: {{ . }}
          items: [{key: ca.crt, path: store-ca.crt}]
      {{- end }}
      {{- with .root.Values.store.googleKeySecret }}
      - secret:
          name: {{ . }}
          items: [{key: key.json, path: google-key.json}]
      {{- end }}
- name: tmp
  emptyDir: {}
{{- with .root.Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end }}
