{{- $part := .Values.transactor }}
{{- $me := dict "root" . "name" "transactor" "component" "transactor" }}
{{- $storage := include "annals.storage" $me | fromJson }}
{{- $mounts := list (dict "name" "data" "mountPath" "/data") }}
{{- if $storage.cache.size }}{{ $mounts = append $mounts (dict "name" "cache" "mountPath" $storage.cache.path) }}{{ end }}
apiVersion: v1
kind: Service
metadata:
  {{- include "annals.metadata" $me | nindent 2 }}
spec:
  clusterIP: None
  ipFamilyPolicy: PreferDualStack
  # Members must resolve each other before they are ready, because readiness requires a quorum.
  publishNotReadyAddresses: true
  selector:
    {{- include "annals.selector" $me | nindent 4 }}
  ports:
    - {name: grpc, port: 7101, targetPort: grpc, appProtocol: https}
    - {name: health, port: 7080, targetPort: health, appProtocol: http}
{{- range $ordinal := until (int $part.replicas) }}
---
# A server dials this address instead of the pod's, which DNS reports late after the pod has been replaced.
apiVersion: v1
kind: Service
metadata:
  {{- include "annals.metadata" (merge (dict "name" (printf "transactor-%d-stable" $ordinal)) $me) | nindent 2 }}
spec:
  ipFamilyPolicy: PreferDualStack
  publishNotReadyAddresses: true
  selector:
    {{- include "annals.selector" $me | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ include "annals.fullname" $ }}-transactor-{{ $ordinal }}
  ports:
    - {name: grpc, port: 7101, targetPort: grpc, appProtocol: tcp}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "annals.metadata" $me | nindent 2 }}
spec:
  serviceName: {{ include "annals.fullname" . }}-transactor
  replicas: {{ $part.replicas }}
  # Bootstrap needs all members to run at the same time. With this policy, a rolling update does not wait for pods that
  # are already down, so upgrade.yaml checks them first.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      partition: {{ $part.updatePartition }}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels:
      {{- include "annals.selector" $me | nindent 6 }}
  template:
    metadata:
      {{- /* Restarts the pods when the configuration changes. Certificates are reloaded without a restart. */}}
      {{- $checksum := dict "annals.internal/configuration" (include "annals.transactor.toml" . | sha256sum) }}
      {{- include "annals.podMetadata" (merge (dict "podAnnotations" $checksum) $me) | nindent 6 }}
    spec:
      {{- include "annals.pod" $me | nindent 6 }}
      topologySpreadConstraints:
        {{- include "annals.spread" $me | nindent 8 }}
      terminationGracePeriodSeconds: {{ $part.terminationGracePeriodSeconds }}
      containers:
        - {{- include "annals.container" (dict "root" . "name" "transactor"
            "arguments" (list "transactor" "--config" "/etc/annals/transactor.toml" "--log-format" "json" "--log-level" .Values.logLevel)
            "mounts" $mounts) | nindent 10 }}
          ports:
            - {name: grpc, containerPort: 7101}
            - {name: health, containerPort: 7080}
          resources:
            {{- toYaml $storage.resources | nindent 12 }}
          {{- include "annals.probes" $part | nindent 10 }}
      volumes:
        {{- include "annals.volumes" (dict "root" . "identity" "transactor" "file" "transactor") | nindent 8 }}
        {{- if $storage.cache.size }}
        {{- include "annals.cache.volume" $me | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels:
          {{- include "annals.selector" $me | nindent 10 }}
        {{- with $part.persistence.annotations }}
        annotations:
          {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with include "annals.transactor.storageClass" . }}
        storageClassName: {{ include "annals.className" . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ $part.persistence.size }}
{{- if gt (int $part.replicas) 1 }}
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
