# Default values. `deploy/helm/document` generates README.md and values.schema.json from this file: `# --` starts a
# description, and `# @schema` adds constraints to the schema.

# -- For `condition: annals.enabled` in a chart that has this one as a dependency
enabled: true

# -- Cluster name. It is recorded in the certificates and volumes and cannot be changed later
# @schema {"pattern": "^[a-z0-9]([a-z0-9-]{0,40}[a-z0-9])?$"}
clusterId: annals

image:
  # -- Registry host and port. If empty, `global.imageRegistry` or the container runtime's default is used
  registry: ""
  # -- Image repository
  # @schema {"minLength": 1}
  repository: annals
  # -- Image tag. Defaults to the chart's `appVersion`. Quote a tag that YAML would change, such as `1.0` or `0123`
  # @schema {"type": ["string", "integer"], "minimum": 0, "maximum": 9007199254740991}
  tag: ""
  # -- Image digest (`sha256:…`). Takes precedence over the tag
  # @schema {"pattern": "^(sha256:[0-9a-f]{64})?$"}
  digest: ""
  # -- Image pull policy
  # @schema {"enum": ["Always", "IfNotPresent", "Never"]}
  pullPolicy: IfNotPresent

# -- Image pull Secrets, as `[{name: …}]`
imagePullSecrets: []

transactor:
  # -- Number of transactors (Raft members). Change it only with an upgrade, which removes members from the cluster
  # before their pods stop
  # @schema {"enum": [1, 3, 5, 7]}
  replicas: 3
  # -- Whether an upgrade removes surplus members before the StatefulSet scales down. `auto` looks up the current size
  # in Kubernetes. Use `always` with tools that only render the chart, such as Argo CD
  # @schema {"enum": ["auto", "always", "never"]}
  removeMembers: auto
  # -- Reject an upgrade while a transactor is down, because the rolling update could lose quorum. Set to `false` for an
  # upgrade that repairs the cluster
  upgradeCheck: true
  # -- Additional transactor settings (docs/configuration.md), such as `{raft: {heartbeat_ms: 400}}`
  config: {}
  persistence:
    # -- Size of each member's volume. Kubernetes rejects later changes to this value, so expand the claims instead
    # (docs/runbooks.md)
    size: 20Gi
    # -- Storage class. If empty, `global.storageClass` or the cluster's default is used
    storageClass: ""
    # -- Annotations for the volume claims
    annotations: {}
  cache:
    # -- Size of the volume on which each member caches the segments of a bucket (`store.url`), such as `20Gi`. `auto`
    # is 4 GiB, or what an `ephemeral-storage` limit leaves. If empty, segments are cached only in memory
    # @schema {"pattern": "^(auto|[1-9][0-9]*(Mi|Gi|Ti))?$"}
    size: auto
    # -- Volume type of the cache. `emptyDir` uses the node's disk. `ephemeral` uses a volume that is created and
    # deleted with the pod
    # @schema {"enum": ["emptyDir", "ephemeral"]}
    volume: emptyDir
    # -- Storage class of the `ephemeral` volume. If empty, `global.storageClass` or the cluster's default is used
    storageClass: ""
  # -- Resource requests and limits. A server sizes its caches from the memory limit, so request as much. With
  # `store.url`, the chart also requests `ephemeral-storage` for an `emptyDir` cache and logs, unless it is set here
  # @schema {"free": true}
  resources:
    requests: {cpu: 500m, memory: 2Gi}
    limits: {memory: 2Gi}
  # -- Fields that override those of the startup probe, which requests `/livez` every 5 s, up to 60 times
  startupProbe: {}
  # -- Fields that override those of the liveness probe, which requests `/livez` every 10 s and fails after 3 attempts
  livenessProbe: {}
  # -- Fields that override those of the readiness probe, which requests `/readyz` every 2 s and fails after 2 attempts
  readinessProbe: {}
  # -- Update only pods with this ordinal or higher. Use it to try a new version on one member
  # @schema {"minimum": 0}
  updatePartition: 0
  # -- `soft` spreads the pods across zones and nodes where possible. `hard` never schedules two on the same node
  # @schema {"enum": ["soft", "hard"]}
  spread: soft
  # -- Topology spread constraints, which replace the default ones. Their `labelSelector` defaults to these pods
  # @schema {"items": {"type": "object"}}
  topologySpreadConstraints: []
  # -- Node selector
  nodeSelector: {}
  # -- Tolerations
  tolerations: []
  # -- Affinity rules. They replace the rule that `spread` generates
  affinity: {}
  # -- Priority class name
  priorityClassName: ""
  # -- Additional pod labels
  podLabels: {}
  # -- Additional pod annotations
  podAnnotations: {}
  # -- Seconds allowed for a member to transfer leadership and shut down
  # @schema {"minimum": 10}
  terminationGracePeriodSeconds: 120

peer:
  # -- Number of peer servers. Ignored if `peer.autoscaling.enabled` is set
  # @schema {"minimum": 1}
  replicas: 2
  autoscaling:
    # -- Create a HorizontalPodAutoscaler. Requires a metrics server
    enabled: false
    # -- Minimum number of peer servers
    # @schema {"minimum": 1}
    minReplicas: 2
    # -- Maximum number of peer servers
    # @schema {"minimum": 1}
    maxReplicas: 8
    # -- Target CPU utilization, as a percentage of the CPU request
    # @schema {"minimum": 1}
    targetCPUUtilizationPercentage: 70
    # -- Additional metrics, in `autoscaling/v2` format
    metrics: []
  # -- Additional peer server settings (docs/configuration.md), such as `{databases: [shop]}`
  config: {}
  # -- Resource requests and limits. Unless `ephemeral-storage` is set here, the chart requests enough for query spill
  # files (8 GiB by default), an `emptyDir` cache and logs
  # @schema {"free": true}
  resources:
    requests: {cpu: 500m, memory: 2Gi}
    limits: {memory: 2Gi}
  # -- Fields that override those of the startup probe, which requests `/livez` every 5 s, up to 60 times
  startupProbe: {}
  # -- Fields that override those of the liveness probe, which requests `/livez` every 10 s and fails after 3 attempts
  livenessProbe: {}
  # -- Fields that override those of the readiness probe, which requests `/readyz` every 2 s and fails after 2 attempts
  readinessProbe: {}
  cache:
    # -- Size of the volume for each peer server's segment cache, such as `20Gi`. `auto` is 4 GiB, or what an
    # `ephemeral-storage` limit leaves (docs/kubernetes.md). If empty, segments are cached only in memory
    # @schema {"pattern": "^(auto|[1-9][0-9]*(Mi|Gi|Ti))?$"}
    size: auto
    # -- Volume type of the cache. `emptyDir` uses the node's disk. `ephemeral` uses a volume that is created and
    # deleted with the pod
    # @schema {"enum": ["emptyDir", "ephemeral"]}
    volume: emptyDir
    # -- Storage class of the `ephemeral` volume. If empty, `global.storageClass` or the cluster's default is used
    storageClass: ""
  # -- Additional host names that clients use for the peer servers. They are added to the certificate
  hostNames: []
  service:
    # -- Type of the load-balanced Service
    # @schema {"enum": ["ClusterIP", "LoadBalancer", "NodePort"]}
    type: ClusterIP
    # -- Annotations for the Service
    annotations: {}
    # -- Set to `PreferSameZone` to route clients to peer servers in their own zone. Before Kubernetes 1.34, its name
    # is `PreferClose`
    # @schema {"enum": ["", "PreferSameZone", "PreferClose"]}
    trafficDistribution: ""
  route:
    # -- Gateway API listeners with `tls.mode: Passthrough`, such as `[{name: edge, namespace: gateways, sectionName:
    # annals}]`. If set, a TLSRoute routes `peer.hostNames` to the peer servers
    # @schema {"items": {"type": "object", "required": ["name"]}}
    parentRefs: []
  # -- `soft` spreads the pods across zones and nodes where possible. `hard` never schedules two on the same node
  # @schema {"enum": ["soft", "hard"]}
  spread: soft
  # -- Topology spread constraints, which replace the default ones. Their `labelSelector` defaults to these pods
  # @schema {"items": {"type": "object"}}
  topologySpreadConstraints: []
  # -- Node selector
  nodeSelector: {}
  # -- Tolerations
  tolerations: []
  # -- Affinity rules. They replace the rule that `spread` generates
  affinity: {}
  # -- Priority class name
  priorityClassName: ""
  # -- Additional pod labels
  podLabels: {}
  # -- Additional pod annotations
  podAnnotations: {}
  # -- Seconds that a terminating peer server keeps accepting requests, so that load balancers can remove it. Requires
  # Kubernetes 1.30 or later
  # @schema {"minimum": 0}
  drainDelaySeconds: 5
  # -- Seconds allowed for a peer server to finish running requests, including `peer.drainDelaySeconds`
  # @schema {"minimum": 20}
  terminationGracePeriodSeconds: 60

web:
  # -- Open the web listener on the peer servers, and the Service `RELEASE-web` on port 7090. It serves only the HTTP
  # API, and never asks for a client certificate (docs/http.md)
  enabled: false
  # -- Also serve the console at `/console/` (docs/console.md). It requires `web.enabled`
  console: false
  # -- Secret with `tls.crt` and `tls.key` for the web listener, from any CA. If empty, it serves plain HTTP, for an
  # Ingress or a gateway that terminates TLS
  tlsSecret: ""
  # -- Host names of the Ingress or the HTTPRoute
  # @schema {"items": {"type": "string", "pattern": "^(\\*\\.)?[a-z0-9]([a-z0-9.-]*[a-z0-9])?$"}}
  hostNames: []
  # -- Seconds that a connection which has carried a valid credential waits for its next request. Keep it above the idle
  # timeout of the load balancer. If 0, it is 75
  # @schema {"minimum": 0, "maximum": 3600}
  idleTimeoutSeconds: 0
  # -- The same for any other connection, and at most `web.idleTimeoutSeconds`. If 0, it is 5
  # @schema {"minimum": 0, "maximum": 3600}
  anonymousIdleTimeoutSeconds: 0
  service:
    # -- Type of the Service. `LoadBalancer` requires `web.tlsSecret`
    # @schema {"enum": ["ClusterIP", "LoadBalancer", "NodePort"]}
    type: ClusterIP
    # -- Annotations for the Service
    annotations: {}
  ingress:
    # -- Create an Ingress for `web.hostNames`
    enabled: false
    # -- Ingress class. If empty, the cluster's default is used
    className: ""
    # -- Annotations for the Ingress, such as the controller's settings for buffering, timeouts and the body size
    annotations: {}
    # -- Secret with the certificate that the ingress controller presents. If empty, the controller chooses one
    tlsSecret: ""
  route:
    # -- Gateway API listeners that terminate TLS, such as `[{name: edge, namespace: gateways, sectionName: https}]`. If
    # set, an HTTPRoute routes `web.hostNames` to the web listener
    # @schema {"items": {"type": "object", "required": ["name"]}}
    parentRefs: []
    # -- Request timeout of the HTTPRoute. `0s` disables it, so that it does not end WebSockets, change feeds and large
    # results. If empty, the gateway's default applies. GKE requires an empty value (docs/kubernetes.md)
    # @schema {"pattern": "^([0-9]{1,5}(h|m|s|ms)){0,4}$"}
    timeout: 0s

http:
  # -- Origins whose pages may call the HTTP API, such as `[https://app.example.com]`: in lowercase, without a path or a
  # trailing slash. `"*"` allows all
  # @schema {"items": {"type": "string", "pattern": "^(\\*|[a-z0-9+.-]+://[a-z0-9_.:\\[\\]-]+)$"}}
  corsOrigins: []
  # -- Regular expressions for further origins. Each must match the whole origin
  # @schema {"items": {"type": "string"}}
  corsOriginPatterns: []
  # -- Seconds for which a cache may reuse a response whose URL fixes the database value (docs/http.md)
  # @schema {"minimum": 0, "maximum": 4294967295}
  cacheMaxAgeSeconds: 0
  # -- Let shared caches store responses. It has no effect without `http.cacheKeyHasAuthorization`
  cachePublic: false
  # -- Declares that every shared cache in front of the servers has the headers `Authorization` and `Token` in its cache
  # key. If one does not, it serves one caller's data to anyone (docs/http.md)
  cacheKeyHasAuthorization: false
  # -- Also serve Datahike's routes without the prefix `/datahike` on the web listener
  datahikeAtRoot: false

live:
  # -- Maximum number of subscriptions on each peer server (docs/live-queries.md). If 0, it is 100,000
  # @schema {"minimum": 0}
  subscriptions: 0
  # -- Memory for the subscriptions of each peer server, such as `512Mi`. If empty, it is a quarter of what the segment
  # cache leaves of the memory limit
  # @schema {"pattern": "^([1-9][0-9]*(Mi|Gi|Ti))?$"}
  memory: ""
  # -- Maximum number of rows of one subscription. If 0, it is 1,000,000
  # @schema {"minimum": 0}
  rows: 0
  # -- Maximum number of keys and ranges that one subscription watches. If 0, it is 4,000,000
  # @schema {"minimum": 0}
  reads: 0
  # -- Time limit of one evaluation of a subscription, in milliseconds. If 0, it is one minute
  # @schema {"minimum": 0}
  timeoutMs: 0
  perPrincipal:
    # -- Maximum number of subscriptions of one principal on each peer server. If 0, it is 16,384
    # @schema {"minimum": 0}
    subscriptions: 0
    # -- Memory for the subscriptions of one principal on each peer server. If empty, it is half of `live.memory`
    # @schema {"pattern": "^([1-9][0-9]*(Mi|Gi|Ti))?$"}
    memory: ""

tls:
  # -- Source of the certificates. `generated`: the chart creates them once and preserves them across upgrades; this
  # requires `helm install`, because tools that only render the chart would regenerate them every time. `certManager`:
  # cert-manager issues and renews them. `existing`: you provide them
  # @schema {"enum": ["generated", "certManager", "existing"]}
  mode: generated
  generated:
    # -- Validity of generated certificates, in days. An upgrade in the second half of this period renews them
    # @schema {"minimum": 2}
    days: 3650
  certManager:
    # -- Issuer, as `{name: …, kind: ClusterIssuer}`. It must be a CA issuer dedicated to this Annals cluster. If empty,
    # the chart creates a CA and an issuer
    # @schema {"properties": {"name": {"type": "string"}, "kind": {"enum": ["Issuer", "ClusterIssuer"]}, "group": {"type": "string"}}, "additionalProperties": false}
    issuerRef: {}
    # -- Validity period of the certificates
    duration: 2160h
    # -- How long before expiry a certificate is renewed
    renewBefore: 720h
  existing:
    # -- Secret with `tls.crt`, `tls.key` and `ca.crt` for the transactors
    transactor: ""
    # -- Secret with the same keys for the peer servers
    peer: ""
    # -- Secret with the same keys for the administrator identity, which backups, tests and upgrade hooks use
    admin: ""

# -- Client applications, such as `[{name: shop, role: writer, databases: ["*"]}]`. Each gets a certificate in the Secret
# `RELEASE-client-NAME`. The role is `reader`, `writer` or `admin`. A reader or a writer needs `databases`: `["*"]` for
# all, or with `tls.mode: certManager`, their names
# @schema {"items": {"type": "object", "required": ["name"], "additionalProperties": false, "properties": {"name": {"type": "string", "pattern": "^[a-z0-9]([a-z0-9-]{0,40}[a-z0-9])?$"}, "role": {"enum": ["reader", "writer", "admin"]}, "databases": {"type": "array", "minItems": 1, "items": {"type": "string", "pattern": "^([*]|[A-Za-z0-9-]{1,128})$"}}}}}
clients: []

auth:
  # -- Existing Secret whose key `pairs` has one `key,secret` per line. Each pair is a writer on the databases in
  # `peer.config.databases`, which it requires. Peer servers reload it without a restart
  pairsSecret: ""
  # -- Seconds that a peer server can be cut off from the transactors before it rejects its clients
  # @schema {"minimum": 1}
  staleAfterSeconds: 30

jwt:
  # -- The exact `iss` claim of the tokens to accept, such as `https://login.example.com/`. Their principals are
  # `jwt:SUBJECT`. If empty, only the JWTs of `jwt.issuers` are accepted
  issuer: ""
  # -- A value that the `aud` claim must include. `jwt.issuer` requires this or `jwt.audiences`
  audience: ""
  # -- Further values, of which the claim must include any one
  # @schema {"items": {"type": "string"}}
  audiences: []
  # -- The claim to check in place of `aud`, such as `client_id` for Cognito or `azp` for Clerk
  audienceClaim: ""
  # -- Allowed signature algorithms, such as `[RS256]`. If empty, all supported algorithms are allowed
  # @schema {"items": {"enum": ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA", "Ed25519"]}}
  algorithms: []
  # -- The claim that names the principal. Defaults to `sub`
  subjectClaim: ""
  # -- URL of the provider's key set. If no source of keys is set, the URL is discovered from `jwt.issuer`
  # @schema {"pattern": "^(https://[^/@]+(/.*)?)?$"}
  jwksUrl: ""
  # -- ConfigMap with the key set in `jwks.json`, instead of `jwt.jwksUrl`
  jwksConfigMap: ""
  # -- Secret with the key set in `jwks.json`, instead of `jwt.jwksUrl`
  jwksSecret: ""
  # -- ConfigMap with the CA of the provider's TLS certificate in `ca.crt`. If empty, the public CAs are trusted
  caConfigMap: ""
  # -- Further issuers, such as `[{name: staff, issuer: "https://sso.example.com/", audience: annals}]`, whose principals
  # are `jwt/NAME:SUBJECT`. An entry can have each of the values above, and inherits none
  # @schema {"items": {"type": "object", "required": ["name", "issuer"], "additionalProperties": false, "properties": {"name": {"type": "string", "pattern": "^[a-z0-9_-]{1,64}$"}, "issuer": {"type": "string"}, "audience": {"type": "string"}, "audiences": {"type": "array", "items": {"type": "string"}}, "audienceClaim": {"type": "string"}, "algorithms": {"type": "array", "items": {"type": "string"}}, "subjectClaim": {"type": "string"}, "jwksUrl": {"type": "string"}, "jwksConfigMap": {"type": "string"}, "jwksSecret": {"type": "string"}, "caConfigMap": {"type": "string"}}}}
  issuers: []
  # -- Accept JWTs on the transactors too, which `annals backup`, `fork` and `cluster` call directly
  onTransactors: false

audit:
  # -- What the servers record in their logs (docs/access.md). `admin`: denied requests and administrative operations.
  # `writes`: transactions too. YAML reads an unquoted `off` as `false`, which means the same
  # @schema {"type": ["string", "boolean"], "enum": ["off", "admin", "writes", "all", false]}
  level: admin

store:
  # -- URL of a segment store shared by all processes, such as `s3://bucket/prefix`. If empty, each member stores its
  # own copy
  url: ""
  # -- Secret whose keys become environment variables, such as `AWS_ACCESS_KEY_ID`
  credentialsSecret: ""
  # -- Secret with a Google service account key in `key.json`
  googleKeySecret: ""
  # -- Region of `s3://` buckets, including the backup destination
  region: ""
  # -- Endpoint of an S3-compatible provider other than Amazon, such as `https://minio.example:9000`
  # @schema {"pattern": "^(https?://.+)?$"}
  endpoint: ""
  # -- ConfigMap with the endpoint's CA certificate in `ca.crt`
  caConfigMap: ""

backup:
  # -- Back up all databases on a schedule
  enabled: false
  # -- Backup schedule, in cron format
  schedule: "17 2 * * *"
  # -- Backup URL, such as `s3://bucket/backups`. If empty, backups are written to a volume
  destination: ""
  persistence:
    # -- Existing claim for the backup volume. If empty, the chart creates one
    existingClaim: ""
    # -- Size of the backup volume that the chart creates
    size: 50Gi
    # -- Storage class of the backup volume that the chart creates. If empty, `global.storageClass` or the cluster's
    # default is used
    storageClass: ""
  # -- After each backup, read every segment and verify its hash
  verify: true
  # -- Number of restore points to keep per database after a successful backup. 0 keeps all
  # @schema {"minimum": 0}
  keep: 0
  # -- Time limit for a backup Job, in seconds
  # @schema {"minimum": 60}
  activeDeadlineSeconds: 14400
  # -- Resource requests and limits
  # @schema {"free": true}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 1Gi}
  # -- Node selector
  nodeSelector: {}
  # -- Tolerations, in addition to `transactor.tolerations`
  tolerations: []
  # -- Affinity rules
  affinity: {}
  # -- Priority class name
  priorityClassName: ""
  # -- Additional pod labels
  podLabels: {}
  # -- Additional pod annotations
  podAnnotations: {}

job:
  # -- Arguments for a one-off `annals` Job, such as a restore. It runs as the administrator, with the backup volume at
  # `/backups`. Set this only with `helm template -s templates/job.yaml` (docs/runbooks.md)
  # @schema {"items": {"type": "string"}}
  args: []
  # -- Name of a transactor pod, which may be stopped. The Job mounts its volume read-only at `/member`, and runs on the
  # same node if the pod is running
  member: ""
  # -- Instead of the backup volume, mount the claim `RELEASE-recovery` at `/recovery`, for the clone of a member and its
  # access rules. The claim is rendered with the Job, and has the size and class of a transactor's volume
  recovery: false
  # -- Render one Job per transactor that runs `annals cluster relocate` on its volume, after a move to another namespace
  # or release name. Set this only with `helm template -s templates/relocate.yaml` (docs/runbooks.md)
  relocate: false
  # -- Resource requests and limits of the one-off Job, the upgrade hooks and the `helm test` pod. If empty,
  # `backup.resources` applies
  resources: {}
  # -- Node selector of the same pods. If empty, `backup.nodeSelector` applies
  nodeSelector: {}
  # -- Tolerations of the same pods, in addition to `transactor.tolerations`. If empty, `backup.tolerations` applies
  tolerations: []
  # -- Affinity rules of the same pods. If empty, `backup.affinity` applies
  affinity: {}
  # -- Priority class name of the same pods. If empty, `backup.priorityClassName` applies
  priorityClassName: ""
  # -- Additional labels of the same pods. If empty, `backup.podLabels` applies
  podLabels: {}
  # -- Additional annotations of the same pods. If empty, `backup.podAnnotations` applies
  podAnnotations: {}

monitoring:
  serviceMonitor:
    # -- Create a ServiceMonitor for the Prometheus Operator
    enabled: false
    # -- Labels by which Prometheus selects the ServiceMonitor
    labels: {}
    # -- Scrape interval
    interval: 30s
  podMonitor:
    # -- Create a PodMonitor instead of a ServiceMonitor
    enabled: false
    # -- Labels for the PodMonitor
    labels: {}
    # -- Scrape interval
    interval: 30s
  rules:
    # -- Create a PrometheusRule from files/alerts.yaml
    enabled: false
    # -- Labels for the PrometheusRule
    labels: {}
  dashboard:
    # -- Create a ConfigMap from files/dashboard.json for the Grafana sidecar
    enabled: false
    # -- Labels for the dashboard ConfigMap
    labels: {grafana_dashboard: "1"}

tracing:
  # -- Base URL of an OTLP collector, such as `http://collector.monitoring:4318`. If empty, tracing is off. Pass
  # credentials in `OTEL_EXPORTER_OTLP_HEADERS` with `extraEnv` (docs/runbooks.md)
  # @schema {"pattern": "^(https?://[^/@]+(/.*)?)?$"}
  endpoint: ""
  # -- OTLP protocol. Collectors usually serve `http/protobuf` on port 4318 and `grpc` on port 4317
  # @schema {"enum": ["http/protobuf", "grpc"]}
  protocol: http/protobuf
  # -- Fraction of the requests without trace context that are traced
  # @schema {"minimum": 0, "maximum": 1}
  sampleRatio: 0.01
  # -- Maximum number of requests per second and server that are traced because their client asked for it
  # @schema {"minimum": 0}
  forcedPerSecond: 100

networkPolicy:
  # -- Create NetworkPolicies that allow only the required connections
  enabled: true
  # -- Sources that can connect to the peer servers, in the `from` format of a NetworkPolicy. If empty, any source can
  # connect, but it still needs a credential
  clients: []
  # -- Sources that can connect to the web listener, such as the ingress controller, in the same format. If empty, any
  # source can connect, whatever `networkPolicy.clients` lists
  web: []
  # -- Sources outside this release that can connect to the transactors, for example to run `annals cluster`
  operators: []
  # -- Sources that can connect to the metrics and probe port. If empty, the policy allows none
  monitoring:
    - namespaceSelector: {}
  # -- Destinations that the pods can reach on the port of `tracing.endpoint`, in the `to` format of a NetworkPolicy. If
  # empty, any destination is allowed on that port
  collector: []
  # -- Destinations that the pods can reach on the port of `jwt.jwksUrl`, or else of `jwt.issuer`, and likewise for
  # each of `jwt.issuers`, in the same format. If empty, any destination is allowed on that port
  identityProvider: []
  # -- Egress rules in addition to DNS, the collector, the identity provider and traffic within the release. If empty
  # while `backup.destination` or any `store` value is set, all egress is allowed
  egress: []

serviceAccount:
  # -- Name of an existing service account. If empty, the chart creates one
  name: ""
  # -- Annotations for the service account, such as a cloud workload identity for bucket access
  annotations: {}
  # -- Mount the service account token in the pods. Some workload identity providers require it
  automount: false

# -- Pod security context. On OpenShift, set `{runAsUser: null, runAsGroup: null, fsGroup: null}`
# @schema {"free": true}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
# -- Container security context
# @schema {"free": true}
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# -- Log level (error, warn, info, debug or trace) or a log filter
logLevel: info
# -- Listen address. Use `[::]` in IPv6 and dual-stack clusters
listenHost: 0.0.0.0
# -- DNS domain of the Kubernetes cluster
clusterDomain: cluster.local
# -- Additional environment variables for all containers except pre-upgrade hooks
extraEnv: []
# -- Additional volumes for all pods except pre-upgrade hooks
extraVolumes: []
# -- Mounts for `extraVolumes`
extraVolumeMounts: []
# -- Additional Kubernetes objects, as maps or template strings
extraObjects: []

# -- Overrides the chart name
nameOverride: ""
# -- Overrides the prefix of all object names
fullnameOverride: ""
# -- Overrides the release namespace
namespaceOverride: ""
# -- Labels for all objects. They override the chart's labels, except those that selectors use
commonLabels: {}
# -- Annotations for all objects
commonAnnotations: {}
# -- Kubernetes version, such as `1.34`, for tools that only render the chart
kubeVersion: ""
# -- Values shared with a parent chart. `imageRegistry` and `storageClass` are defaults for this chart's own values, and
# `imagePullSecrets` are added to them. Other keys are ignored
# @schema {"properties": {"imageRegistry": {"type": "string"}}}
global: {}
