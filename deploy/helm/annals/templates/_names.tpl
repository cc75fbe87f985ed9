{{/* Object names, labels and addresses. */}}

{{- define "annals.name" -}}
{{- .Values.nameOverride | default .Chart.Name | trunc 40 | trimSuffix "-" }}
{{- end }}

{{/* The prefix of every object name. */}}
{{- define "annals.fullname" -}}
{{- $name := include "annals.name" . }}
{{- $both := ternary .Release.Name (printf "%s-%s" .Release.Name $name) (contains $name .Release.Name) }}
{{- .Values.fullnameOverride | default $both | trunc 40 | trimSuffix "-" }}
{{- end }}

{{- define "annals.namespace" -}}
{{- .Values.namespaceOverride | default .Release.Namespace }}
{{- end }}

{{- define "annals.selector" -}}
app.kubernetes.io/name: {{ include "annals.name" .root }}
app.kubernetes.io/instance: {{ .root.Release.Name }}
{{- with .component }}
app.kubernetes.io/component: {{ . }}
{{- end }}
{{- end }}

{{/* Labels, each key once. `commonLabels` cannot override the selector. Parameters: root, component, extra labels. */}}
{{- define "annals.labels" -}}
{{- $chart := .root.Chart }}
{{- $defaults := dict "app.kubernetes.io/part-of" "annals" "app.kubernetes.io/managed-by" .root.Release.Service
  "app.kubernetes.io/version" $chart.AppVersion "helm.sh/chart" (printf "%s-%s" $chart.Name $chart.Version | replace "+" "_") }}
{{- toYaml (mergeOverwrite $defaults (.root.Values.commonLabels | default dict) (include "annals.selector" . | fromYaml) (.labels | default dict)) }}
{{- end }}

{{/* Object metadata. Parameters: root, name (appended to the fullname), component, extra labels and annotations. */}}
{{- define "annals.metadata" -}}
name: {{ include "annals.fullname" .root }}{{ with .name }}-{{ . }}{{ end }}
namespace: {{ include "annals.namespace" .root }}
labels:
  {{- include "annals.labels" . | nindent 2 }}
{{- with merge (dict) (.annotations | default dict) .root.Values.commonAnnotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "annals.image" -}}
{{- $image := .Values.image }}
{{- $registry := $image.registry | default (.Values.global).imageRegistry }}
{{- /* Helm parses the numbers in a values file as floats, which print with an exponent. */}}
{{- $tag := $image.tag }}
{{- if not (or (kindIs "string" $tag) (kindIs "invalid" $tag)) }}{{ $tag = int64 $tag | toString }}{{ end }}
{{- with $registry }}{{ . }}/{{ end }}{{ $image.repository }}
{{- if $image.digest }}@{{ $image.digest }}{{ else }}:{{ $tag | default .Chart.AppVersion }}{{ end }}
{{- end }}

{{- define "annals.serviceAccount" -}}
{{- .Values.serviceAccount.name | default (include "annals.fullname" .) }}
{{- end }}

{{/* The name of the backup volume claim, or an empty string if there is none. */}}
{{- define "annals.backupClaim" -}}
{{- with .Values.backup }}
{{- if not .destination }}
{{- .persistence.existingClaim | default (ternary (printf "%s-backup" (include "annals.fullname" $)) "" .enabled) }}
{{- end }}
{{- end }}
{{- end }}

{{/* The fully qualified name of a Service in this release. Parameters: root, name. */}}
{{- define "annals.domain" -}}
{{ include "annals.fullname" .root }}-{{ .name }}.{{ include "annals.namespace" .root }}.svc.{{ .root.Values.clusterDomain }}
{{- end }}

{{/* The address of a transactor pod. Parameters: root, ordinal. */}}
{{- define "annals.memberAddress" -}}
{{ include "annals.fullname" .root }}-transactor-{{ .ordinal }}.{{ include "annals.domain" (dict "root" .root "name" "transactor") }}:7101
{{- end }}

{{/* The bootstrap members, as JSON. Additional members join them, so scaling up does not change the configuration. */}}
{{- define "annals.members" -}}
{{- $members := list }}
{{- range $ordinal := until (min 3 (int .Values.transactor.replicas) | int) }}
{{- $addr := include "annals.memberAddress" (dict "root" $ "ordinal" $ordinal) }}
{{- $members = append $members (dict "id" (add1 $ordinal) "addr" $addr) }}
{{- end }}
{{- toJson $members }}
{{- end }}

{{- define "annals.kubeVersion" -}}
{{- .Values.kubeVersion | default .Capabilities.KubeVersion.Version }}
{{- end }}
