# The manual is docs/install/kubernetes.md.

# sql for the database, or store for etcd's API. It cannot change later.
mode: sql
# The image in your registry, such as registry.example.com/quorate:1. No public registry has it. The chart
# of a release defaults to the name of the release's image, which you can load on each host instead.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# Change it only with `helm upgrade`. The store needs at least 3.
replicas: 3
# The request of each pod. There is no limit, because throttling delays heartbeats.
cpu: 2
# The request and the limit of each pod, such as 1.5Gi or 6G. The database gets half of it as --memory.
memory: 4Gi
# The class cannot change later. To change the size, follow "Enlarge the volumes" in the manual.
storage:
  size: 20Gi
  className: ""

# required or preferred. A volume usually ties its pod to the first zone for good.
spread:
  zones: preferred
  hosts: required

rollout:
  # How long a pod must be ready before the next one stops.
  minReadySeconds: 15
  # Pods with a lower number keep their earlier image and settings.
  partition: 0

# IfHealthyBudget lets a drain evict an unready pod only while all others are ready.
# AlwaysAllow never blocks a drain on unready pods, although a quorum may need them.
unhealthyPodEvictionPolicy: IfHealthyBudget

tls:
  # helm, certManager or secrets.
  source: helm
  # Further DNS names and IP addresses under which clients reach the cluster.
  extraNames: []
  # For the source secrets. Each Secret has tls.crt, tls.key and ca.crt. Only the store needs root.
  secrets:
    peer: ""
    server: ""
    root: ""

backups:
  # s3://BUCKET/PREFIX, or a directory that all pods share through extraVolumes.
  to: ""
  # Empty values leave the program's defaults.
  interval: ""
  keep: ""
  # Public keys of age, which encrypt the backups.
  recipients: []
  # A Secret with the secret keys of age under the name `key`. Only a restore needs it.
  keySecret: ""
  # A Secret with variables such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  credentialsSecret: ""

sql:
  # The locale of a new cluster.
  locale: C.UTF-8
  # A Secret with the password of the user postgres under the name `password`. By default, Helm creates one.
  passwordSecret: ""
  # Rules in the format of pg_hba.conf. A change restarts the pods.
  accessRules: ""
  # Settings for ALTER SYSTEM, such as `statement_timeout: 30s`.
  settings: {}
  # The format level to stay at during an upgrade, at least 3. 0 lets it rise.
  holdFormatLevel: 0
  # How long a stopping node still accepts sessions, and then waits for open transactions.
  drainDelaySeconds: 5
  drainTimeoutSeconds: 30

store:
  # The history to keep. "0" keeps all.
  compactionRetention: 1h
  # The backup with which a new cluster begins. A founded cluster ignores it.
  restoreFrom: ""

service:
  type: ClusterIP
  annotations: {}
serviceAccount:
  annotations: {}
# Needs the Prometheus Operator.
podMonitor:
  enabled: false
  labels: {}

clusterDomain: cluster.local
# "[::]" for IPv6.
listenAddress: 0.0.0.0
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
# Further flags of `quorate sql start` or `quorate server`.
extraArgs: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
