# Every value with its default. `# --` says what it means; README.md and values.schema.json are made of this file by
# `deploy/helm/document`, and `# @schema` adds to the latter.

# -- Name of the cluster, as its certificates and volumes have it: it cannot be changed later
# @schema {"pattern": "^[a-z0-9]([a-z0-9-]{0,40}[a-z0-9])?$"}
clusterId: annals

image:
  # -- Registry, with its port; empty: that of the container runtime
  registry: ""
  # -- Name of the image
  # @schema {"minLength": 1}
  repository: annals
  # -- Tag; empty: the version of Annals that the chart is for
  tag: ""
  # -- Digest, `sha256:…`; it goes before the tag
  # @schema {"pattern": "^(sha256:[0-9a-f]{64})?$"}
  digest: ""
  # -- When the image is pulled
  # @schema {"enum": ["Always", "IfNotPresent", "Never"]}
  pullPolicy: IfNotPresent

# -- Secrets for the registry: `[{name: …}]`
imagePullSecrets: []

transactor:
  # -- Members of the group that writes. Change it by an upgrade only: members leave the group before their pods do
  # @schema {"enum": [1, 3, 5, 7]}
  replicas: 3
  # -- Whether an upgrade takes members out of the group before the StatefulSet shrinks. `auto` asks the cluster whether
  # it does, which tools that only render the chart cannot: `always` is for those
  # @schema {"enum": ["auto", "always", "never"]}
  removeMembers: auto
  # -- Reject an upgrade while a transactor is down, because the rolling update could lose quorum. Set to `false` for an
  # upgrade that repairs the cluster
  upgradeCheck: true
  # -- Further keys of the transactors' file (docs/configuration.md): `{raft: {heartbeat_ms: 400}}`
  config: {}
  persistence:
    # -- Size of each member's volume. Kubernetes refuses to change it later: enlarge the claims (docs/runbooks.md)
    size: 20Gi
    # -- Storage class; empty: the cluster's default
    storageClass: ""
    # -- Annotations of the volume claims
    annotations: {}
  # -- Requests and limits
  # @schema {"free": true}
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {memory: 2Gi}
  # -- Pods from this number on are updated, those below it are not: for trying a version on one member
  # @schema {"minimum": 0}
  updatePartition: 0
  # -- `soft`: members are spread over zones and machines if that is possible; `hard`: never two on a machine
  # @schema {"enum": ["soft", "hard"]}
  spread: soft
  # -- Which nodes
  nodeSelector: {}
  # -- Which taints are borne
  tolerations: []
  # -- Affinity, in place of what `spread` makes
  affinity: {}
  # -- Priority class
  priorityClassName: ""
  # -- Further labels of the pods
  podLabels: {}
  # -- Further annotations of the pods
  podAnnotations: {}
  # -- Seconds that a member has for handing over and ending
  # @schema {"minimum": 10}
  terminationGracePeriodSeconds: 120

peer:
  # -- Peer servers, unless `peer.autoscaling.enabled`
  # @schema {"minimum": 1}
  replicas: 2
  autoscaling:
    # -- Let the cluster choose how many there are; it needs a metrics server
    enabled: false
    # -- The fewest
    # @schema {"minimum": 1}
    minReplicas: 2
    # -- The most
    # @schema {"minimum": 1}
    maxReplicas: 8
    # -- Use of the requested processor time that is aimed at, in percent
    # @schema {"minimum": 1}
    targetCPUUtilizationPercentage: 70
    # -- Further metrics, as autoscaling/v2 has them
    metrics: []
  # -- Further keys of the peer servers' file (docs/configuration.md): `{databases: [shop]}`
  config: {}
  # -- Requests and limits
  # @schema {"free": true}
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {memory: 2Gi}
  cache:
    # -- Size of a disk on which each peer server keeps the segments that it has read, as `20Gi`; empty: memory only
    # @schema {"pattern": "^([1-9][0-9]*(Mi|Gi|Ti))?$"}
    size: ""
    # -- `emptyDir`: on the disk of the node; `ephemeral`: on a volume that comes and goes with the pod
    # @schema {"enum": ["emptyDir", "ephemeral"]}
    volume: emptyDir
    # -- Storage class of that volume; empty: the cluster's default
    storageClass: ""
  # -- Further host names by which clients reach the peer servers: they are put into the certificate
  hostNames: []
  service:
    # -- Kind of the balanced service
    # @schema {"enum": ["ClusterIP", "LoadBalancer", "NodePort"]}
    type: ClusterIP
    # -- Its annotations
    annotations: {}
    # -- `PreferClose` sends clients to peer servers in their zone
    # @schema {"enum": ["", "PreferClose"]}
    trafficDistribution: ""
  route:
    # -- Listeners of the Gateway API, with `tls.mode: Passthrough`, that lead `peer.hostNames` to the peer servers by a
    # TLSRoute: `[{name: edge, namespace: gateways, sectionName: annals}]`
    # @schema {"items": {"type": "object", "required": ["name"]}}
    parentRefs: []
  # -- `soft`: peer servers are spread over zones and machines if that is possible; `hard`: never two on a machine
  # @schema {"enum": ["soft", "hard"]}
  spread: soft
  # -- Which nodes
  nodeSelector: {}
  # -- Which taints are borne
  tolerations: []
  # -- Affinity, in place of what `spread` makes
  affinity: {}
  # -- Priority class
  priorityClassName: ""
  # -- Further labels of the pods
  podLabels: {}
  # -- Further annotations of the pods
  podAnnotations: {}
  # -- Seconds between the order to end and the first refusal, for balancers to notice; from Kubernetes 1.30 on
  # @schema {"minimum": 0}
  drainDelaySeconds: 5
  # -- Seconds that a peer server has for running results to end, `peer.drainDelaySeconds` included
  # @schema {"minimum": 20}
  terminationGracePeriodSeconds: 60

tls:
  # -- Who makes the certificates. `generated`: the chart, once, kept over upgrades; it needs `helm install`, for tools that
  # only render charts would make new ones each time. `certManager`: cert-manager, which renews them. `existing`: you
  # @schema {"enum": ["generated", "certManager", "existing"]}
  mode: generated
  generated:
    # -- Days that certificates of the chart are good for; an upgrade in the second half makes new ones
    # @schema {"minimum": 2}
    days: 3650
  certManager:
    # -- The issuer, `{name: …, kind: ClusterIssuer}`; it must be a CA issuer of this cluster's own. Without it the chart
    # makes an authority and an issuer
    # @schema {"properties": {"name": {"type": "string"}, "kind": {"enum": ["Issuer", "ClusterIssuer"]}, "group": {"type": "string"}}, "additionalProperties": false}
    issuerRef: {}
    # -- How long a certificate is good
    duration: 2160h
    # -- How long before its end it is renewed
    renewBefore: 720h
  existing:
    # -- Secret with `tls.crt`, `tls.key` and `ca.crt` of the transactors
    transactor: ""
    # -- … of the peer servers
    peer: ""
    # -- … of the administrator that backups, tests and upgrades are done as
    admin: ""

# -- Programs that use the database. Each gets a certificate, in the secret `RELEASE-client-NAME`, with the role `reader`
# (the default), `writer` or `admin`: `[{name: shop, role: writer}]`. With `tls.mode: certManager`, `databases: [shop]`
# limits it to those
# @schema {"items": {"type": "object", "required": ["name"], "additionalProperties": false, "properties": {"name": {"type": "string", "pattern": "^[a-z0-9]([a-z0-9-]{0,40}[a-z0-9])?$"}, "role": {"enum": ["reader", "writer", "admin"]}, "databases": {"type": "array", "minItems": 1, "items": {"type": "string", "pattern": "^[A-Za-z0-9-]{1,128}$"}}}}}
clients: []

store:
  # -- URL of a store of segments that all processes share, as `s3://bucket/prefix`. Empty: each member keeps its own
  url: ""
  # -- Secret whose keys become environment variables: `AWS_ACCESS_KEY_ID` and the like
  credentialsSecret: ""
  # -- Secret with `key.json`, the key of a service account of Google's
  googleKeySecret: ""
  # -- Region of `s3://` buckets, those of backups too
  region: ""
  # -- Where those are, if not at Amazon: `https://minio.example:9000`
  # @schema {"pattern": "^(https?://.+)?$"}
  endpoint: ""
  # -- ConfigMap with `ca.crt`, the authority of that endpoint's certificate
  caConfigMap: ""

backup:
  # -- Copy all databases by schedule
  enabled: false
  # -- When
  schedule: "17 2 * * *"
  # -- Where to: a URL as `s3://bucket/backups`; empty: a volume
  destination: ""
  persistence:
    # -- Claim of a volume that is there; empty: the chart makes one
    existingClaim: ""
    # -- Size of the chart's volume
    size: 50Gi
    # -- Its storage class; empty: the cluster's default
    storageClass: ""
  # -- Read every copied segment afterwards, and compare it with its hash
  verify: true
  # -- States of each database that stay after a run that succeeded; 0: all
  # @schema {"minimum": 0}
  keep: 0
  # -- Seconds after which a run is given up
  # @schema {"minimum": 60}
  activeDeadlineSeconds: 14400
  # -- Requests and limits
  # @schema {"free": true}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 1Gi}

job:
  # -- Arguments of `annals` for a job that runs once, as administrator and with the backups at `/backups`: for restoring.
  # Give it to `helm template -s templates/job.yaml` only (docs/runbooks.md)
  # @schema {"items": {"type": "string"}}
  args: []
  # -- Pod of a transactor: that job runs beside it, and reads its volume at `/member`
  member: ""

monitoring:
  serviceMonitor:
    # -- Make a ServiceMonitor, for the Prometheus operator
    enabled: false
    # -- Its labels, by which your Prometheus finds it
    labels: {}
    # -- How often metrics are read
    interval: 30s
  podMonitor:
    # -- Make a PodMonitor instead
    enabled: false
    # -- Its labels
    labels: {}
    # -- How often metrics are read
    interval: 30s
  rules:
    # -- Make a PrometheusRule of files/alerts.yaml
    enabled: false
    # -- Its labels
    labels: {}
  dashboard:
    # -- Make a ConfigMap of files/dashboard.json, for Grafana's sidecar
    enabled: false
    # -- Its labels
    labels: {grafana_dashboard: "1"}

networkPolicy:
  # -- Allow only the connections that are needed
  enabled: true
  # -- Who may call the peer servers, as `from` of a NetworkPolicy; empty: everybody who has a certificate
  clients: []
  # -- Who may call the transactors beside the pods of this release, for `annals cluster` from elsewhere
  operators: []
  # -- Who may read metrics and probes
  monitoring:
    - namespaceSelector: {}
  # -- What pods may reach beside each other and DNS. Where this is empty and a value of `store` or
  # `backup.destination` is set, anything
  egress: []

serviceAccount:
  # -- Name of a service account that is there; empty: the chart makes one
  name: ""
  # -- Annotations, by which clouds give a pod an identity for their buckets
  annotations: {}
  # -- Whether pods see its token; some of those identities need it
  automount: false

# -- Security context of the pods. On OpenShift: `{runAsUser: null, runAsGroup: null, fsGroup: null}`
# @schema {"free": true}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
# -- Security context of the containers
# @schema {"free": true}
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# -- What the processes log: error, warn, info, debug, trace, or a filter
logLevel: info
# -- Where they listen; `[::]` in clusters with IPv6, alone or beside IPv4
listenHost: 0.0.0.0
# -- Domain of the cluster's names
clusterDomain: cluster.local
# -- Further environment variables of every container
extraEnv: []
# -- Further volumes of every pod
extraVolumes: []
# -- Where containers have them
extraVolumeMounts: []
# -- Further objects, as maps or as templates in a text
extraObjects: []

# -- In place of the chart's name
nameOverride: ""
# -- In place of the names that begin all objects
fullnameOverride: ""
# -- In place of the release's namespace
namespaceOverride: ""
# -- Labels of every object
commonLabels: {}
# -- Annotations of every object
commonAnnotations: {}
# -- Version of Kubernetes, for tools that only render the chart: `1.34`
kubeVersion: ""
# -- Values that charts share
# @schema {"properties": {"imageRegistry": {"type": "string"}}}
global: {}
