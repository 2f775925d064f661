# Defaults that `helm upgrade --reuse-values` hands to the next chart, and that differ from those of zkd's chart.
replicaCount: 1
image: {registry: docker.io, repository: bitnami/zookeeper, tag: 3.9.3-debian-12-r21, debug: false}
command: [/scripts/setup.sh]
heapSize: 1024
podManagementPolicy: Parallel
nodeAffinityPreset: {type: "", key: "", values: []}
diagnosticMode: {enabled: false, command: [sleep], args: [infinity]}
updateStrategy: {type: RollingUpdate, rollingUpdate: {}}
readinessProbe: {enabled: true, initialDelaySeconds: 5, probeCommandTimeout: 2}
startupProbe: {enabled: false}
tls:
  client: {keystorePath: /opt/bitnami/zookeeper/config/certs/client/zookeeper.keystore.jks}
