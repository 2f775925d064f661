{{- define "zkd.dataMounts" -}}
- name: data
  mountPath: /bitnami/zookeeper
{{- with .Values.dataLogDir }}
- name: data-log
  mountPath: {{ clean . }}
{{- end }}
{{- end -}}

{{- define "zkd.mounts" -}}
{{- range $path := list "conf" "logs" "tmp" }}
- name: empty-dir
  mountPath: /{{ $path }}
  subPath: {{ $path }}
{{- end }}
{{- /* These come later, so that a dataLogDir of /logs replaces the mount above. */}}
{{ include "zkd.dataMounts" . }}
{{- if or .Values.configuration .Values.existingConfigmap }}
- name: config
  mountPath: /conf/zoo.cfg
  subPath: zoo.cfg
{{- end }}
{{- range $side := list "client" "quorum" }}
{{- if (index $.Values.tls $side).enabled }}
- name: {{ $side }}-certificates
  mountPath: /certs/{{ $side }}
  readOnly: true
{{- end }}
{{- end }}
{{- end -}}

{{/* The volumes that are no claims of the StatefulSet. zkd writes its configuration to empty-dir, because the root is read-only. */}}
{{- define "zkd.volumes" -}}
- name: empty-dir
  emptyDir: {}
{{- if or .Values.configuration .Values.existingConfigmap }}
- name: config
  configMap:
    name: {{ default (include "zkd.fullname" .) (include "zkd.render" (dict "value" .Values.existingConfigmap "context" .)) }}
{{- end }}
{{- /* Without fsGroup, the files of a secret belong to root and its group. */}}
{{- $hasGroup := and .Values.podSecurityContext.enabled .Values.podSecurityContext.fsGroup }}
{{- range $side := list "client" "quorum" }}
{{- if (index $.Values.tls $side).enabled }}
- name: {{ $side }}-certificates
  secret:
    secretName: {{ include "zkd.tlsSecret" (dict "context" $ "side" $side) }}
    defaultMode: {{ if $hasGroup }}0440{{ else }}0444{{ end }}
{{- end }}
{{- end }}
{{- $persistence := .Values.persistence }}
{{- $claims := dict "data" $persistence.existingClaim }}
{{- if .Values.dataLogDir }}{{ $_ := set $claims "data-log" $persistence.dataLogDir.existingClaim }}{{ end }}
{{- range $name, $claim := $claims }}
{{- if not $persistence.enabled }}
- name: {{ $name }}
  emptyDir: {}
{{- else if $claim }}
- name: {{ $name }}
  persistentVolumeClaim:
    claimName: {{ tpl $claim $ }}
{{- end }}
{{- end }}
{{- end -}}

{{/*
The field storageClassName for a `persistence`. As in Bitnami's chart, global.storageClass takes precedence. It did not in
version 0.1.0 of this chart, and a claim cannot change its class, so one that is `inUse` stays.
*/}}
{{- define "zkd.storageClass" -}}
{{- $global := default (dict) .context.Values.global -}}
{{- $own := .persistence.storageClass -}}
{{- $class := coalesce $global.storageClass $own $global.defaultStorageClass -}}
{{- if and $own (kindIs "string" .inUse) (eq $own (default "-" .inUse)) }}{{ $class = $own }}{{ end -}}
{{- with $class }}storageClassName: {{ ternary "" . (eq . "-") | quote }}{{ end -}}
{{- end -}}

{{- define "zkd.volumeClaims" -}}
{{- $persistence := .Values.persistence -}}
{{- $claims := list -}}
{{- if not $persistence.existingClaim }}{{ $claims = append $claims (dict "name" "data" "of" $persistence) }}{{ end -}}
{{- if and .Values.dataLogDir (not $persistence.dataLogDir.existingClaim) }}{{ $claims = append $claims (dict "name" "data-log" "of" $persistence.dataLogDir) }}{{ end -}}
{{- if and $persistence.enabled $claims -}}
{{- $class := dict "context" . "persistence" $persistence -}}
{{- if and $persistence.storageClass (.Values.global).storageClass -}}
  {{- range ((lookup "apps/v1" "StatefulSet" (include "zkd.namespace" .) (include "zkd.fullname" .)).spec).volumeClaimTemplates -}}
    {{- $_ := set $class "inUse" .spec.storageClassName -}}
  {{- end -}}
{{- end -}}
volumeClaimTemplates:
  {{- range $claims }}
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: {{ .name }}
      {{- with $persistence.annotations }}
      annotations:
        {{- include "zkd.render" (dict "value" . "context" $) | nindent 8 }}
      {{- end }}
      {{- with $persistence.labels }}
      labels:
        {{- include "zkd.render" (dict "value" . "context" $) | nindent 8 }}
      {{- end }}
    spec:
      accessModes:
        {{- toYaml $persistence.accessModes | nindent 8 }}
      resources:
        requests:
          storage: {{ .of.size | quote }}
      {{- with .of.selector }}
      selector:
        {{- include "zkd.render" (dict "value" . "context" $) | nindent 8 }}
      {{- end }}
      {{- include "zkd.storageClass" $class | nindent 6 }}
  {{- end }}
{{- end -}}
{{- end -}}
