# docs/reference/helm-chart.md describes these values.

image:
  repository: localhost/helium
  tag: ""  # The default is the chart's appVersion.
  pullPolicy: IfNotPresent
  pullSecrets: []

# Except for keysSecret, these two sections are used only when the cluster is created. Afterwards, use
# 'helium config set' or 'helium store move'.
objectStore:
  url: ""  # Required: s3://BUCKET/PREFIX
  endpoint: ""  # Required: https://HOST[:PORT]
  region: ""
  encrypted: true  # Without the cluster key, nobody can read an encrypted bucket.
  keysSecret: ""  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Leave it empty to use a role.
init:
  domain: ""
  options: []  # Further options of 'helium init'.

# Each pool is a StatefulSet. The pool "main" must have all roles, and its first pod creates the cluster.
pools:
  main:
    roles: [control, safekeeper, pageserver, compute, proxy]
    replicas: 3

# The settings of each pool, unless the pool has its own.
poolDefaults:
  labels: {}
  storage:
    size: 50Gi
    className: ""
  sharedMemory: 2Gi
  resources: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  podAnnotations: {}

zones:
  label: topology.kubernetes.io/zone  # If it is empty, each Kubernetes Node is a zone, and the chart needs no ClusterRole.
  required: true  # If it is false, pods are spread over the zones only where that is possible.

service:
  type: ClusterIP
  port: 4432
  annotations: {}

monitoring:
  enabled: false  # Creates the Service RELEASE-metrics for Prometheus.
  namespace: ""  # The namespace of Prometheus. The default is that of the release.
  scrapeConfig:  # For the Prometheus Operator.
    secret: ""  # A Secret with the entries key and ca.crt. Without it, the chart creates no ScrapeConfig.
    serverName: localhost
    labels: {}

serviceAccount:
  annotations: {}

joinTokensSecret: ""  # A Secret with a random text for each pool, under the pool's name. By default the chart creates one.
networkPolicy: true
clusterDomain: cluster.local
stopTimeoutSeconds: 90

extraEnv: []
extraVolumes: []
extraVolumeMounts: []
