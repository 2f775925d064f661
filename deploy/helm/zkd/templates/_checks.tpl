{{/* Refuses values with which the servers would not work. It gets the `context`, and the `server` and the `new` layout that they give. */}}
{{- define "zkd.checkValues" -}}
{{- $context := .context -}}
{{- $values := $context.Values -}}
{{- /* The label controller-revision-hash adds 11 characters. If it is too long, the StatefulSet is accepted, but gets no pods. */ -}}
{{- if gt (len (include "zkd.fullname" $context)) 52 -}}
  {{- fail (printf "the name %s is longer than the 52 characters that a StatefulSet may have; set fullnameOverride" (include "zkd.fullname" $context)) -}}
{{- end -}}
{{- range $side := list "client" "quorum" -}}
  {{- if (index $values.tls $side).enabled }}{{ include "zkd.checkTls" (dict "context" $context "side" $side) }}{{ end -}}
  {{- if (index $values.auth $side).enabled }}{{ include "zkd.checkAuth" (dict "context" $context "side" $side) }}{{ end -}}
{{- end -}}
{{- include "zkd.checkPorts" . -}}
{{- include "zkd.checkSettings" . -}}
{{- if $values.backup.enabled }}{{ include "zkd.checkBackup" . }}{{ end -}}
{{- $persistence := $values.persistence -}}
{{- if and $persistence.enabled (gt (int $values.replicaCount) 1) (or $persistence.existingClaim (and $values.dataLogDir $persistence.dataLogDir.existingClaim)) -}}
  {{- fail "an existingClaim needs replicaCount=1, because servers cannot share a volume" -}}
{{- end -}}
{{- if gt (add $values.minServerId $values.replicaCount) 256 -}}
  {{- fail "server IDs go up to 255; lower minServerId" -}}
{{- end -}}
{{- if $persistence.enabled }}{{ include "zkd.checkDirectories" .server }}{{ end -}}
{{- $members := concat .new.members.voters .new.members.observers -}}
{{- if and (or .server.config $values.zooServers) (le (len $members) 1) (gt (int $values.replicaCount) 1) (not .server.settings.dynamicConfigFile) -}}
  {{- fail (printf "your zoo.cfg or zooServers describes a single server, so each of the %d pods would have data of its own. Set replicaCount=1, or add a server.N entry for each pod" (int $values.replicaCount)) -}}
{{- end -}}
{{- end -}}

{{/* Refuses directories of a server that are on no volume, or on the one that is lost with the pod. */}}
{{- define "zkd.checkDirectories" -}}
{{- range $key := list "dataDir" "dataLogDir" -}}
  {{- with $directory := get $.settings $key -}}
    {{- $nearest := dict "name" "empty-dir" "mountPath" "" -}}
    {{- range $.container.volumeMounts -}}
      {{- if and (hasPrefix (printf "%s/" (clean .mountPath)) (printf "%s/" (clean $directory))) (gt (len .mountPath) (len $nearest.mountPath)) }}{{ $nearest = . }}{{ end -}}
    {{- end -}}
    {{- if eq $nearest.name "empty-dir" -}}
      {{- fail (printf "%s would be %s, which is lost with the pod. Choose a directory below /bitnami/zookeeper, or mount a volume there" $key $directory) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "zkd.checkAuth" -}}
{{- $auth := index .context.Values.auth .side -}}
{{- $passwords := include "zkd.passwords" . | fromJson -}}
{{- $users := include "zkd.items" $auth.serverUsers | fromJsonArray -}}
{{- $accepted := get $passwords (ternary "server-password" "quorum-server-password" (eq .side "client")) | include "zkd.items" | fromJsonArray -}}
{{- if or (not $users) (and (or $accepted (not $auth.existingSecret)) (ne (len $users) (len $accepted))) -}}
  {{- fail (printf "auth.%s.enabled needs auth.%s.serverUsers, and a password for each of them in auth.%s.serverPasswords or in auth.%s.existingSecret" .side .side .side .side) -}}
{{- end -}}
{{- if eq .side "quorum" -}}
  {{- if not (and $auth.learnerUser (or $auth.existingSecret (get $passwords "quorum-learner-password"))) -}}
    {{- fail "auth.quorum.enabled needs auth.quorum.learnerUser, and its password in auth.quorum.learnerPassword or in auth.quorum.existingSecret" -}}
  {{- end -}}
  {{- $own := dict "user" $auth.learnerUser "users" $users "passwords" $passwords -}}
  {{- if and (gt (int .context.Values.replicaCount) 1) (include "zkd.refusesLogin" (dict "from" $own "to" $own)) -}}
    {{- fail "the servers could not log in to each other: auth.quorum.learnerUser and its password must be among auth.quorum.serverUsers and their passwords" -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "zkd.checkPorts" -}}
{{- $values := .context.Values -}}
{{- $settings := .server.settings -}}
{{- $names := dict -}}
{{- range .server.container.ports -}}
  {{- $number := toString (int .containerPort) -}}
  {{- if hasKey $names $number }}{{ fail (printf "containerPorts has %s twice, for %s and for %s" $number (get $names $number) .name) }}{{ end -}}
  {{- $_ := set $names $number .name -}}
{{- end -}}
{{- if $values.service.disableBaseClientPort -}}
  {{- if not $values.tls.client.enabled -}}
    {{- fail "service.disableBaseClientPort needs tls.client.enabled; without both, clients could not connect" -}}
  {{- end -}}
  {{- range $key, $value := $settings -}}
    {{- if or (eq $key "clientPort") (and (hasPrefix "server." $key) (contains ";" $value)) -}}
      {{- fail (printf "service.disableBaseClientPort cannot close the port while the configuration has %s=%s; remove the client port there" $key $value) -}}
    {{- end -}}
  {{- end -}}
  {{- if hasPrefix "0.1." (toString $values.image.tag) -}}
    {{- fail "service.disableBaseClientPort needs an image of version 0.2.0 or later; change image.tag" -}}
  {{- end -}}
{{- end -}}
{{- /* The kubelet connects to the pod's address. */ -}}
{{- range $kind := list "liveness" "readiness" "startup" -}}
  {{- $probe := default (dict) (get $.server.container (printf "%sProbe" $kind)) -}}
  {{- with coalesce ($probe.httpGet).port ($probe.tcpSocket).port -}}
    {{- $name := default . (get $names (toString .)) -}}
    {{- if and (eq (toString $name) "http-admin") (eq (get $settings "admin.serverAddress") "localhost") -}}
      {{- fail (printf "custom%sProbe connects to the admin server, which needs adminServer.listenOnAllIPs=true" (title $kind)) -}}
    {{- else if and $values.service.disableBaseClientPort (has (toString .) (list "client" (toString $values.containerPorts.client))) (not (get $names (toString .))) -}}
      {{- fail (printf "custom%sProbe connects to the port that service.disableBaseClientPort closes" (title $kind)) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "zkd.checkSettings" -}}
{{- $values := .context.Values -}}
{{- $settings := .server.settings -}}
{{- /* A user's own image may have a store in it, but not where the values or Bitnami's chart put them. */ -}}
{{- $paths := list $values.tls.client.keystorePath $values.tls.client.truststorePath $values.tls.quorum.keystorePath $values.tls.quorum.truststorePath -}}
{{- range $key, $path := $settings -}}
  {{- $isMissing := and (regexMatch "^ssl\\..*Store\\.location$" $key) (or (has $path $paths) (regexMatch "^/(certs|opt/bitnami)/" $path)) -}}
  {{- range $.server.container.volumeMounts -}}
    {{- if hasPrefix (printf "%s/" (clean .mountPath)) (printf "%s/" $path) }}{{ $isMissing = false }}{{ end -}}
  {{- end -}}
  {{- if $isMissing -}}
    {{- fail (printf "%s would be %s, where no volume is mounted. The secrets of tls.client and tls.quorum are in /certs/client and /certs/quorum; other files need extraVolumeMounts" $key $path) -}}
  {{- end -}}
{{- end -}}
{{- if .server.config -}}
  {{- /* The image uses a user's zoo.cfg unchanged, and does not start if that protects less than the values say. */ -}}
  {{- $needed := dict
    "tls.client" (list "secureClientPort" "ssl.keyStore.location" (ternary "" "ssl.clientAuth" (eq $values.tls.client.auth "none")))
    "tls.quorum" (list "sslQuorum" "ssl.quorum.keyStore.location" (ternary "" "ssl.quorum.clientAuth" (eq $values.tls.quorum.auth "none")))
    "auth.client" (list "authProvider.1" "sessionRequireClientSASLAuth")
    "auth.quorum" (list "quorum.auth.enableSasl" "quorum.auth.learnerRequireSasl" "quorum.auth.serverRequireSasl")
  -}}
  {{- range $name, $keys := $needed -}}
    {{- $path := splitList "." $name -}}
    {{- range ternary (compact $keys) (list) (index $values (first $path) (last $path)).enabled -}}
      {{- if not (hasKey $settings .) }}{{ fail (printf "%s.enabled needs %s in your zoo.cfg, which the chart does not change" $name .) }}{{ end -}}
    {{- end -}}
  {{- end -}}
{{- else if not (or $values.existingConfigmap $settings.minSessionTimeout) -}}
  {{- $longest := int (default .server.env.ZOO_MAX_SESSION_TIMEOUT $settings.maxSessionTimeout) -}}
  {{- if and (ge $longest 0) (lt $longest (mul 2 (default .server.env.ZOO_TICK_TIME $settings.tickTime))) -}}
    {{- fail "maxSessionTimeout must be at least twice tickTime, which is the shortest session timeout" -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "zkd.checkBackup" -}}
{{- $values := .context.Values -}}
{{- $backup := $values.backup -}}
{{- $settings := .server.settings -}}
{{- $location := include "zkd.render" (dict "value" $backup.location "context" .context) -}}
{{- $isOnVolume := and $backup.persistence.enabled (or (not $location) (hasPrefix "/backups/" (printf "%s/" (clean $location)))) -}}
{{- if not (or (contains "://" $location) $isOnVolume) -}}
  {{- fail "backup.enabled needs a bucket in backup.location, such as s3://BUCKET/PREFIX, or backup.persistence.enabled=true and a directory below /backups; other directories are lost with the pod" -}}
{{- end -}}
{{- if not $values.adminServer.listenOnAllIPs -}}
  {{- fail "backup.enabled needs adminServer.listenOnAllIPs=true, because the backup reads from the admin servers" -}}
{{- end -}}
{{- $tls := include "zkd.backupTls" (dict "context" .context "settings" $settings) | fromJson -}}
{{- if not (or $backup.auth.existingSecret $tls.certificate) -}}
  {{- fail "backup.enabled needs credentials: backup.auth.existingSecret, or backup.tls.enabled with a client certificate" -}}
{{- end -}}
{{- if and $tls.enabled (not $tls.secret) -}}
  {{- fail "backups over HTTPS need backup.tls.existingSecret, a secret with ca.crt, unless tls.quorum has a secret with PEM files" -}}
{{- end -}}
{{- /* The chart cannot see the settings in these places. */ -}}
{{- if not (or $values.extraEnvVarsCM $values.extraEnvVarsSecret (and $values.existingConfigmap (not .server.config)) (hasKey .server.env "ZKD_SETTINGS")) -}}
  {{- $lines := list $values.jvmFlags -}}
  {{- range $key, $value := $settings }}{{ $lines = append $lines (printf "%s=%s" $key $value) }}{{ end -}}
  {{- $text := join " " $lines -}}
  {{- if and $tls.enabled (not (regexMatch "admin\\.(portUnification|forceHttps)=(?i:true)" $text)) -}}
    {{- fail "backups use HTTPS, so the servers need admin.portUnification=true or admin.forceHttps=true; add it to your zoo.cfg or settings" -}}
  {{- end -}}
  {{- $isMember := and $tls.certificate (not $backup.tls.existingSecret) (not $backup.auth.existingSecret) (regexMatch "admin\\.needClientAuth=(?i:true)" $text) -}}
  {{- $mayBeNamed := regexMatch "superDigest=|X509AuthenticationProvider\\.superUser|admin\\.operators=|(sharedSettings|operatorsByRootAcl|allowAnonymous)=(?i:true)" $text -}}
  {{- if not (or $isMember $mayBeNamed) -}}
    {{- fail "the servers would refuse the backup, because it must be the superuser or an operator, and they have neither; the ACL of / is not enough. Name it in the setting admin.operators or DigestAuthenticationProvider.superDigest, as the chart's README shows" -}}
  {{- end -}}
{{- end -}}
{{- end -}}
