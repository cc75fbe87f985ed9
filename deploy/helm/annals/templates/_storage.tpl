{{/* Storage: the transactors' volumes, the servers' segment caches, and a peer server's query spill files in /tmp. */}}

{{/* Converts a number, a Kubernetes quantity (`8Gi`, `1.5G`) or a size in a configuration file (`8GiB`) to bytes. */}}
{{- define "annals.bytes" -}}
{{- if kindIs "string" . }}
{{- $number := regexFind "^[0-9.]+(e[0-9]+)?" (trim .) }}
{{- $unit := trimPrefix $number (trim .) | trim | lower | trimSuffix "b" }}
{{- $factor := get (dict "" 1 "k" 1e3 "m" 1e6 "g" 1e9 "t" 1e12 "ki" 1024 "mi" 1048576 "gi" 1073741824 "ti" 1099511627776) $unit }}
{{- if not (and $number $factor) }}{{ fail (printf "%q is not a valid size: use a form such as 8Gi in resources and 8GiB in config" .) }}{{ end }}
{{- mulf $number $factor | int64 }}
{{- else }}
{{- int64 . }}
{{- end }}
{{- end }}

{{/*
A server's use of disks other than its data volume, as JSON. Parameters: root, component. The kubelet evicts a pod that
exceeds its ephemeral-storage limit, and under disk pressure one that exceeds its request, so everything must fit in both.

- cache: the values of the cache volume, with `size` empty if there is none, and its `path`
- spill: a peer server's default for queries.spill
- resources: those of the container
*/}}
{{- define "annals.storage" -}}
{{- $values := .root.Values }}
{{- $part := get $values .component }}
{{- $config := $part.config | default dict }}
{{- $resources := deepCopy ($part.resources | default dict) }}
{{- $limit := get ($resources.limits | default dict) "ephemeral-storage" }}
{{- $isPeer := eq .component "peer" }}
{{- $queries := $config.queries | default dict }}
{{- $spill := 8589934592 }}
{{- $spills := and $isPeer (not $queries.spill_dir) }}
{{- $spilled := ternary (include "annals.bytes" (dig "spill" $spill $queries)) 0 $spills }}
{{- $logs := 268435456 }}

{{- $cache := deepCopy (required (printf "%s.cache is missing; upgrade with --reset-then-reuse-values instead of --reuse-values" .component) $part.cache) }}
{{- $onNode := eq $cache.volume "emptyDir" }}
{{- $settings := $config.cache | default dict }}
{{- /*
During a rollout, a pod without this volume can restart with the new ConfigMap, and can then write only under /tmp.
A folder in `config` is expected under /cache.
*/}}
{{- $_ := set $cache "path" (ternary "/tmp/cache" "/cache" (empty (pick $settings "folder" "dir"))) }}
{{- if eq $cache.size "auto" }}
{{- $mebibytes := 4096 }}
{{- if and $limit $onNode }}
{{- $mebibytes = div (sub (include "annals.bytes" $limit) (add $logs $spilled)) 1048576 | min $mebibytes }}
{{- end }}
{{- $isCustom := pick $settings "disk" "folder" "dir" }}
{{- range $values.extraVolumes }}{{ $isCustom = or $isCustom (eq .name "cache") }}{{ end }}
{{- $_ := set $cache "size" (ternary "" (printf "%dMi" $mebibytes) (or (not (empty $isCustom)) (lt $mebibytes 64))) }}
{{- end }}

{{- /* Without a shared store, a transactor has all segments on its data volume, and leaves its cache empty. */}}
{{- $cached := 0 }}
{{- if and $cache.size $onNode (or $isPeer $values.store.url $config.store) }}{{ $cached = include "annals.bytes" $cache.size }}{{ end }}
{{- if and $limit $spills }}
{{- $spill = sub (include "annals.bytes" $limit) (add $logs $cached) | max 0 | min $spill }}
{{- end }}
{{- /* With a limit and no request, Kubernetes requests the limit. */}}
{{- if and (not $limit) (or $isPeer $cached) }}
{{- $request := dict "ephemeral-storage" (printf "%dMi" (div (add $spilled $logs $cached 1048575) 1048576)) }}
{{- $_ := set $resources "requests" (merge ($resources.requests | default dict) $request) }}
{{- end }}
{{- toJson (dict "cache" $cache "spill" $spill "resources" $resources) }}
{{- end }}

{{/* The table `cache` of a server's configuration, as JSON. Parameters: root, component. */}}
{{- define "annals.cache.settings" -}}
{{- $settings := dict }}
{{- $cache := (include "annals.storage" . | fromJson).cache }}
{{- with $cache.size }}
{{- /* Reserve 20% for file system overhead, because a pod that exceeds its emptyDir limit is evicted. */}}
{{- $_ := set $settings "cache" (dict "folder" (printf "%s/segments" $cache.path) "disk" (div (mul (include "annals.bytes" .) 4) 5)) }}
{{- end }}
{{- toJson $settings }}
{{- end }}

{{/* The cache volume. It is not a claim template, which could not be added to an existing StatefulSet. Parameters: root, component. */}}
{{- define "annals.cache.volume" -}}
{{- $cache := (include "annals.storage" . | fromJson).cache -}}
- name: cache
  {{- if eq $cache.volume "ephemeral" }}
  ephemeral:
    volumeClaimTemplate:
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $cache.storageClass | default (.root.Values.global).storageClass }}
        storageClassName: {{ include "annals.className" . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ $cache.size }}
  {{- else }}
  emptyDir: {sizeLimit: {{ $cache.size }}}
  {{- end }}
{{- end }}

{{/* A claim template is immutable, so `global.storageClass` applies only to a new StatefulSet. */}}
{{- define "annals.transactor.storageClass" -}}
{{- $default := (.Values.global).storageClass }}
{{- with lookup "apps/v1" "StatefulSet" (include "annals.namespace" .) (printf "%s-transactor" (include "annals.fullname" .)) }}
{{- $claim := (first .spec.volumeClaimTemplates).spec }}
{{- $default = $claim.storageClassName | default (ternary "-" "" (hasKey $claim "storageClassName")) }}
{{- end }}
{{- .Values.transactor.persistence.storageClass | default $default | default "" }}
{{- end }}

{{/* By the convention of other charts, the storage class `-` selects volumes without a class. */}}
{{- define "annals.className" -}}
{{- if ne (toString .) "-" }}{{ . }}{{ end }}
{{- end }}
