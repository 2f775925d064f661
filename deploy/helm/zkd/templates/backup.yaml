{{- include "zkd.completeValues" . -}}
{{- $backup := .Values.backup -}}
{{- if $backup.enabled }}
{{- $name := printf "%s-backup" (include "zkd.fullname" . | trunc 56 | trimSuffix "-") -}}
{{- $metadata := dict "context" . "name" $name "component" "backup" -}}
{{- $volume := $backup.persistence -}}
{{- $tls := include "zkd.backupTls" (dict "context" . "settings" (include "zkd.newServer" . | fromJson).settings) | fromJson -}}
{{- $account := default (ternary $name "default" $backup.serviceAccount.create) $backup.serviceAccount.name -}}
{{- $variables := list (dict "name" "RUST_LOG" "value" (lower .Values.logLevel)) -}}
{{- with $backup.auth.existingSecret -}}
{{- $variables = append $variables (dict "name" "ZKD_BACKUP_AUTH" "valueFrom" (dict "secretKeyRef" (dict "name" (tpl . $) "key" $backup.auth.key))) -}}
{{- end -}}
{{- if $backup.serviceAccount.create }}
# An account of its own, so that the servers have no access to the backups.
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "zkd.metadata" (merge (dict "name" $account "annotations" $backup.serviceAccount.annotations) $metadata) | nindent 2 }}
automountServiceAccountToken: false
{{- end }}
{{- if and $volume.enabled (not $volume.existingClaim) }}
---
# The backups outlive the release.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "zkd.metadata" (merge (dict "annotations" (dict "helm.sh/resource-policy" "keep")) $metadata) | nindent 2 }}
spec:
  accessModes:
    {{- toYaml $volume.accessModes | nindent 4 }}
  resources:
    requests:
      storage: {{ $volume.size | quote }}
  {{- include "zkd.storageClass" (dict "context" . "persistence" $volume) | nindent 2 }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "zkd.metadata" $metadata | nindent 2 }}
spec:
  # A location has one writer at a time.
  replicas: 1
  strategy:
    type: Recreate
  selector:
    matchLabels:
      {{- include "zkd.selector" . | nindent 6 }}
      app.kubernetes.io/component: backup
  template:
    metadata:
      labels:
        {{- include "zkd.labels" (dict "context" . "component" "backup" "labels" $backup.podLabels) | nindent 8 }}
      {{- with $backup.podAnnotations }}
      annotations:
        {{- include "zkd.render" (dict "value" . "context" $) | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ $account }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- include "zkd.imagePullSecrets" . | nindent 6 }}
      {{- include "zkd.securityContext" (dict "value" .Values.podSecurityContext "context" .) | nindent 6 }}
      {{- range $key := list "affinity" "nodeSelector" "tolerations" }}
      {{- with index $backup $key }}
      {{ $key }}:
        {{- include "zkd.render" (dict "value" . "context" $) | nindent 8 }}
      {{- end }}
      {{- end }}
      containers:
        - name: backup
          image: {{ include "zkd.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- include "zkd.securityContext" (dict "value" .Values.containerSecurityContext "context" .) | nindent 10 }}
          command: [zkd, backup]
          args:
            - {{ default "/backups/zkd" (include "zkd.render" (dict "value" $backup.location "context" .)) | quote }}
            - --continuous
            {{- range $ordinal := until (int .Values.replicaCount) }}
            - --server={{ ternary "https" "http" $tls.enabled }}://{{ include "zkd.podHost" (dict "context" $ "ordinal" $ordinal) }}:{{ int $.Values.containerPorts.adminServer }}
            {{- end }}
            - {{ printf "--snapshot-every=%s" $backup.snapshotEvery | quote }}
            {{- with $backup.keep }}
            - --keep={{ int . }}
            {{- end }}
            {{- with $backup.keepFor }}
            - {{ printf "--keep-for=%s" . | quote }}
            {{- end }}
            {{- range $backup.recipients }}
            - {{ printf "--recipient=%s" . | quote }}
            {{- end }}
            {{- if $tls.enabled }}
            - --cacert=/certs/{{ $tls.authority }}
            {{- if $tls.certificate }}
            - --cert=/certs/tls.crt
            - --key=/certs/tls.key
            {{- end }}
            {{- end }}
            {{- range $backup.extraArgs }}
            - {{ include "zkd.text" . }}
            {{- end }}
          env:
            {{- include "zkd.mergeLists" (dict "key" "name" "own" (toYaml $variables) "extra" $backup.extraEnvVars "context" .) | nindent 12 }}
          {{- with $backup.credentialsSecret }}
          envFrom:
            - secretRef:
                name: {{ tpl . $ }}
          {{- end }}
          {{- with $backup.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - name: tmp
              mountPath: /tmp
            {{- if $volume.enabled }}
            - name: backups
              mountPath: /backups
            {{- end }}
            {{- if $tls.enabled }}
            - name: certificates
              mountPath: /certs
              readOnly: true
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        {{- if $volume.enabled }}
        - name: backups
          persistentVolumeClaim:
            claimName: {{ default $name (include "zkd.render" (dict "value" $volume.existingClaim "context" .)) }}
        {{- end }}
        {{- if $tls.enabled }}
        - name: certificates
          secret:
            secretName: {{ $tls.secret }}
            {{- if not $tls.certificate }}
            items: [{key: {{ $tls.authority }}, path: {{ $tls.authority }}}]
            {{- end }}
        {{- end }}
{{- end }}
