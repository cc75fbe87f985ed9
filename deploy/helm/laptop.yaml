# Values for trying Annals on a laptop (docs/kubernetes.md). There is only one copy of the data.
transactor:
  replicas: 1
  persistence: {size: 2Gi}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 1Gi}
peer:
  replicas: 1
  cache: {size: 512Mi}
  config: {queries: {spill: 1GiB}}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 1Gi}
