apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels: {app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm, app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals,
    app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals
  namespace: db
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels: {app.kubernetes.io/component: transactor, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm,
    app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-transactor
  namespace: db
spec:
  ingress:
  - from:
    - podSelector:
        matchLabels: {app.kubernetes.io/instance: annals, app.kubernetes.io/name: annals}
    ports:
    - {port: grpc}
  - from:
    - namespaceSelector: {}
    ports:
    - {port: health}
  podSelector:
    matchLabels: {app.kubernetes.io/component: transactor, app.kubernetes.io/instance: annals, app.kubernetes.io/name: annals}
  policyTypes: [Ingress]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels: {app.kubernetes.io/component: peer, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm, app.kubernetes.io/name: annals,
    app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-peer
  namespace: db
spec:
  ingress:
  - ports:
    - {port: grpc}
  - from:
    - namespaceSelector: {}
    ports:
    - {port: health}
  podSelector:
    matchLabels: {app.kubernetes.io/component: peer, app.kubernetes.io/instance: annals, app.kubernetes.io/name: annals}
  policyTypes: [Ingress]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels: {app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm, app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals,
    app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-egress
  namespace: db
spec:
  egress:
  - ports:
    - {port: 53, protocol: UDP}
    - {port: 53, protocol: TCP}
    - {port: 5353, protocol: UDP}
    - {port: 5353, protocol: TCP}
  - ports:
    - {port: 7101}
    - {port: 7071}
    to:
    - podSelector:
        matchLabels: {app.kubernetes.io/instance: annals, app.kubernetes.io/name: annals}
  podSelector:
    matchLabels: {app.kubernetes.io/instance: annals, app.kubernetes.io/name: annals}
  policyTypes: [Egress]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  annotations: {helm.sh/resource-policy: keep}
  labels: {app.kubernetes.io/component: backup, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm, app.kubernetes.io/name: annals,
    app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-backup
  namespace: db
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 50Gi}
---
apiVersion: batch/v1
kind: Job
metadata:
  labels: {app.kubernetes.io/component: backup, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm, app.kubernetes.io/name: annals,
    app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-bind-backup-4977f6e3
  namespace: db
spec:
  template:
    metadata:
      labels: {app.kubernetes.io/component: backup, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm,
        app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
    spec:
      automountServiceAccountToken: false
      containers:
      - args: [--version]
        command: [/usr/bin/annals]
        env:
        - {name: ANNALS_PROFILE, value: /etc/annals/profile.toml}
        image: annals:0.3.0
        imagePullPolicy: IfNotPresent
        name: bind
        resources:
          limits: {memory: 1Gi}
          requests: {cpu: 100m, memory: 256Mi}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop: [ALL]
          readOnlyRootFilesystem: true
        volumeMounts:
        - {mountPath: /etc/annals, name: files, readOnly: true}
        - {mountPath: /tmp, name: tmp}
        - {mountPath: /backups, name: backups}
      enableServiceLinks: false
      restartPolicy: Never
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: {type: RuntimeDefault}
      serviceAccountName: annals
      volumes:
      - name: files
        projected:
          sources:
          - secret:
              items:
              - {key: ca.crt, path: ca.crt}
              - {key: tls.crt, path: tls.crt}
              - {key: tls.key, path: tls.key}
              name: annals-admin-tls
          - configMap: {name: annals-profile}
      - emptyDir: {}
        name: tmp
      - name: backups
        persistentVolumeClaim: {claimName: annals-backup}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  labels: {app.kubernetes.io/component: backup, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm, app.kubernetes.io/name: annals,
    app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-backup
  namespace: db
spec:
  concurrencyPolicy: Forbid
  failedJobsHistoryLimit: 3
  jobTemplate:
    spec:
      activeDeadlineSeconds: 14400
      backoffLimit: 2
      template:
        metadata:
          labels: {app.kubernetes.io/component: backup, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm,
            app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
        spec:
          automountServiceAccountToken: false
          containers:
          - args: [verify, /backups]
            command: [/usr/bin/annals]
            env:
            - {name: ANNALS_PROFILE, value: /etc/annals/profile.toml}
            image: annals:0.3.0
            imagePullPolicy: IfNotPresent
            name: verify
            resources:
              limits: {memory: 1Gi}
              requests: {cpu: 100m, memory: 256Mi}
            securityContext:
              allowPrivilegeEscalation: false
              capabilities:
                drop: [ALL]
              readOnlyRootFilesystem: true
            volumeMounts:
            - {mountPath: /etc/annals, name: files, readOnly: true}
            - {mountPath: /tmp, name: tmp}
            - {mountPath: /backups, name: backups}
          enableServiceLinks: false
          initContainers:
          - args: [backup, --all, /backups]
            command: [/usr/bin/annals]
            env:
            - {name: ANNALS_PROFILE, value: /etc/annals/profile.toml}
            image: annals:0.3.0
            imagePullPolicy: IfNotPresent
            name: copy
            resources:
              limits: {memory: 1Gi}
              requests: {cpu: 100m, memory: 256Mi}
            securityContext:
              allowPrivilegeEscalation: false
              capabilities:
                drop: [ALL]
              readOnlyRootFilesystem: true
            volumeMounts:
            - {mountPath: /etc/annals, name: files, readOnly: true}
            - {mountPath: /tmp, name: tmp}
            - {mountPath: /backups, name: backups}
          restartPolicy: Never
          securityContext:
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile: {type: RuntimeDefault}
          serviceAccountName: annals
          volumes:
          - name: files
            projected:
              sources:
              - secret:
                  items:
                  - {key: ca.crt, path: ca.crt}
                  - {key: tls.crt, path: tls.crt}
                  - {key: tls.key, path: tls.key}
                  name: annals-admin-tls
              - configMap: {name: annals-profile}
          - emptyDir: {}
            name: tmp
          - name: backups
            persistentVolumeClaim: {claimName: annals-backup}
  schedule: 17 2 * * *
  startingDeadlineSeconds: 3600
  successfulJobsHistoryLimit: 3
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  labels: {app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm, app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals,
    app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-self-signed
  namespace: db
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  labels: {app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm, app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals,
    app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-ca
  namespace: db
spec:
  commonName: annals authority of annals
  duration: 87600h
  isCA: true
  issuerRef: {kind: Issuer, name: annals-self-signed}
  privateKey: {algorithm: ECDSA, rotationPolicy: Never, size: 256}
  secretName: annals-ca
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  labels: {app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm, app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals,
    app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-ca
  namespace: db
spec:
  ca: {secretName: annals-ca}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  labels: {app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm, app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals,
    app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-transactor
  namespace: db
spec:
  commonName: annals transactor
  dnsNames: [localhost, annals-transactor.db.svc.cluster.local, '*.annals-transactor.db.svc.cluster.local', annals-transactor.db.svc,
    '*.annals-transactor.db.svc']
  duration: 2160h
  issuerRef: {kind: Issuer, name: annals-ca}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always, size: 256}
  renewBefore: 720h
  secretName: annals-transactor-tls
  uris: ['annals://annals/node/node-1', 'annals://annals/node/node-2', 'annals://annals/node/node-3', 'annals://annals/node/node-4',
    'annals://annals/node/node-5', 'annals://annals/node/node-6', 'annals://annals/node/node-7']
  usages: [digital signature, client auth, server auth]
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  labels: {app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm, app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals,
    app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-peer
  namespace: db
spec:
  commonName: annals peer
  dnsNames: [localhost, annals-peer.db.svc.cluster.local, '*.annals-peer.db.svc.cluster.local', annals-peer.db.svc, '*.annals-peer.db.svc',
    annals-peer-headless.db.svc.cluster.local, '*.annals-peer-headless.db.svc.cluster.local', annals-peer-headless.db.svc,
    '*.annals-peer-headless.db.svc', annals-peer, annals-peer.db]
  duration: 2160h
  issuerRef: {kind: Issuer, name: annals-ca}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always, size: 256}
  renewBefore: 720h
  secretName: annals-peer-tls
  uris: ['annals://annals/node/peer']
  usages: [digital signature, client auth, server auth]
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  labels: {app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm, app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals,
    app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-admin
  namespace: db
spec:
  commonName: annals admin
  duration: 2160h
  issuerRef: {kind: Issuer, name: annals-ca}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always, size: 256}
  renewBefore: 720h
  secretName: annals-admin-tls
  uris: ['annals://annals/client/admin?roles=admin']
  usages: [digital signature, client auth]
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  labels: {app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm, app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals,
    app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-client-shop
  namespace: db
spec:
  commonName: annals client-shop
  duration: 2160h
  issuerRef: {kind: Issuer, name: annals-ca}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always, size: 256}
  renewBefore: 720h
  secretName: annals-client-shop
  uris: ['annals://annals/client/shop?roles=writer']
  usages: [digital signature, client auth]
---
apiVersion: v1
data: {transactor.toml: '

    advertise = "{host}.annals-transactor.db.svc.cluster.local:7101"

    bootstrap = true

    cache = { disk = 3435973836, folder = "/tmp/cache/segments" }

    cluster_id = "annals"

    data_dir = "/data"

    enroll = true

    health_listen = "0.0.0.0:7080"

    listen = "0.0.0.0:7101"

    members = [{ addr = "annals-transactor-0.annals-transactor.db.svc.cluster.local:7101", id = 1 }, { addr = "annals-transactor-1.annals-transactor.db.svc.cluster.local:7101",
    id = 2 }, { addr = "annals-transactor-2.annals-transactor.db.svc.cluster.local:7101", id = 3 }]

    rejoin = true

    tls = { ca = "ca.crt", cert = "tls.crt", key = "tls.key" }

    '}
kind: ConfigMap
metadata:
  labels: {app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm, app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals,
    app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-transactor
  namespace: db
---
apiVersion: v1
data: {peer.toml: '

    advertise = "annals-peer-headless.db.svc.cluster.local:7071"

    cache = { disk = 3435973836, folder = "/tmp/cache/segments" }

    cluster_id = "annals"

    health_listen = "0.0.0.0:7080"

    listen = "0.0.0.0:7071"

    queries = { spill = 8589934592 }

    tls = { ca = "ca.crt", cert = "tls.crt", key = "tls.key" }

    transactors = ["annals-transactor-0.annals-transactor.db.svc.cluster.local:7101", "annals-transactor-1.annals-transactor.db.svc.cluster.local:7101",
    "annals-transactor-2.annals-transactor.db.svc.cluster.local:7101"]

    '}
kind: ConfigMap
metadata:
  labels: {app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm, app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals,
    app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-peer
  namespace: db
---
apiVersion: v1
data: {profile.toml: '

    ca = "ca.crt"

    cert = "tls.crt"

    endpoints = ["annals-peer.db.svc.cluster.local:7071"]

    key = "tls.key"

    transactors = ["annals-transactor-0.annals-transactor.db.svc.cluster.local:7101", "annals-transactor-1.annals-transactor.db.svc.cluster.local:7101",
    "annals-transactor-2.annals-transactor.db.svc.cluster.local:7101"]

    '}
kind: ConfigMap
metadata:
  labels: {app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm, app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals,
    app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-profile
  namespace: db
---
apiVersion: v1
kind: Service
metadata:
  labels: {app.kubernetes.io/component: peer, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm, app.kubernetes.io/name: annals,
    app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-peer
  namespace: db
spec:
  ipFamilyPolicy: PreferDualStack
  ports:
  - {appProtocol: tcp, name: grpc, port: 7071, targetPort: grpc}
  selector: {app.kubernetes.io/component: peer, app.kubernetes.io/instance: annals, app.kubernetes.io/name: annals}
  type: ClusterIP
---
apiVersion: v1
kind: Service
metadata:
  labels: {app.kubernetes.io/component: peer, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm, app.kubernetes.io/name: annals,
    app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-peer-headless
  namespace: db
spec:
  clusterIP: None
  ipFamilyPolicy: PreferDualStack
  ports:
  - {appProtocol: https, name: grpc, port: 7071, targetPort: grpc}
  - {appProtocol: http, name: health, port: 7080, targetPort: health}
  selector: {app.kubernetes.io/component: peer, app.kubernetes.io/instance: annals, app.kubernetes.io/name: annals}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  labels: {app.kubernetes.io/component: peer, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm, app.kubernetes.io/name: annals,
    app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-peer
  namespace: db
spec:
  minReadySeconds: 5
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/component: peer, app.kubernetes.io/instance: annals, app.kubernetes.io/name: annals}
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
    type: RollingUpdate
  template:
    metadata:
      annotations: {annals.internal/configuration: ca932866d3a974405919811358142fac84d50116bef5b75deae02b705dc1b705}
      labels: {app.kubernetes.io/component: peer, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm,
        app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
    spec:
      automountServiceAccountToken: false
      containers:
      - args: [peer-server, --config, /etc/annals/peer.toml, --log-format, json, --log-level, info]
        command: [/usr/bin/annals]
        env:
        - {name: ANNALS_PROFILE, value: /etc/annals/profile.toml}
        image: annals:0.3.0
        imagePullPolicy: IfNotPresent
        lifecycle:
          preStop:
            sleep: {seconds: 5}
        livenessProbe:
          failureThreshold: 3
          httpGet: {path: /livez, port: health}
          periodSeconds: 10
          timeoutSeconds: 5
        name: peer
        ports:
        - {containerPort: 7071, name: grpc}
        - {containerPort: 7080, name: health}
        readinessProbe:
          failureThreshold: 2
          httpGet: {path: /readyz, port: health}
          periodSeconds: 2
          timeoutSeconds: 2
        resources:
          limits: {memory: 2Gi}
          requests: {cpu: 500m, ephemeral-storage: 12544Mi, memory: 2Gi}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop: [ALL]
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 60
          httpGet: {path: /livez, port: health}
          periodSeconds: 5
          timeoutSeconds: 3
        volumeMounts:
        - {mountPath: /etc/annals, name: files, readOnly: true}
        - {mountPath: /tmp, name: tmp}
        - {mountPath: /tmp/cache, name: cache}
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: {type: RuntimeDefault}
      serviceAccountName: annals
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
      - labelSelector:
          matchLabels: {app.kubernetes.io/component: peer, app.kubernetes.io/instance: annals, app.kubernetes.io/name: annals}
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      - labelSelector:
          matchLabels: {app.kubernetes.io/component: peer, app.kubernetes.io/instance: annals, app.kubernetes.io/name: annals}
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - name: files
        projected:
          sources:
          - secret:
              items:
              - {key: ca.crt, path: ca.crt}
              - {key: tls.crt, path: tls.crt}
              - {key: tls.key, path: tls.key}
              name: annals-peer-tls
          - configMap: {name: annals-profile}
          - configMap: {name: annals-peer}
      - emptyDir: {}
        name: tmp
      - emptyDir: {sizeLimit: 4096Mi}
        name: cache
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels: {app.kubernetes.io/component: peer, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm, app.kubernetes.io/name: annals,
    app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-peer
  namespace: db
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/component: peer, app.kubernetes.io/instance: annals, app.kubernetes.io/name: annals}
  unhealthyPodEvictionPolicy: AlwaysAllow
---
apiVersion: v1
data: {update.edn: '[[:db/add [:check/name "helm test"] :check/note "found"]]

    ', write.edn: "[{:db/ident :check/name :db/valueType :db.type/string\n  :db/cardinality :db.cardinality/one :db/unique\
    \ :db.unique/identity}\n {:db/ident :check/note :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]\n\
    [{:check/name \"helm test\"}]\n"}
kind: ConfigMap
metadata:
  annotations: {helm.sh/hook: test, helm.sh/hook-delete-policy: before-hook-creation}
  labels: {app.kubernetes.io/component: operation, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm,
    app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-test
  namespace: db
---
apiVersion: v1
kind: Pod
metadata:
  annotations: {helm.sh/hook: test, helm.sh/hook-delete-policy: before-hook-creation}
  labels: {app.kubernetes.io/component: operation, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm,
    app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-test
  namespace: db
spec:
  automountServiceAccountToken: false
  containers:
  - args: [transact, annals-test, /facts/update.edn]
    command: [/usr/bin/annals]
    env:
    - {name: ANNALS_PROFILE, value: /etc/annals/profile.toml}
    image: annals:0.3.0
    imagePullPolicy: IfNotPresent
    name: update
    resources:
      limits: {memory: 1Gi}
      requests: {cpu: 100m, memory: 256Mi}
    securityContext:
      allowPrivilegeEscalation: false
      capabilities:
        drop: [ALL]
      readOnlyRootFilesystem: true
    volumeMounts:
    - {mountPath: /etc/annals, name: files, readOnly: true}
    - {mountPath: /tmp, name: tmp}
    - {mountPath: /facts, name: facts, readOnly: true}
  enableServiceLinks: false
  initContainers:
  - args: [db, create, annals-test, --if-not-exists]
    command: [/usr/bin/annals]
    env:
    - {name: ANNALS_PROFILE, value: /etc/annals/profile.toml}
    image: annals:0.3.0
    imagePullPolicy: IfNotPresent
    name: create
    resources:
      limits: {memory: 1Gi}
      requests: {cpu: 100m, memory: 256Mi}
    securityContext:
      allowPrivilegeEscalation: false
      capabilities:
        drop: [ALL]
      readOnlyRootFilesystem: true
    volumeMounts:
    - {mountPath: /etc/annals, name: files, readOnly: true}
    - {mountPath: /tmp, name: tmp}
    - {mountPath: /facts, name: facts, readOnly: true}
  - args: [transact, annals-test, /facts/write.edn]
    command: [/usr/bin/annals]
    env:
    - {name: ANNALS_PROFILE, value: /etc/annals/profile.toml}
    image: annals:0.3.0
    imagePullPolicy: IfNotPresent
    name: write
    resources:
      limits: {memory: 1Gi}
      requests: {cpu: 100m, memory: 256Mi}
    securityContext:
      allowPrivilegeEscalation: false
      capabilities:
        drop: [ALL]
      readOnlyRootFilesystem: true
    volumeMounts:
    - {mountPath: /etc/annals, name: files, readOnly: true}
    - {mountPath: /tmp, name: tmp}
    - {mountPath: /facts, name: facts, readOnly: true}
  - args: [query, annals-test, '[:find ?name :where [_ :check/name ?name]]']
    command: [/usr/bin/annals]
    env:
    - {name: ANNALS_PROFILE, value: /etc/annals/profile.toml}
    image: annals:0.3.0
    imagePullPolicy: IfNotPresent
    name: read
    resources:
      limits: {memory: 1Gi}
      requests: {cpu: 100m, memory: 256Mi}
    securityContext:
      allowPrivilegeEscalation: false
      capabilities:
        drop: [ALL]
      readOnlyRootFilesystem: true
    volumeMounts:
    - {mountPath: /etc/annals, name: files, readOnly: true}
    - {mountPath: /tmp, name: tmp}
    - {mountPath: /facts, name: facts, readOnly: true}
  restartPolicy: Never
  securityContext:
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    runAsGroup: 65532
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile: {type: RuntimeDefault}
  serviceAccountName: annals
  volumes:
  - name: files
    projected:
      sources:
      - secret:
          items:
          - {key: ca.crt, path: ca.crt}
          - {key: tls.crt, path: tls.crt}
          - {key: tls.key, path: tls.key}
          name: annals-admin-tls
      - configMap: {name: annals-profile}
  - emptyDir: {}
    name: tmp
  - configMap: {name: annals-test}
    name: facts
---
apiVersion: v1
kind: Service
metadata:
  labels: {app.kubernetes.io/component: transactor, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm,
    app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-transactor
  namespace: db
spec:
  clusterIP: None
  ipFamilyPolicy: PreferDualStack
  ports:
  - {appProtocol: https, name: grpc, port: 7101, targetPort: grpc}
  - {appProtocol: http, name: health, port: 7080, targetPort: health}
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/component: transactor, app.kubernetes.io/instance: annals, app.kubernetes.io/name: annals}
---
apiVersion: v1
kind: Service
metadata:
  labels: {app.kubernetes.io/component: transactor, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm,
    app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-transactor-0-stable
  namespace: db
spec:
  ipFamilyPolicy: PreferDualStack
  ports:
  - {appProtocol: tcp, name: grpc, port: 7101, targetPort: grpc}
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/component: transactor, app.kubernetes.io/instance: annals, app.kubernetes.io/name: annals,
    statefulset.kubernetes.io/pod-name: annals-transactor-0}
---
apiVersion: v1
kind: Service
metadata:
  labels: {app.kubernetes.io/component: transactor, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm,
    app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-transactor-1-stable
  namespace: db
spec:
  ipFamilyPolicy: PreferDualStack
  ports:
  - {appProtocol: tcp, name: grpc, port: 7101, targetPort: grpc}
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/component: transactor, app.kubernetes.io/instance: annals, app.kubernetes.io/name: annals,
    statefulset.kubernetes.io/pod-name: annals-transactor-1}
---
apiVersion: v1
kind: Service
metadata:
  labels: {app.kubernetes.io/component: transactor, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm,
    app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-transactor-2-stable
  namespace: db
spec:
  ipFamilyPolicy: PreferDualStack
  ports:
  - {appProtocol: tcp, name: grpc, port: 7101, targetPort: grpc}
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/component: transactor, app.kubernetes.io/instance: annals, app.kubernetes.io/name: annals,
    statefulset.kubernetes.io/pod-name: annals-transactor-2}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels: {app.kubernetes.io/component: transactor, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm,
    app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-transactor
  namespace: db
spec:
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  podManagementPolicy: Parallel
  replicas: 3
  selector:
    matchLabels: {app.kubernetes.io/component: transactor, app.kubernetes.io/instance: annals, app.kubernetes.io/name: annals}
  serviceName: annals-transactor
  template:
    metadata:
      annotations: {annals.internal/configuration: 924be9b4f82face6640cf7a780d97afb5cf28d10b6aabe3942796b89585eaf86}
      labels: {app.kubernetes.io/component: transactor, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm,
        app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
    spec:
      automountServiceAccountToken: false
      containers:
      - args: [transactor, --config, /etc/annals/transactor.toml, --log-format, json, --log-level, info]
        command: [/usr/bin/annals]
        env:
        - {name: ANNALS_PROFILE, value: /etc/annals/profile.toml}
        image: annals:0.3.0
        imagePullPolicy: IfNotPresent
        livenessProbe:
          failureThreshold: 3
          httpGet: {path: /livez, port: health}
          periodSeconds: 10
          timeoutSeconds: 5
        name: transactor
        ports:
        - {containerPort: 7101, name: grpc}
        - {containerPort: 7080, name: health}
        readinessProbe:
          failureThreshold: 2
          httpGet: {path: /readyz, port: health}
          periodSeconds: 2
          timeoutSeconds: 2
        resources:
          limits: {memory: 2Gi}
          requests: {cpu: 500m, memory: 2Gi}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop: [ALL]
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 60
          httpGet: {path: /livez, port: health}
          periodSeconds: 5
          timeoutSeconds: 3
        volumeMounts:
        - {mountPath: /etc/annals, name: files, readOnly: true}
        - {mountPath: /tmp, name: tmp}
        - {mountPath: /data, name: data}
        - {mountPath: /tmp/cache, name: cache}
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: {type: RuntimeDefault}
      serviceAccountName: annals
      terminationGracePeriodSeconds: 120
      topologySpreadConstraints:
      - labelSelector:
          matchLabels: {app.kubernetes.io/component: transactor, app.kubernetes.io/instance: annals, app.kubernetes.io/name: annals}
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      - labelSelector:
          matchLabels: {app.kubernetes.io/component: transactor, app.kubernetes.io/instance: annals, app.kubernetes.io/name: annals}
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - name: files
        projected:
          sources:
          - secret:
              items:
              - {key: ca.crt, path: ca.crt}
              - {key: tls.crt, path: tls.crt}
              - {key: tls.key, path: tls.key}
              name: annals-transactor-tls
          - configMap: {name: annals-profile}
          - configMap: {name: annals-transactor}
      - emptyDir: {}
        name: tmp
      - emptyDir: {sizeLimit: 4096Mi}
        name: cache
  updateStrategy:
    rollingUpdate: {partition: 0}
    type: RollingUpdate
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      labels: {app.kubernetes.io/component: transactor, app.kubernetes.io/instance: annals, app.kubernetes.io/name: annals}
      name: data
    spec:
      accessModes: [ReadWriteOnce]
      resources:
        requests: {storage: 20Gi}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels: {app.kubernetes.io/component: transactor, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm,
    app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-transactor
  namespace: db
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/component: transactor, app.kubernetes.io/instance: annals, app.kubernetes.io/name: annals}
  unhealthyPodEvictionPolicy: AlwaysAllow
---
apiVersion: v1
data: {MEMBER_1: --log-format=text, MEMBER_2: --log-format=text, MEMBER_3: --log-format=text}
kind: ConfigMap
metadata:
  labels: {app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm, app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals,
    app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-members
  namespace: db
---
apiVersion: v1
data: {MEMBER_1: --version, MEMBER_2: --version, MEMBER_3: --version, MEMBER_4: --version, MEMBER_5: --version, MEMBER_6: --version,
  MEMBER_7: --version, MEMBER_8: --version}
kind: ConfigMap
metadata:
  annotations: {helm.sh/hook: pre-upgrade, helm.sh/hook-delete-policy: before-hook-creation, helm.sh/hook-weight: '-2'}
  labels: {app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm, app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals,
    app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-hook-defaults
  namespace: db
---
apiVersion: batch/v1
kind: Job
metadata:
  annotations: {helm.sh/hook: pre-upgrade, helm.sh/hook-delete-policy: 'before-hook-creation,hook-succeeded', helm.sh/hook-weight: '-1'}
  labels: {app.kubernetes.io/component: operation, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm,
    app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
  name: annals-upgrade-check
  namespace: db
spec:
  activeDeadlineSeconds: 600
  backoffLimit: 0
  template:
    metadata:
      labels: {app.kubernetes.io/component: operation, app.kubernetes.io/instance: annals, app.kubernetes.io/managed-by: Helm,
        app.kubernetes.io/name: annals, app.kubernetes.io/part-of: annals, app.kubernetes.io/version: 0.3.0, helm.sh/chart: annals-0.7.0}
    spec:
      automountServiceAccountToken: false
      containers:
      - args: [$(MEMBER_7), cluster, status]
        command: [/usr/bin/annals]
        env:
        - {name: ANNALS_PROFILE, value: /etc/annals/profile.toml}
        - {name: ANNALS_TRANSACTORS, value: 'annals-transactor-6.annals-transactor.db.svc.cluster.local:7101'}
        envFrom:
        - configMapRef: {name: annals-hook-defaults}
        - configMapRef: {name: annals-members, optional: true}
        image: annals:0.3.0
        imagePullPolicy: IfNotPresent
        name: transactor-6
        resources:
          limits: {memory: 1Gi}
          requests: {cpu: 100m, memory: 256Mi}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop: [ALL]
          readOnlyRootFilesystem: true
        volumeMounts:
        - {mountPath: /etc/annals, name: files, readOnly: true}
      enableServiceLinks: false
      initContainers:
      - args: [$(MEMBER_1), cluster, status]
        command: [/usr/bin/annals]
        env:
        - {name: ANNALS_PROFILE, value: /etc/annals/profile.toml}
        - {name: ANNALS_TRANSACTORS, value: 'annals-transactor-0.annals-transactor.db.svc.cluster.local:7101'}
        envFrom:
        - configMapRef: {name: annals-hook-defaults}
        - configMapRef: {name: annals-members, optional: true}
        image: annals:0.3.0
        imagePullPolicy: IfNotPresent
        name: transactor-0
        resources:
          limits: {memory: 1Gi}
          requests: {cpu: 100m, memory: 256Mi}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop: [ALL]
          readOnlyRootFilesystem: true
        volumeMounts:
        - {mountPath: /etc/annals, name: files, readOnly: true}
      - args: [$(MEMBER_2), cluster, status]
        command: [/usr/bin/annals]
        env:
        - {name: ANNALS_PROFILE, value: /etc/annals/profile.toml}
        - {name: ANNALS_TRANSACTORS, value: 'annals-transactor-1.annals-transactor.db.svc.cluster.local:7101'}
        envFrom:
        - configMapRef: {name: annals-hook-defaults}
        - configMapRef: {name: annals-members, optional: true}
        image: annals:0.3.0
        imagePullPolicy: IfNotPresent
        name: transactor-1
        resources:
          limits: {memory: 1Gi}
          requests: {cpu: 100m, memory: 256Mi}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop: [ALL]
          readOnlyRootFilesystem: true
        volumeMounts:
        - {mountPath: /etc/annals, name: files, readOnly: true}
      - args: [$(MEMBER_3), cluster, status]
        command: [/usr/bin/annals]
        env:
        - {name: ANNALS_PROFILE, value: /etc/annals/profile.toml}
        - {name: ANNALS_TRANSACTORS, value: 'annals-transactor-2.annals-transactor.db.svc.cluster.local:7101'}
        envFrom:
        - configMapRef: {name: annals-hook-defaults}
        - configMapRef: {name: annals-members, optional: true}
        image: annals:0.3.0
        imagePullPolicy: IfNotPresent
        name: transactor-2
        resources:
          limits: {memory: 1Gi}
          requests: {cpu: 100m, memory: 256Mi}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop: [ALL]
          readOnlyRootFilesystem: true
        volumeMounts:
        - {mountPath: /etc/annals, name: files, readOnly: true}
      - args: [$(MEMBER_4), cluster, status]
        command: [/usr/bin/annals]
        env:
        - {name: ANNALS_PROFILE, value: /etc/annals/profile.toml}
        - {name: ANNALS_TRANSACTORS, value: 'annals-transactor-3.annals-transactor.db.svc.cluster.local:7101'}
        envFrom:
        - configMapRef: {name: annals-hook-defaults}
        - configMapRef: {name: annals-members, optional: true}
        image: annals:0.3.0
        imagePullPolicy: IfNotPresent
        name: transactor-3
        resources:
          limits: {memory: 1Gi}
          requests: {cpu: 100m, memory: 256Mi}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop: [ALL]
          readOnlyRootFilesystem: true
        volumeMounts:
        - {mountPath: /etc/annals, name: files, readOnly: true}
      - args: [$(MEMBER_5), cluster, status]
        command: [/usr/bin/annals]
        env:
        - {name: ANNALS_PROFILE, value: /etc/annals/profile.toml}
        - {name: ANNALS_TRANSACTORS, value: 'annals-transactor-4.annals-transactor.db.svc.cluster.local:7101'}
        envFrom:
        - configMapRef: {name: annals-hook-defaults}
        - configMapRef: {name: annals-members, optional: true}
        image: annals:0.3.0
        imagePullPolicy: IfNotPresent
        name: transactor-4
        resources:
          limits: {memory: 1Gi}
          requests: {cpu: 100m, memory: 256Mi}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop: [ALL]
          readOnlyRootFilesystem: true
        volumeMounts:
        - {mountPath: /etc/annals, name: files, readOnly: true}
      - args: [$(MEMBER_6), cluster, status]
        command: [/usr/bin/annals]
        env:
        - {name: ANNALS_PROFILE, value: /etc/annals/profile.toml}
        - {name: ANNALS_TRANSACTORS, value: 'annals-transactor-5.annals-transactor.db.svc.cluster.local:7101'}
        envFrom:
        - configMapRef: {name: annals-hook-defaults}
        - configMapRef: {name: annals-members, optional: true}
        image: annals:0.3.0
        imagePullPolicy: IfNotPresent
        name: transactor-5
        resources:
          limits: {memory: 1Gi}
          requests: {cpu: 100m, memory: 256Mi}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop: [ALL]
          readOnlyRootFilesystem: true
        volumeMounts:
        - {mountPath: /etc/annals, name: files, readOnly: true}
      restartPolicy: Never
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: {type: RuntimeDefault}
      serviceAccountName: default
      volumes:
      - name: files
        projected:
          sources:
          - secret: {name: annals-admin-tls, optional: true}
          - configMap: {name: annals-profile, optional: true}
