{{/* The server.N entries. Servers find their own number by their host name, which is the name of the pod. */}}
{{- define "zkd.servers" -}}
{{- if .Values.zooServers -}}
{{- tpl .Values.zooServers . -}}
{{- else -}}
{{- $lines := list -}}
{{- range $ordinal := until (int .Values.replicaCount) -}}
{{- $host := include "zkd.podHost" (dict "context" $ "ordinal" $ordinal) -}}
{{- $role := ternary "" ":observer" (lt $ordinal (int (include "zkd.voters" $))) -}}
{{- $ports := $.Values.containerPorts -}}
{{- $client := ternary "" (printf ";%d" (int $ports.client)) $.Values.service.disableBaseClientPort -}}
{{- $lines = append $lines (printf "server.%d=%s:%d:%d%s%s" (add $ordinal (int $.Values.minServerId)) $host (int $ports.follower) (int $ports.election) $role $client) -}}
{{- end -}}
{{- join " " $lines -}}
{{- end -}}
{{- end -}}

{{/* The environment of the server. These are the variables of Bitnami's image, which zkd's image understands. */}}
{{- define "zkd.variables" -}}
{{- $ports := .Values.containerPorts -}}
{{- $auth := .Values.auth -}}
{{- $servers := include "zkd.servers" . -}}
{{- $plain := dict
  "ZOO_PORT_NUMBER" (ternary "none" $ports.client .Values.service.disableBaseClientPort)
  "ZOO_TICK_TIME" .Values.tickTime
  "ZOO_INIT_LIMIT" .Values.initLimit
  "ZOO_SYNC_LIMIT" .Values.syncLimit
  "ZOO_PRE_ALLOC_SIZE" .Values.preAllocSize
  "ZOO_MAX_CLIENT_CNXNS" .Values.maxClientCnxns
  "ZOO_MAX_SESSION_TIMEOUT" .Values.maxSessionTimeout
  "ZOO_4LW_COMMANDS_WHITELIST" .Values.fourlwCommandsWhitelist
  "ZOO_AUTOPURGE_INTERVAL" .Values.autopurge.purgeInterval
  "ZOO_AUTOPURGE_RETAIN_COUNT" .Values.autopurge.snapRetainCount
  "ZOO_ENABLE_ADMIN_SERVER" "yes"
  "ZOO_ADMIN_SERVER_PORT_NUMBER" $ports.adminServer
  "ZOO_DATA_LOG_DIR" (default "" .Values.dataLogDir)
  "RUST_LOG" (lower .Values.logLevel)
-}}
{{- with .Values.snapCount }}{{ $_ := set $plain "ZOO_SNAPCOUNT" . }}{{ end }}
{{- /* Entries from the user need not have the names of the pods. */}}
{{- if or .Values.zooServers .Values.configuration .Values.existingConfigmap }}
{{- $_ := set $plain "ZOO_MIN_SERVER_ID" .Values.minServerId }}
{{- end }}
{{- range $name, $value := $plain }}
- name: {{ $name }}
  value: {{ include "zkd.text" $value }}
{{- end }}
{{- /* The name of a pod may not have its address yet when the server starts. */}}
- name: ZOO_LISTEN_ALLIPS_ENABLED
  value: "yes"
{{- /* A single server listens for others too, so that the ensemble can grow. In Bitnami's form, a single entry is no entry. */}}
- name: ZOO_CFG_standaloneEnabled
  value: {{ not (or (contains "=" $servers) (regexMatch "[^;,\\s][;,\\s]+[^;,\\s]" $servers)) | quote }}
- name: ZOO_SERVERS
  value: {{ $servers | quote }}
- name: ALLOW_ANONYMOUS_LOGIN
  value: {{ ternary "no" "yes" $auth.client.enabled | quote }}
{{- if not .Values.adminServer.listenOnAllIPs }}
- name: ZOO_CFG_admin_serverAddress
  value: localhost
{{- end }}
{{- if $auth.client.enabled }}
- name: ZOO_ENABLE_AUTH
  value: "yes"
- name: ZOO_SERVER_USERS
  value: {{ $auth.client.serverUsers | quote }}
- name: ZOO_SERVER_PASSWORDS
  valueFrom:
    secretKeyRef:
      name: {{ include "zkd.authSecret" (dict "context" . "side" "client") }}
      key: server-password
{{- end }}
{{- if $auth.quorum.enabled }}
{{- $secret := include "zkd.authSecret" (dict "context" . "side" "quorum") }}
- name: ZOO_ENABLE_QUORUM_AUTH
  value: "yes"
- name: ZOO_QUORUM_LEARNER_USER
  value: {{ $auth.quorum.learnerUser | quote }}
- name: ZOO_QUORUM_LEARNER_PASSWORD
  valueFrom:
    secretKeyRef:
      name: {{ $secret }}
      key: quorum-learner-password
- name: ZOO_QUORUM_SERVER_USERS
  value: {{ $auth.quorum.serverUsers | quote }}
- name: ZOO_QUORUM_SERVER_PASSWORDS
  valueFrom:
    secretKeyRef:
      name: {{ $secret }}
      key: quorum-server-password
{{- end }}
{{- if .Values.metrics.enabled }}
- name: ZOO_ENABLE_PROMETHEUS_METRICS
  value: "yes"
- name: ZOO_PROMETHEUS_METRICS_PORT_NUMBER
  value: {{ include "zkd.text" $ports.metrics }}
{{- end }}
{{- if .Values.tls.client.enabled }}
- name: ZOO_TLS_PORT_NUMBER
  value: {{ include "zkd.text" $ports.tls }}
{{ include "zkd.tlsVariables" (dict "context" . "side" "client") }}
{{- end }}
{{- if .Values.tls.quorum.enabled }}
{{ include "zkd.tlsVariables" (dict "context" . "side" "quorum") }}
{{- end }}
{{- include "zkd.settingVariables" (dict "prefix" "ZOO_CFG" "settings" .Values.settings) }}
{{- with .Values.jvmFlags }}
- name: JVMFLAGS
  value: {{ . | quote }}
{{- end }}
{{- end -}}

{{/* The variables for `settings`. `--set settings.a.b={c,d}` gives a nested map and a list, and means a.b=c,d. */}}
{{- define "zkd.settingVariables" -}}
{{- range $key, $value := .settings }}
{{- $name := printf "%s_%s" $.prefix (replace "." "_" $key) }}
{{- with get (dict "forceSync=false" "no" "leaderServes=false" "no" "skipACL=true" "yes") (printf "%s=%v" $key $value) }}
{{- fail (printf "settings.%s: %v has no effect. Write %q, with the quotes" $key $value .) }}
{{- end }}
{{- if kindIs "map" $value }}
{{- include "zkd.settingVariables" (dict "prefix" $name "settings" $value) }}
{{- else if not (kindIs "invalid" $value) }}
- name: {{ $name }}
  value: {{ if kindIs "slice" $value }}{{ join "," $value | quote }}{{ else }}{{ include "zkd.text" $value }}{{ end }}
{{- end }}
{{- end }}
{{- end -}}

{{/*
The passwords of a `side`, client or quorum, by their keys in its secret, as JSON. One that the values lack is taken from the
secret, where Bitnami's chart may have generated it. It is empty if it is unknown.
*/}}
{{- define "zkd.passwords" -}}
{{- $auth := index .context.Values.auth .side -}}
{{- $given := ternary
  (dict "client-password" $auth.clientPassword "server-password" $auth.serverPasswords)
  (dict "quorum-learner-password" $auth.learnerPassword "quorum-server-password" $auth.serverPasswords)
  (eq .side "client")
-}}
{{- $stored := default (dict) (lookup "v1" "Secret" (include "zkd.namespace" .context) (include "zkd.authSecret" .)).data -}}
{{- $passwords := dict -}}
{{- range $key, $password := $given -}}
  {{- $_ := set $passwords $key (default (get $stored $key | b64dec) (and (not $auth.existingSecret) $password)) -}}
{{- end -}}
{{- toJson $passwords -}}
{{- end -}}

{{/* The items of a list of servers, users or passwords, as the image separates them, as JSON. */}}
{{- define "zkd.items" -}}
{{- regexFindAll "[^;,\\s]+" (toString (default "" .)) -1 | default (list) | toJson -}}
{{- end -}}
