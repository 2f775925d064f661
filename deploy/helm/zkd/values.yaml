# The values that both charts have keep the names and the meaning of Bitnami's chart zookeeper 13.

# ---- The ensemble ----

# The number of servers: 3 survive the loss of one, 5 of two. The README says which changes an upgrade can make.
replicaCount: 3
# How many of them vote; 0 means all. The others copy the data and serve clients, but do not count for a majority.
voters: 0
# The number (myid) of the first server.
minServerId: 1
# The server.N entries, if the servers are not just those of this release; may contain template expressions.
zooServers: ""
# Skips the checks against the running ensemble, in the release's revision with this number only. A refusal names the number.
skipChecksInRevision: 0
# The name of a loss of data that a server has printed, such as loss-5d1e07a3. It lets that server go on without the data, once.
acceptLoss: ""

# ---- The image ----

image:
  # The registry. There is no public one: load the image from its file, and push it to your own.
  registry: ""
  # The name of the image.
  repository: zkd
  # Its tag. Default: the version of the application (appVersion), with -shell if a probe, a hook or `command` needs a shell.
  tag: ""
  # Its digest (sha256:…), which takes precedence over the tag.
  digest: ""
  # When the image is pulled: Always, IfNotPresent or Never.
  pullPolicy: IfNotPresent
  # Names of secrets for the registry.
  pullSecrets: []

# ---- Settings of zoo.cfg ----

# The unit of the limits below, in ms. Sessions last at least two ticks.
tickTime: 2000
# How many ticks a follower may take to copy the data.
initLimit: 10
# How many ticks a follower may be behind the leader.
syncLimit: 5
# The longest session timeout that a client gets, in ms.
maxSessionTimeout: 40000
# How many connections a client address may have; 0 means any number.
maxClientCnxns: 60
# By how many KiB a log file grows at once.
preAllocSize: 65536
# After how many transactions a snapshot is written. With 0, that depends on the size of the tree.
snapCount: 0
# The four-letter words that are answered.
fourlwCommandsWhitelist: srvr, mntr, ruok
autopurge:
  # How many snapshots are kept.
  snapRetainCount: 10
  # Every how many hours older ones are deleted; 0 means never.
  purgeInterval: 1
# More settings, as KEY: VALUE. They take precedence over those above.
settings: {}
# Settings as options for a JVM: -Dzookeeper.KEY=VALUE. Other options have no effect.
jvmFlags: ""
# A whole zoo.cfg instead of all these settings, server.N entries included; may contain template expressions.
configuration: ""
# The name of a ConfigMap with such a zoo.cfg.
existingConfigmap: ""
# What is logged: ERROR, WARN, INFO, DEBUG or TRACE.
logLevel: INFO

# ---- Storage ----

persistence:
  # false: the data are lost with the pod.
  enabled: true
  # The size of each server's volume.
  size: 8Gi
  # The storage class; "-" means none, empty means the cluster's default. global.storageClass takes precedence.
  storageClass: ""
  # How the volume may be mounted.
  accessModes: [ReadWriteOnce]
  # Annotations of the claims.
  annotations: {}
  # Labels of the claims.
  labels: {}
  # Chooses existing volumes by their labels.
  selector: {}
  # The name of an existing claim, for a single server.
  existingClaim: ""
  dataLogDir:
    # The size of the volume for logs, if dataLogDir is set.
    size: 8Gi
    # Chooses existing volumes by their labels.
    selector: {}
    # The name of an existing claim, for a single server.
    existingClaim: ""
# Where a volume for transaction logs is mounted, for example /datalog. Empty: logs are beside the snapshots.
dataLogDir: ""
volumePermissions:
  # Changes the owner of the volumes at each start. Needed only if the storage ignores fsGroup.
  enabled: false
  image:
    # The registry of an image with chown. Default for zkd's own image: image.registry.
    registry: ""
    # Its name. Default: image.repository.
    repository: ""
    # Its tag. Default for zkd's own image: its tag with -shell.
    tag: ""
    # Its digest.
    digest: ""
    # When it is pulled.
    pullPolicy: IfNotPresent
    # Names of secrets for its registry.
    pullSecrets: []
  # What the container gets.
  resources: {}
  # Its user.
  containerSecurityContext: {enabled: true, runAsUser: 0, runAsNonRoot: false}

# ---- Connections ----

containerPorts:
  # Clients without TLS.
  client: 2181
  # Clients with TLS.
  tls: 3181
  # Followers of the leader.
  follower: 2888
  # Elections.
  election: 3888
  # The admin server with the web console.
  adminServer: 8080
  # Prometheus.
  metrics: 9141
service:
  # ClusterIP, NodePort or LoadBalancer.
  type: ClusterIP
  ports:
    # Clients without TLS.
    client: 2181
    # Clients with TLS.
    tls: 3181
    # Followers of the leader; only the headless service has this port.
    follower: 2888
    # Elections; only the headless service has this port.
    election: 3888
  nodePorts:
    # The node's port for clients without TLS.
    client: ""
    # The node's port for clients with TLS.
    tls: ""
  # true: the servers open no plaintext port for clients.
  disableBaseClientPort: false
  # ClientIP: a client always gets the same server.
  sessionAffinity: None
  # Its settings.
  sessionAffinityConfig: {}
  # A fixed address in the cluster.
  clusterIP: ""
  # A fixed address of the load balancer.
  loadBalancerIP: ""
  # Who may connect to the load balancer.
  loadBalancerSourceRanges: []
  # Cluster or Local.
  externalTrafficPolicy: Cluster
  # Annotations of the service.
  annotations: {}
  # More ports.
  extraPorts: []
  headless:
    # Must stay true: servers look for each other before they are ready.
    publishNotReadyAddresses: true
    # Annotations of the headless service.
    annotations: {}
    # The end of its name, instead of headless.
    servicenameOverride: ""
adminServer:
  # true: the admin server also listens for other hosts. Without TLS, anybody there can read the server's state.
  listenOnAllIPs: false
networkPolicy:
  # Only the servers reach the ports for followers and elections. Needs a network plugin that enforces policies.
  enabled: true
  # false: only pods with the label RELEASE-zkd-client=true can connect as clients.
  allowExternal: true
  # false: servers can only connect to each other and to DNS.
  allowExternalEgress: true
  # More rules for incoming connections.
  extraIngress: []
  # More rules for outgoing connections.
  extraEgress: []
  # With allowExternal=false: namespaces whose pods can connect.
  ingressNSMatchLabels: {}
  # Which pods in these namespaces.
  ingressNSPodMatchLabels: {}

# ---- Passwords and TLS ----

auth:
  client:
    # true: clients must log in (SASL, DIGEST-MD5).
    enabled: false
    # The name with which programs of this release log in. Only for charts that look it up.
    clientUser: ""
    # Its password, stored as client-password in the secret.
    clientPassword: ""
    # The users, separated by commas.
    serverUsers: ""
    # Their passwords, in the same order.
    serverPasswords: ""
    # A secret with server-password (and client-password) instead of these passwords.
    existingSecret: ""
  quorum:
    # true: servers log in to each other.
    enabled: false
    # The name with which each server logs in.
    learnerUser: ""
    # Its password.
    learnerPassword: ""
    # The users that servers accept, separated by commas.
    serverUsers: ""
    # Their passwords, in the same order.
    serverPasswords: ""
    # A secret with quorum-learner-password and quorum-server-password instead of these passwords.
    existingSecret: ""
tls:
  client:
    # true: a second port for clients, with TLS.
    enabled: false
    # Whether clients show a certificate: none, want or need.
    auth: none
    # A secret with tls.crt, tls.key and ca.crt, as cert-manager makes them; or with Java's key stores.
    existingSecret: ""
    # true: Helm makes the certificates. They last ten years and are not renewed.
    autoGenerated: false
    # The file with certificate and key. Default: tls.crt, or zookeeper.keystore.jks if there are passwords.
    existingSecretKeystoreKey: ""
    # The file with trusted certificates. Default: ca.crt, or zookeeper.truststore.jks if there are passwords.
    existingSecretTruststoreKey: ""
    # A key store in extraVolumeMounts, instead of the file in the secret.
    keystorePath: ""
    # The same for the trust store.
    truststorePath: ""
    # The password of the key store.
    keystorePassword: ""
    # The password of the trust store.
    truststorePassword: ""
    # A secret with these two passwords.
    passwordsSecretName: ""
    # The name of the first one in that secret. Default: keystore-password.
    passwordsSecretKeystoreKey: ""
    # The name of the second one. Default: truststore-password.
    passwordsSecretTruststoreKey: ""
  quorum:
    # true: servers connect to each other with TLS.
    enabled: false
    # Whether servers show a certificate when they connect: none, want or need.
    auth: need
    # See tls.client.
    existingSecret: ""
    # See tls.client.
    autoGenerated: false
    # See tls.client.
    existingSecretKeystoreKey: ""
    # See tls.client.
    existingSecretTruststoreKey: ""
    # See tls.client.
    keystorePath: ""
    # See tls.client.
    truststorePath: ""
    # See tls.client.
    keystorePassword: ""
    # See tls.client.
    truststorePassword: ""
    # See tls.client.
    passwordsSecretName: ""
    # See tls.client.
    passwordsSecretKeystoreKey: ""
    # See tls.client.
    passwordsSecretTruststoreKey: ""

# ---- Monitoring ----

metrics:
  # true: a port and a service for Prometheus.
  enabled: false
  service:
    # false: only the pods have the port.
    enabled: true
    # ClusterIP, NodePort or LoadBalancer.
    type: ClusterIP
    # The service's port.
    port: 9141
    # Annotations of the service.
    annotations:
      prometheus.io/scrape: "true"
      prometheus.io/port: "{{ .Values.metrics.service.port }}"
      prometheus.io/path: /metrics
  serviceMonitor:
    # true: the Prometheus operator reads the metrics.
    enabled: false
    # The namespace of the ServiceMonitor, if not that of the release.
    namespace: ""
    # How often, for example 30s.
    interval: ""
    # How long it waits, for example 10s.
    scrapeTimeout: ""
    # Labels by which the operator finds the ServiceMonitor.
    additionalLabels: {}
    # More labels that the service must have.
    selector: {}
    # Changes of labels before reading.
    relabelings: []
    # Changes of labels after reading.
    metricRelabelings: []
    # true: labels of the metrics take precedence.
    honorLabels: false
    # The service's label that names the job.
    jobLabel: ""
    # http or https.
    scheme: ""
    # TLS settings for reading.
    tlsConfig: {}
  prometheusRule:
    # true: alerts by the Prometheus operator.
    enabled: false
    # The namespace of the PrometheusRule, if not that of the release.
    namespace: ""
    # Labels by which the operator finds it.
    additionalLabels: {}
    # The alerts: copy those you want from deploy/monitoring/alerts.yml.
    rules: []

# ---- Backup ----

backup:
  # true: one more pod runs `zkd backup --continuous`. It needs adminServer.listenOnAllIPs and a login.
  enabled: false
  # A bucket, such as s3://BUCKET/PREFIX. Empty: /backups/zkd on the volume of backup.persistence.
  location: ""
  # A secret with variables for the bucket, such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION.
  credentialsSecret: ""
  serviceAccount:
    # false: the pod uses an existing account.
    create: true
    # Its name. Default: that of the release, with -backup.
    name: ""
    # Annotations, for example a role that gives access to the bucket without credentialsSecret.
    annotations: {}
  auth:
    # A secret with the login of the superuser or of an identity in admin.operators, such as digest:super:PASSWORD.
    existingSecret: ""
    # The name of the login in that secret.
    key: login
  tls:
    # With tls.quorum, backups always use HTTPS. true: also without it, and with a client certificate.
    enabled: false
    # A secret with ca.crt, tls.crt and tls.key. Default: that of tls.quorum.
    existingSecret: ""
    # false: the backup presents no certificate, and the secret needs only ca.crt.
    clientCertificate: true
  # How often a new backup begins with a snapshot.
  snapshotEvery: 24h
  # How far back a restore must be possible. Older backups are removed. Empty, and keep is 0: all are kept.
  keepFor: 30d
  # How many of the newest backups are kept, whatever their age.
  keep: 0
  # Public keys of age (age1…) to which the backups are encrypted.
  recipients: []
  persistence:
    # true: a volume at /backups. `helm uninstall` keeps it.
    enabled: false
    # Its size.
    size: 20Gi
    # The storage class; "-" means none, empty means the cluster's default.
    storageClass: ""
    # How the volume may be mounted.
    accessModes: [ReadWriteOnce]
    # The name of an existing claim.
    existingClaim: ""
  # More options of `zkd backup`.
  extraArgs: []
  # More variables of the container.
  extraEnvVars: []
  # What the container gets.
  resources:
    requests: {cpu: 50m, memory: 128Mi}
  # Labels of the pod.
  podLabels: {}
  # Annotations of the pod.
  podAnnotations: {}
  # Its affinity.
  affinity: {}
  # Labels that its node must have.
  nodeSelector: {}
  # Taints of nodes that do not matter.
  tolerations: []

# ---- Pods ----

# What the container gets. Without limits.memory, zkd derives its own limits from the memory of the node: see the README.
resources:
  requests: {cpu: 250m, memory: 256Mi}
# When the container is restarted: if the server hangs, not if it looks for a leader.
livenessProbe: {enabled: true, initialDelaySeconds: 10, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6, successThreshold: 1}
# When clients are sent to it, and a rolling restart goes on: if it serves, and has run for minReadySeconds.
readinessProbe: {enabled: true, initialDelaySeconds: 1, periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 2, successThreshold: 1}
# How long it may take until the admin server answers.
startupProbe: {enabled: true, initialDelaySeconds: 0, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 150, successThreshold: 1}
# A probe instead of livenessProbe.
customLivenessProbe: {}
# A probe instead of readinessProbe.
customReadinessProbe: {}
# A probe instead of startupProbe.
customStartupProbe: {}
# How many pods a drain of nodes may stop at once: maxUnavailable (default 1) or minAvailable.
pdb: {create: true, minAvailable: "", maxUnavailable: ""}
# soft: servers run on different nodes if possible. hard: always.
podAntiAffinityPreset: soft
# soft or hard: servers run on the same node.
podAffinityPreset: ""
# soft or hard: servers run on nodes whose label `key` has one of the `values`.
nodeAffinityPreset: {type: "", key: "", values: []}
# The whole affinity, instead of the presets.
affinity: {}
# Labels that nodes must have.
nodeSelector: {}
# Taints of nodes that do not matter.
tolerations: []
# How servers are spread over zones.
topologySpreadConstraints: []
# The priority class.
priorityClassName: ""
# The scheduler.
schedulerName: ""
# The group of the pod's volumes and other settings. `enabled: false` leaves them to the platform.
podSecurityContext: {enabled: true, fsGroup: 1001, fsGroupChangePolicy: OnRootMismatch}
# The user of the server, and its rights: none.
containerSecurityContext:
  enabled: true
  runAsUser: 1001
  runAsGroup: 1001
  runAsNonRoot: true
  privileged: false
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
  seccompProfile: {type: RuntimeDefault}
# How pods are replaced in an upgrade. OnDelete: when you delete them.
updateStrategy: {type: RollingUpdate}
# How long a new pod runs before it can be ready: until DNS gives its address to the other servers.
minReadySeconds: 10
# Must stay Parallel: no server is ready before a majority runs.
podManagementPolicy: Parallel
# How many old versions of the StatefulSet are kept.
revisionHistoryLimit: 10
# How long a server may take to stop, in seconds. Its drain may take two thirds of that.
terminationGracePeriodSeconds: 30
# Labels of the pods.
podLabels: {}
# Annotations of the pods.
podAnnotations: {}
# Lines for /etc/hosts.
hostAliases: []
# How names are looked up.
dnsPolicy: ""
# Settings of that.
dnsConfig: {}
# true: Kubernetes sets variables for each service of the namespace.
enableServiceLinks: false
# true: the pod gets a token for the API of Kubernetes. zkd does not need it.
automountServiceAccountToken: false
serviceAccount:
  # false: the pods use an existing account.
  create: true
  # Its name. Default: that of the release.
  name: ""
  # Its annotations.
  annotations: {}
  # As above, for all pods of this account.
  automountServiceAccountToken: false
# A command instead of the image's entry point.
command: []
# Its arguments.
args: []
# More variables of the container. They replace the chart's variables of the same names.
extraEnvVars: []
# A ConfigMap with variables.
extraEnvVarsCM: ""
# A secret with variables.
extraEnvVarsSecret: ""
# More volumes.
extraVolumes: []
# Where they are mounted.
extraVolumeMounts: []
# More containers.
sidecars: []
# Containers that run before the server.
initContainers: []
# What runs after the start and before the stop. A preStop hook replaces the drain.
lifecycleHooks: {}

# ---- All objects ----

# The name of the chart in the names of objects.
nameOverride: ""
# The whole name of the objects.
fullnameOverride: ""
# The namespace, if not that of the release.
namespaceOverride: ""
# The domain of the cluster.
clusterDomain: cluster.local
# Labels of all objects.
commonLabels: {}
# Annotations of all objects.
commonAnnotations: {}
# More objects; may contain template expressions.
extraDeploy: []
# Values for all charts of a release: imageRegistry, imagePullSecrets, storageClass, defaultStorageClass.
global:
  # auto: on OpenShift, the platform chooses runAsUser, runAsGroup and fsGroup. force: everywhere. disabled: nowhere.
  compatibility: {openshift: {adaptSecurityContext: auto}}
