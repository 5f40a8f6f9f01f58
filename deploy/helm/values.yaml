# The name of the StatefulSet and prefix of all other names. By default it is the release's name,
# followed by -etcd unless it contains that word.
fullnameOverride: ""
clusterDomain: cluster.local
# Labels of all objects and pods, apart from the members' claims.
commonLabels: {}
# The members' host names, NAME-0.NAME-peers.NAMESPACE.svc and so on. They are part of the data, so
# change them only to take over the volumes of another chart: see deploy/manual/bitnami.md.
peers:
  serviceSuffix: peers
  # Whether they end with the clusterDomain.
  fullyQualified: false

image:
  repository: etcd-rust
  # By default the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of secrets.
  pullSecrets: []

# The number of members, 1 to 7. When you change it, members are added or removed.
replicaCount: 3
# Further members without a vote, 0 to 10, behind the Service NAME-replica.
readReplicas: 0

# How much history is kept: a duration, or with the mode revision a number of revisions. Set the
# retention to "0" for a Kubernetes API server, which compacts by itself. Keyspaces need 10m or more.
autoCompactionMode: periodic
autoCompactionRetention: 1h
quotaBackendBytes: 2147483648
logLevel: info
# Any other setting, such as {name: ETCD_MAX_TXN_OPS, value: "256"}.
extraEnvVars: []
# For files that such a setting names.
extraVolumes: []
extraVolumeMounts: []
# Further containers of the members' pods. They start before the member, and end after it. This needs
# Kubernetes 1.29. One that ignores SIGTERM keeps a deleted pod for the whole grace period.
sidecars: []
# How long a deleted pod may keep its member running for the quorum. The last 30 s are for stopping it.
terminationGracePeriodSeconds: 300

persistence:
  # If false, a member loses its data with its pod. An update then empties a cluster of one, and stops
  # a cluster of two.
  enabled: true
  # By default global.storageClass or global.defaultStorageClass, or else the cluster's default class.
  storageClass: ""
  # Five times the quota: files are rewritten, and the Raft log and a checkpoint need space too.
  # To raise it later, see deploy/manual/configure.md#grow-the-volumes.
  size: 10Gi

# The chart refuses a cluster that anybody who reaches its ports can read and change, unless this is
# true. A closed one has tls.peers mutual, and either tls.clients mutual or auth.
insecure: false

tls:
  enabled: false
  # What each port uses then: mutual (both sides have a certificate of the CA), server (only the
  # member has one), auto (a self-signed one) or none. Peers cannot change from none, or to it.
  clients: mutual
  peers: mutual
  # The entries of each secret. Only mutual needs the CA.
  secretKeys: {cert: tls.crt, key: tls.key, ca: ca.crt}
  # The secrets must exist unless cert-manager creates them.
  # By default NAME-server-tls, NAME-peer-tls and NAME-client-tls.
  # That last one is root's, for the jobs alone: give each client an entry in `applications`.
  serverSecret: ""
  peerSecret: ""
  clientSecret: ""
  certManager:
    enabled: false
    # An issuer that fills ca.crt, such as {name: vault, kind: ClusterIssuer}. Members trust all that
    # it issues. By default the chart creates a CA.
    issuerRef: {}
    # Further names of the server certificate.
    extraDnsNames: []

# etcdctl in the members and the jobs logs in as root.
auth:
  enabled: false
  # The pods create that user unless it exists, and enable authentication before they serve. So does a
  # job after each upgrade or rollback. To change the password or to disable authentication, use etcdctl.
  setupJob: true
  # Give either the password or a secret that holds it.
  rootPassword: ""
  existingSecret: ""
  existingSecretPasswordKey: password

# The clients, each with the prefixes that it may use. This needs tls and auth. Each gets a user and a
# role and, with cert-manager, a certificate in the secret NAME-app-APPLICATION-tls. For example:
#   shop: {readWrite: [/shop/], read: [/config/]}
# One with a keyspace sees only the keys below that prefix, without it, as if it had its own etcd:
#   cp-17: {keyspace: /clusters/17/}
# The job fails rather than change or remove a keyspace. Use `etcdctl tenant` for that first.
# To remove one with --reuse-values, set it to false: Helm keeps an entry that is set to null.
applications: {}

# Limits of users and prefixes, as in the manual's page on tenants. This needs what `applications` needs. For example:
#   users: {shop: {requests-per-second: 500, max-leases: 1000}}
#   prefixes: {/shop/: {max-keys: 100000, max-bytes: 500MiB}}
# A job sets only the limits that are named here. To remove one, set it to 0.
limits: {}

# No CPU limit: a throttled member misses heartbeats.
resources:
  requests:
    cpu: 500m
    memory: 512Mi
  limits:
    memory: 4Gi

# With hard, two members never share a node. With soft, they do if there are too few nodes.
podAntiAffinityPreset: hard
# A podAntiAffinity here replaces the preset. The jobs get the nodeAffinity too.
affinity: {}
# These replace the default, which prefers different zones. Without a labelSelector, one counts the members.
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}
rbac:
  # If false, give the account the Role of templates/serviceaccount.yaml yourself: the pods need it.
  create: true
serviceAccount:
  create: true
  # By default the StatefulSet's name, or `default` if the chart creates no account.
  name: ""
  # For workload identity, such as eks.amazonaws.com/role-arn.
  annotations: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

# The Service for clients.
service:
  type: ClusterIP
  annotations: {}

networkPolicy:
  enabled: true
  # Pods of this namespace with the label NAME-client: "true" may connect. These are further entries
  # of the rule's `from`.
  extraClients: []
  # If true, anybody may connect to the client port. The peer port stays closed.
  allowExternal: false
  prometheusNamespace: monitoring
  # The members may reach these ports at any address. One must be that of the Kubernetes API server,
  # as `kubectl get endpointslice kubernetes --namespace default` shows it.
  apiServerPorts: [443, 6443, 8443, 16443]

metrics:
  # For the ServiceMonitor and the PrometheusRule. kube-prometheus-stack selects them by the name of
  # its own release.
  labels:
    release: kube-prometheus-stack
  serviceMonitor:
    enabled: false
    interval: 15s
  prometheusRule:
    enabled: false
    # Where your team reads deploy/manual. Each alert's runbook_url starts with it.
    manualUrl: ""
  # A ConfigMap for Grafana's sidecar.
  dashboard:
    enabled: false

# The continuous backup: see deploy/manual/continuous-backup.md.
backup:
  # Such as s3://bucket/prod. Empty turns it off.
  url: ""
  retention: 14d
  # A secret whose entries become variables, such as AWS_ACCESS_KEY_ID.
  credentialsSecret: ""
  # A secret whose entry backup.key encrypts the archive. A url needs one. To leave the archive
  # unencrypted, put the word none into that entry.
  keySecret: ""
  # The NetworkPolicy opens these ports, to any address.
  egressPorts: [443]
  # When a job reads and checks the whole live timeline, such as "@weekly". Empty turns it off.
  verifySchedule: ""

snapshots:
  enabled: false
  # Each schedule replaces its own file, such as hourly.db, so their number is bounded. An empty
  # string turns one off.
  schedules:
    hourly: "0 * * * *"
    odd-days: "30 0 1-31/2 * *"
    even-days: "30 0 2-30/2 * *"
  # By default the chart creates a claim, and keeps it when the release is uninstalled.
  existingClaim: ""
  storageClass: ""
  # The quota once for each schedule, once for the file that is being written, and once for set_aside.db.
  size: 10Gi

# For the jobs that save and restore snapshots, enable authentication and test the release.
jobResources:
  requests:
    cpu: 100m
    memory: 128Mi
