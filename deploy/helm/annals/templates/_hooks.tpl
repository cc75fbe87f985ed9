{{/*
Pre-upgrade hooks.

Argo CD runs these hooks before every sync, including the first, and renders the chart without `lookup`. A hook must
therefore find out at run time which members exist, and the image has no shell to do so. Instead, the first argument of
each command is a variable, `$(MEMBER_n)`, that the kubelet expands from two ConfigMaps:

- RELEASE-hook-defaults, itself a hook, sets every variable to `--version`: the command prints the version and succeeds.
- RELEASE-members, part of the installed release, overrides the variable of each existing member with an option that
  has no effect, so the command runs.

A hook pod requires no other object of the release, because none exists before the first sync.
*/}}

{{/* Variables for members 1 to `count`, all set to `argument`. */}}
{{- define "annals.memberVariables" -}}
{{- range $ordinal := until (int .count) }}
MEMBER_{{ add1 $ordinal }}: {{ quote $.argument }}
{{- end }}
{{- end }}

{{/*
A hook Job. Parameters: root, name, weight, retries, steps. A step has a name and arguments, and optionally `ifMember`
(run only if that member exists) and `transactor` (connect only to that address).
*/}}
{{- define "annals.hook" -}}
{{- $root := .root }}
{{- $values := $root.Values }}
{{- $fullname := include "annals.fullname" $root }}
{{- $me := dict "root" $root "name" .name "component" "operation" "upgradeHook" true
  "serviceAccount" ($values.serviceAccount.name | default "default")
  "annotations" (dict "helm.sh/hook" "pre-upgrade" "helm.sh/hook-weight" (toString .weight)
    "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded") }}
{{- $containers := list }}
{{- range .steps }}
{{- $containers = append $containers (include "annals.hookContainer" (merge (pick $me "root" "component") .) | fromYaml) }}
{{- end -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "annals.metadata" $me | nindent 2 }}
spec:
  backoffLimit: {{ .retries }}
  activeDeadlineSeconds: 600
  template:
    metadata:
      {{- include "annals.podMetadata" $me | nindent 6 }}
    spec:
      {{- include "annals.pod" $me | nindent 6 }}
      {{- include "annals.sequence" $containers | nindent 6 }}
      volumes:
        - name: files
          projected:
            sources:
              - secret:
                  name: {{ include "annals.secret" (dict "root" $root "identity" "admin") }}
                  optional: true
              - configMap:
                  name: {{ $fullname }}-profile
                  optional: true
{{- end }}

{{- define "annals.hookContainer" -}}
{{- $fullname := include "annals.fullname" .root }}
{{- $arguments := .arguments }}
{{- with .ifMember }}{{ $arguments = prepend $arguments (printf "$(MEMBER_%d)" .) }}{{ end }}
{{- include "annals.command" (dict "root" .root "name" .name "arguments" $arguments) }}
resources:
  {{- toYaml (include "annals.podValues" . | fromJson).resources | nindent 2 }}
env:
  - {name: ANNALS_PROFILE, value: /etc/annals/profile.toml}
  {{- with .transactor }}
  - {name: ANNALS_TRANSACTORS, value: {{ quote . }}}
  {{- end }}
{{- if .ifMember }}
envFrom:
  - configMapRef: {name: {{ $fullname }}-hook-defaults}
  - configMapRef: {name: {{ $fullname }}-members, optional: true}
{{- end }}
volumeMounts:
  - {name: files, mountPath: /etc/annals, readOnly: true}
{{- end }}

{{/* The command that completes a repair. A rolling update waits for each pod to be ready, which needs a quorum. */}}
{{- define "annals.deleteUnready" -}}
{{- $in := printf "-n %s" (include "annals.namespace" .) -}}
kubectl get pods {{ $in }} -l app.kubernetes.io/instance={{ .Release.Name }},app.kubernetes.io/component=transactor --no-headers -o 'custom-columns=:.metadata.name,:.status.conditions[?(@.type=="Ready")].status' | awk '$2 != "True" {print $1}' | xargs -r kubectl delete pod {{ $in }}
{{- end }}
