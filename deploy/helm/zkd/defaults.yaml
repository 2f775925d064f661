# With `helm upgrade --reuse-values`, Helm reads the values of the previous chart instead of values.yaml. So this file repeats
# the defaults that the templates cannot do without. It is not for users.
replicaCount: 3
minServerId: 1
image: {repository: zkd, pullPolicy: IfNotPresent}
tickTime: 2000
initLimit: 10
syncLimit: 5
maxSessionTimeout: 40000
maxClientCnxns: 60
preAllocSize: 65536
fourlwCommandsWhitelist: srvr, mntr, ruok
autopurge: {snapRetainCount: 10, purgeInterval: 1}
logLevel: INFO
persistence: {enabled: true, size: 8Gi, accessModes: [ReadWriteOnce], dataLogDir: {size: 8Gi}}
volumePermissions:
  image: {pullPolicy: IfNotPresent}
  containerSecurityContext: {enabled: true, runAsUser: 0, runAsNonRoot: false}
containerPorts: {client: 2181, tls: 3181, follower: 2888, election: 3888, adminServer: 8080, metrics: 9141}
service:
  type: ClusterIP
  ports: {client: 2181, tls: 3181, follower: 2888, election: 3888}
  nodePorts: {client: ""}
  disableBaseClientPort: false
  sessionAffinity: None
  externalTrafficPolicy: Cluster
  headless: {publishNotReadyAddresses: true}
adminServer: {listenOnAllIPs: false}
networkPolicy: {enabled: true, allowExternal: true, allowExternalEgress: true}
auth: {client: {enabled: false}, quorum: {enabled: false}}
tls: {client: {enabled: false, auth: none}, quorum: {enabled: false, auth: need}}
metrics:
  service: {enabled: true, type: ClusterIP, port: 9141}
  serviceMonitor: {honorLabels: false}
  prometheusRule: {rules: []}
backup:
  serviceAccount: {create: true}
  auth: {key: login}
  tls: {enabled: false, clientCertificate: true}
  snapshotEvery: 24h
  persistence: {size: 20Gi, accessModes: [ReadWriteOnce]}
livenessProbe: {enabled: true, initialDelaySeconds: 10, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6, successThreshold: 1}
readinessProbe: {enabled: true, initialDelaySeconds: 1, periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 2, successThreshold: 1}
startupProbe: {enabled: true, initialDelaySeconds: 0, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 150, successThreshold: 1}
pdb: {create: true}
nodeAffinityPreset: {type: ""}
podSecurityContext: {enabled: true, fsGroup: 1001, fsGroupChangePolicy: OnRootMismatch}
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
updateStrategy: {type: RollingUpdate}
minReadySeconds: 10
podManagementPolicy: Parallel
revisionHistoryLimit: 10
terminationGracePeriodSeconds: 30
enableServiceLinks: false
automountServiceAccountToken: false
serviceAccount: {create: true, automountServiceAccountToken: false}
clusterDomain: cluster.local
