image:
  # Where you have pushed the image.
  repository: odradek
  # Empty means the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# 1, or 3 and more. Run `odradek node remove` for the last pod before you lower it.
replicas: 3

# Broker settings, such as `log.retention.hours: 48`. They override the chart's own, and `env`.
# $(POD_NAME) stands for the pod's name. No secret here shows in the process list, but it does in the
# pod's description, so keep passwords in `secretName` or `envFrom`.
config: {}
# Of the listener for clients and nodes: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. With SASL or with
# required client certificates the authorizer is on, and `config` must list the nodes' user in super.users.
securityProtocol: PLAINTEXT
# Whether the nodes serve the schema registry on port 8081, with that listener's TLS and logins.
# SASL_PLAINTEXT also needs odradek.registry.allow.insecure in config: passwords travel in clear text.
schemaRegistry: false
# An existing Secret, whose files appear in /etc/kafka/secrets.
secretName: ""
# An existing Secret whose key `token` guards the metrics on port 9644. The probes need no token.
adminTokenSecret: ""
# Only the nodes reach the controllers. The lists take a NetworkPolicy's peers, such as
# `{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}`.
networkPolicy:
  enabled: true
  # Who may reach the ports for clients. Empty means every pod.
  clients: []
  # Who may reach the metrics. Empty means the clients, or no other pod if there are logins but no adminTokenSecret.
  metrics: []
env: []
envFrom: []
# Further volumes of the pods, in Kubernetes' format. The names data, tmp and secrets are taken.
extraVolumes: []
# Where the node sees them, such as `{name: tier, mountPath: /mnt/tier}`.
extraVolumeMounts: []

# A cloud binds its identity to this account. By default the pods share the namespace's account `default`.
serviceAccount:
  create: false
  # Without `create`, this names an existing account. With it, empty means the StatefulSet's name.
  name: ""
  # These need `create`. Running pods notice a change only when they restart.
  annotations: {}

# Kubernetes allows no change of these after the installation.
storage:
  size: 20Gi
  # Empty means the default class.
  className: ""

# A node sizes its memory budget from the memory limit. Unless `config` has cores.count, it runs one
# core for each requested CPU.
resources:
  requests:
    cpu: 1
    memory: 2Gi
  limits:
    memory: 2Gi

# How long a restarted node must stay caught up before the next one stops.
minReadySeconds: 10
terminationGracePeriodSeconds: 120
clusterDomain: cluster.local

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  # This profile usually blocks io_uring, and the nodes then use epoll.
  seccompProfile:
    type: RuntimeDefault

# Values are strings, so quote "true". The chart's selectors keep app.kubernetes.io/name and
# app.kubernetes.io/instance for themselves.
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
# Empty means that the pods prefer different machines.
affinity: {}
