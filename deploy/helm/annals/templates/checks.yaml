{{- /* Rejects values before Helm changes any object. */}}
{{- if eq (toString .Values.enabled) "false" }}
{{- fail (printf "enabled=false requires `condition: %s.enabled` in the dependencies of a parent chart" .Chart.Name) }}
{{- end }}
