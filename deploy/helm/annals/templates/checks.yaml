{{- /* Rejects values before Helm changes any object. */}}
{{- if eq (toString .Values.enabled) "false" }}
{{- fail (printf "enabled=false requires `condition: %s.enabled` in the dependencies of a parent chart" .Chart.Name) }}
{{- end }}

{{- $namespace := include "annals.namespace" . }}
{{- $name := printf "%s-transactor" (include "annals.fullname" .) }}
{{- $installed := lookup "apps/v1" "StatefulSet" $namespace $name }}

{{- if and .Release.IsUpgrade (not $installed) }}
{{- /* Other namespaces are not searched, because the user may have no access to them. */}}
{{- $previous := and (ne $namespace .Release.Namespace) (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
{{- if and $previous (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $previous) .Release.Name) }}
{{- fail (printf "namespaceOverride cannot change, because the volumes of StatefulSet %s stay in the namespace %s. Remove the value, or move the volumes to another release (docs/runbooks.md)" $name .Release.Namespace) }}
{{- end }}
{{- range (lookup "apps/v1" "StatefulSet" $namespace "").items }}
{{- $labels := .metadata.labels | default dict }}
{{- /* The chart label distinguishes the aliases of this chart within one release. */}}
{{- if and (eq (get $labels "app.kubernetes.io/instance") $.Release.Name)
  (eq (dig "annotations" "meta.helm.sh/release-namespace" "" .metadata) $.Release.Namespace)
  (eq (get $labels "app.kubernetes.io/component") "transactor")
  (regexMatch (printf `^%s-[0-9]+\.` $.Chart.Name) (get $labels "helm.sh/chart")) }}
{{- fail (printf "this upgrade would replace StatefulSet %s with %s, which starts on new, empty volumes. Set fullnameOverride=%s. To change the name, install another release and restore a backup into it" .metadata.name $name (trimSuffix "-transactor" .metadata.name)) }}
{{- end }}
{{- end }}
{{- end }}

{{- if and .Release.IsUpgrade $installed }}
{{- $app := get $installed.spec.selector.matchLabels "app.kubernetes.io/name" }}
{{- if ne $app (include "annals.name" .) }}
{{- fail (printf "nameOverride cannot change, because it is part of the immutable selector of StatefulSet %s. Set nameOverride=%s" $name $app) }}
{{- end }}

{{- $old := include "annals.toml.clusterId" (dig "data" "transactor.toml" "" (lookup "v1" "ConfigMap" $namespace $name)) }}
{{- $new := include "annals.toml.clusterId" (include "annals.transactor.toml" .) }}
{{- if and $old (ne $old $new) }}
{{- fail (printf "clusterId cannot change from %[1]s to %[2]s, because the volumes and certificates record it. Set clusterId=%[1]s, or install another release and restore a backup into it. If the volumes belong to %[2]s, run `kubectl delete configmap -n %[3]s %[4]s` and repeat the upgrade" $old $new $namespace $name) }}
{{- end }}

{{- $claim := first $installed.spec.volumeClaimTemplates }}
{{- $persistence := .Values.transactor.persistence }}
{{- $size := $claim.spec.resources.requests.storage }}
{{- $changed := dict }}
{{- /* Kubernetes normalizes 1024Mi to 1Gi, and 1.1Gi to millibytes. Units that annals.bytes lacks are left to Kubernetes. */}}
{{- $comparable := "^[0-9.]+([kKMGT]i?)?$" }}
{{- if and (regexMatch $comparable $size) (regexMatch $comparable $persistence.size)
  (ne (include "annals.bytes" $size) (include "annals.bytes" $persistence.size)) }}
{{- $_ := set $changed "size" $size }}
{{- end }}
{{- if ne (get $claim.spec "storageClassName") (include "annals.transactor.storageClass" . | include "annals.className") }}
{{- $_ := set $changed "storageClass" (get $claim.spec "storageClassName") }}
{{- end }}
{{- range $key, $value := $changed }}
{{- fail (printf "transactor.persistence.%s cannot change from %q, because a volume claim template is immutable. To expand existing volumes, patch their claims (docs/runbooks.md). To change the value for new volumes, run `kubectl delete statefulset -n %s %s --cascade=orphan`, which keeps the pods running, and repeat the upgrade" $key $value $namespace $name) }}
{{- end }}
{{- end }}
