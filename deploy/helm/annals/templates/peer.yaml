{{- $part := .Values.peer }}
{{- $me := dict "root" . "name" "peer" "component" "peer" }}
{{- $storage := include "annals.storage" $me | fromJson }}
{{- $modern := semverCompare ">=1.30-0" (include "annals.kubeVersion" .) }}
{{- $installed := lookup "apps/v1" "Deployment" (include "annals.namespace" .) (printf "%s-peer" (include "annals.fullname" .)) }}
apiVersion: v1
kind: Service
metadata:
  {{- include "annals.metadata" (merge (dict "annotations" $part.service.annotations) $me) | nindent 2 }}
spec:
  type: {{ $part.service.type }}
  ipFamilyPolicy: PreferDualStack
  {{- if and $modern $part.service.trafficDistribution }}
  trafficDistribution: {{ $part.service.trafficDistribution }}
  {{- end }}
  selector:
    {{- include "annals.selector" $me | nindent 4 }}
  ports:
    # Not `https`: an Azure load balancer would send HTTPS health probes, and Annals accepts only TLS 1.3.
    - {name: grpc, port: 7071, targetPort: grpc, appProtocol: tcp}
---
# For client-side load balancing and metrics scraping, and for peer servers to reach each other (`annals top`).
apiVersion: v1
kind: Service
metadata:
  {{- include "annals.metadata" (merge (dict "name" "peer-headless") $me) | nindent 2 }}
spec:
  clusterIP: None
  ipFamilyPolicy: PreferDualStack
  selector:
    {{- include "annals.selector" $me | nindent 4 }}
  ports:
    - {name: grpc, port: 7071, targetPort: grpc, appProtocol: https}
    - {name: health, port: 7080, targetPort: health, appProtocol: http}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "annals.metadata" $me | nindent 2 }}
spec:
  {{- if not $part.autoscaling.enabled }}
  replicas: {{ $part.replicas }}
  {{- else if $installed }}
  {{- /* Kubernetes resets the number to 1 if an upgrade removes this field. */}}
  replicas: {{ $installed.spec.replicas }}
  {{- end }}
  minReadySeconds: 5
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels:
      {{- include "annals.selector" $me | nindent 6 }}
  template:
    metadata:
      {{- $checksum := dict "annals.internal/configuration" (include "annals.peer.toml" . | sha256sum) }}
      {{- include "annals.podMetadata" (merge (dict "podAnnotations" $checksum) $me) | nindent 6 }}
    spec:
      {{- include "annals.pod" $me | nindent 6 }}
      topologySpreadConstraints:
        {{- include "annals.spread" $me | nindent 8 }}
      terminationGracePeriodSeconds: {{ $part.terminationGracePeriodSeconds }}
      containers:
        - {{- include "annals.container" (dict "root" . "name" "peer"
            "arguments" (list "peer-server" "--config" "/etc/annals/peer.toml" "--log-format" "json" "--log-level" .Values.logLevel)
            "mounts" (and $storage.cache.size (list (dict "name" "cache" "mountPath" $storage.cache.path)))) | nindent 10 }}
          ports:
            - {name: grpc, containerPort: 7071}
            - {name: health, containerPort: 7080}
            {{- if .Values.web.enabled }}
            - {name: web, containerPort: 7090}
            {{- end }}
          resources:
            {{- toYaml $storage.resources | nindent 12 }}
          {{- include "annals.probes" $part | nindent 10 }}
          {{- if and $modern $part.drainDelaySeconds }}
          lifecycle:
            preStop:
              sleep: {seconds: {{ $part.drainDelaySeconds }}}
          {{- end }}
      volumes:
        {{- include "annals.volumes" (dict "root" . "identity" "peer" "file" "peer") | nindent 8 }}
        {{- if $storage.cache.size }}
        {{- include "annals.cache.volume" $me | nindent 8 }}
        {{- end }}
{{- with $part.autoscaling }}
{{- if .enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  {{- include "annals.metadata" $me | nindent 2 }}
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: {{ include "annals.fullname" $ }}-peer
  minReplicas: {{ .minReplicas }}
  maxReplicas: {{ .maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: {{ .targetCPUUtilizationPercentage }}}
    {{- with .metrics }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
{{- end }}
{{- if gt (int (ternary $part.autoscaling.minReplicas $part.replicas $part.autoscaling.enabled)) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "annals.metadata" $me | nindent 2 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "annals.selector" $me | nindent 6 }}
{{- end }}
