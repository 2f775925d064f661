{{- $name := printf "%s-zookeeper" .Release.Name -}}
{{- $labels := dict "app.kubernetes.io/instance" .Release.Name "app.kubernetes.io/name" "zookeeper" "app.kubernetes.io/component" "zookeeper" -}}
{{- $servers := list -}}
{{- range until (int .Values.replicaCount) -}}
{{- $servers = append $servers (printf "%s-%d.%s-headless.%s.svc.cluster.local:2888:3888::%d" $name . $name $.Release.Namespace (add1 .)) -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: {{ $name }}}
spec:
  replicas: {{ .Values.replicaCount }}
  podManagementPolicy: {{ .Values.podManagementPolicy }}
  serviceName: {{ $name }}-headless
  selector: {matchLabels: {{ toJson $labels }}}
  template:
    metadata: {labels: {{ toJson $labels }}}
    spec:
      automountServiceAccountToken: false
      securityContext: {fsGroup: 1001}
      containers:
        - name: zookeeper
          image: {{ .Values.image.repository }}:{{ .Values.image.tag }}
          securityContext: {runAsUser: 1001, runAsGroup: 1001, readOnlyRootFilesystem: false}
          env:
            - {name: ALLOW_ANONYMOUS_LOGIN, value: "yes"}
            - {name: ZOO_SERVERS, value: {{ join " " $servers | quote }}}
          livenessProbe: {exec: {command: [zkd, probe, live, --server, "localhost:2181"]}}
          readinessProbe: {exec: {command: [zkd, probe, ready, --server, "localhost:2181"]}}
          volumeMounts:
            - {name: data, mountPath: /bitnami/zookeeper}
            - {name: conf, mountPath: /conf}
      volumes:
        - {name: conf, emptyDir: {}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 8Gi}}}
