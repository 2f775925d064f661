{{/*
The rules for an upgrade, or for an installation over kept claims. Each writes why it refuses, or nothing. They get the `context`,
the `new` layout, the `server` that it comes from, and what was `found` in the cluster.
*/}}
{{- define "zkd.checkUpgrade" -}}
{{- $rules := list "zkd.refuseRenaming" -}}
{{- if .found.current -}}
  {{- $rules = list "zkd.refuseRenaming" "zkd.refuseOtherStorage" "zkd.refuseImmutable" "zkd.refuseOtherMembers" "zkd.refuseLosingOnlyCopy" "zkd.refuseLosingVariable" -}}
  {{- /* Servers that start together, and a single one, meet no server of an earlier layout. */ -}}
  {{- $sizes := list -}}
  {{- range list .new .found.current }}{{ $sizes = append $sizes (len (concat .members.voters .members.observers)) }}{{ end -}}
  {{- if and .found.isRunning (without $sizes 1) }}{{ $rules = append $rules "zkd.refuseOtherConnections" }}{{ end -}}
{{- end -}}
{{- range $rules -}}
  {{- with include . $ | trim -}}
    {{- fail (printf "%s\nNothing was changed. To proceed in spite of this, add the value skipChecksInRevision=%d." (splitList "\n" . | first) $.context.Release.Revision) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* The remedy for changes that cannot be rolled out. */}}
{{- define "zkd.fullRestart" -}}
stop all servers with `kubectl --namespace {{ include "zkd.namespace" . }} delete statefulset {{ include "zkd.fullname" . }} --cascade=foreground`, which keeps the claims, and upgrade again
{{- end -}}

{{/* The remedy for changes that cannot be made to the StatefulSet. */}}
{{- define "zkd.replaceSet" -}}
Delete it with `kubectl --namespace {{ include "zkd.namespace" . }} delete statefulset {{ include "zkd.fullname" . }} --cascade=orphan`, which keeps the pods running, and upgrade again.
{{- end -}}

{{/* The values that keep the `name`, `namespace` and `labels` of a StatefulSet. */}}
{{- define "zkd.valuesForName" -}}
{{- $label := default "zookeeper" (get .labels "app.kubernetes.io/name") -}}
{{- $values := list (printf "nameOverride=%s" $label) -}}
{{- $release := .context.Release -}}
{{- $usual := ternary $release.Name (printf "%s-%s" $release.Name $label) (contains $label $release.Name) -}}
{{- if or (ne $usual .name) .context.Values.fullnameOverride }}{{ $values = append $values (printf "fullnameOverride=%s" .name) }}{{ end -}}
{{- if ne .namespace (include "zkd.namespace" .context) }}{{ $values = append $values (printf "namespaceOverride=%s" .namespace) }}{{ end -}}
{{- join "," $values -}}
{{- end -}}

{{- define "zkd.refuseRenaming" -}}
{{- range .found.strangers }}
this release has its data in {{ with .claim }}the claim {{ . }}{{ else }}the StatefulSet {{ .namespace }}/{{ .name }}{{ end }}, and these values would start the ensemble {{ include "zkd.namespace" $.context }}/{{ include "zkd.fullname" $.context }} without it. To keep the data, set {{ include "zkd.valuesForName" (dict "context" $.context "name" .name "namespace" .namespace "labels" .labels) }}.{{ if .claim }} To discard them, delete the claims.{{ end }}
{{- end -}}
{{- end -}}

{{- define "zkd.refuseOtherStorage" -}}
{{- $old := .found.current.storage -}}
{{- $names := dict
  "data" (list "the volume for the data" "persistence.enabled and persistence.existingClaim")
  "data-log" (list "the volume for the transaction logs" "dataLogDir and persistence.dataLogDir.existingClaim")
  "dataDir" (list "dataDir" "that setting and its mount")
  "dataLogDir" (list "dataLogDir" "that setting")
-}}
{{- range $key, $name := $names -}}
{{- if ne (get $old $key) (get $.new.storage $key) }}
{{ first $name }} would change from {{ default "none" (get $old $key) }} to {{ default "none" (get $.new.storage $key) }}, so the servers would not find their data. Keep {{ last $name }} unchanged. To move the data, install another release, and use `zkd export` and `zkd import`. To discard the data, uninstall the release and delete its claims.
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Kubernetes refuses these too, but only after Helm has changed the services through which the servers find each other. */}}
{{- define "zkd.refuseImmutable" -}}
{{- with .found.set -}}
{{- $new := $.server.set.spec -}}
{{- $labels := .spec.selector.matchLabels -}}
{{- if not (deepEqual $labels $new.selector.matchLabels) }}
the StatefulSet selects its pods by {{ toJson $labels }}, which cannot change. Set {{ include "zkd.valuesForName" (dict "context" $.context "name" .metadata.name "namespace" .metadata.namespace "labels" $labels) }}, and keep those labels in podLabels and commonLabels. Or {{ include "zkd.fullRestart" $.context }}.
{{- end -}}
{{- if ne (toString .spec.serviceName) $new.serviceName }}
the StatefulSet's service {{ .spec.serviceName }} cannot change to {{ $new.serviceName }}. Keep service.headless.servicenameOverride, or {{ include "zkd.fullRestart" $.context }}.
{{- end -}}
{{- if ne .spec.podManagementPolicy $new.podManagementPolicy }}
the StatefulSet has podManagementPolicy {{ .spec.podManagementPolicy }}, which cannot change. {{ include "zkd.replaceSet" $.context }}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Earlier charts add an override to the variable that it overrides. A patch that removes one of the two removes both. */}}
{{- define "zkd.refuseLosingVariable" -}}
{{- range ((((.found.set).spec).template).spec).containers -}}
  {{- $seen := dict -}}
  {{- range ternary .env (list) (eq .name "zookeeper") -}}
    {{- if and (hasKey $seen .name) (hasKey $.server.env .name) }}
the StatefulSet has the variable {{ .name }} twice, and Helm would remove both. {{ include "zkd.replaceSet" $.context }}
    {{- end -}}
    {{- $_ := set $seen .name true -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* A server without a persistent volume gets its data from another voter. */}}
{{- define "zkd.refuseLosingOnlyCopy" -}}
{{- $restarts := ne (get .found.record "podChecksum") (toJson .server.set.spec.template | sha256sum) -}}
{{- $waits := .server.container.readinessProbe -}}
{{- if and (hasSuffix "emptyDir" .new.storage.data) $restarts ((.found.set).status).readyReplicas (or (eq (len .new.members.voters) 1) (not $waits)) -}}
with persistence.enabled=false and {{ if $waits }}a single voter{{ else }}no readiness probe{{ end }}, restarting the pods loses all data. Save them with `zkd export` if you need them. Then {{ include "zkd.fullRestart" .context }}.
{{- end -}}
{{- end -}}

{{/*
Until a leader has the new members, servers need a majority of the old voters too (docs/operator-guide/membership.md). Kubernetes stops removed
pods first, and starts added ones at once, with empty volumes.
*/}}
{{- define "zkd.refuseOtherMembers" -}}
{{- $new := .new.members -}}
{{- $current := .found.current -}}
{{- $layouts := prepend .found.earlier $current -}}
{{- $voterSets := list -}}
{{- $isRevert := false -}}
{{- range $layouts -}}
  {{- $voterSets = append $voterSets .members.voters | uniq -}}
  {{- if deepEqual .members $new }}{{ $isRevert = true }}{{ end -}}
{{- end -}}
{{- $status := default (dict) (.found.set).status -}}
{{- $isUpdated := and .found.set (eq (int $status.observedGeneration) (int .found.set.metadata.generation)) (eq (int $status.updatedReplicas) (int .found.set.spec.replicas)) -}}
{{- $wait := printf "Wait for `kubectl --namespace %s rollout status statefulset/%s`, or return to the earlier replicaCount and voters." (include "zkd.namespace" .context) (include "zkd.fullname" .context) -}}
{{- if deepEqual $current.members $new -}}
{{- else if $isRevert -}}
  {{- /* Once all pods have been replaced, the current voters may be in force. */ -}}
  {{- if $isUpdated }}{{ include "zkd.refuseLosingMajority" (dict "old" $current.members "new" $new) }}{{ end -}}
{{- else -}}
  {{- include "zkd.refuseMemberChange" (dict "old" $current "new" .new "found" .found) -}}
  {{- range .found.earlier -}}
    {{- if or (include "zkd.refuseMemberChange" (dict "old" . "new" $.new "found" $.found)) (and (gt (len $voterSets) 1) (not (has $new.voters $voterSets))) }}
the last change of the ensemble is not finished. {{ $wait }}
    {{- end -}}
  {{- end -}}
  {{- range $ordinal, $id := $new.pods -}}
    {{- with and (lt (len $new.voters) (len $current.members.voters)) (has $id $new.voters) (get $.found.pods $ordinal) -}}
      {{- $isReady := false -}}
      {{- range (.status).conditions }}{{ if and (eq .type "Ready") (eq .status "True") }}{{ $isReady = true }}{{ end }}{{ end -}}
      {{- if not $isReady }}
the pod {{ .metadata.name }} is not ready, and the remaining voters may have no quorum without it. Repair it before you remove voters.
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* The rule for a change from one layout (`old`) to the `new` one. */}}
{{- define "zkd.refuseMemberChange" -}}
{{- $old := .old.members -}}
{{- $new := .new.members -}}
{{- range $ordinal, $id := $old.pods -}}
  {{- if and (hasKey $new.pods $ordinal) (ne $id (get $new.pods $ordinal)) }}
the server in pod {{ $ordinal }} has the ID {{ $id }} on its volume, and these values give it the ID {{ get $new.pods $ordinal }}. Keep minServerId, and the IDs in zooServers or zoo.cfg.
  {{- end -}}
{{- end -}}
{{- $added := list -}}
{{- $empty := list -}}
{{- range $new.voters -}}
  {{- if not (has . $old.voters) }}{{ $added = append $added . }}{{ end -}}
  {{- if not (has . (concat $old.voters $old.observers)) }}{{ $empty = append $empty . }}{{ end -}}
{{- end -}}
{{- $before := len $old.voters -}}
{{- $after := len $new.voters -}}
{{- $removed := sub (add $before (len $added)) $after -}}
{{- $grows := or $added (gt (len $new.observers) (len $old.observers)) -}}
{{- if and .found.isRunning (or .old.isFixed .new.isFixed) (or $added $removed (and $grows (eq $before 1))) }}
the members can change only between two releases of this chart that run an ensemble without reconfigEnabled. First upgrade with the same members (replicaCount={{ len $old.pods }}), and wait until all pods are ready.
{{- else if and (not .found.isRunning) $removed (le (mul 2 (sub $before $removed)) $before) }}
the claims hold the data of {{ $before }} voters, and these values do not keep a majority of them. Start with replicaCount={{ len $old.pods }}. Delete the claims of servers that were removed earlier, or all claims to discard the data.
{{- else if gt (max (len $added) $removed) 2 }}
an upgrade can add or remove at most two voters; there are {{ $before }}, and these values ask for {{ $after }}. Upgrade in steps, and wait after each until all pods are ready.
{{- else if gt (mul 2 (len $empty)) $after }}
{{ if eq $before 1 }}one server{{ else }}{{ $before }} servers{{ end }} cannot become {{ $after }} voters at once: the new ones might elect each other before they have the data. First upgrade with replicaCount={{ $after }} and voters={{ $before }}; when all pods are ready, upgrade with voters=0.
{{- end -}}
{{- include "zkd.refuseLosingMajority" (dict "old" $old "new" $new) -}}
{{- end -}}

{{/* The voters that stay must be a majority of the `old` ones. An entry without its pod does not stay. */}}
{{- define "zkd.refuseLosingMajority" -}}
{{- $staying := 0 -}}
{{- range .old.voters -}}
  {{- if and (has . $.new.voters) (or (has . (values $.new.pods)) (not (has . (values $.old.pods)))) }}{{ $staying = add1 $staying }}{{ end -}}
{{- end -}}
{{- $before := len .old.voters -}}
{{- if le (mul 2 $staying) $before }}
only {{ $staying }} of the {{ $before }} voters would stay. That is not a majority, so they could never elect a leader. Keep at least {{ add1 (div $before 2) }} in this upgrade. For a single voter, install another release, and move the data with `zkd export` and `zkd import`.
{{- end -}}
{{- end -}}

{{/* During a rolling restart, servers with the new layout must connect to those with any earlier one. Going back is always possible. */}}
{{- define "zkd.refuseOtherConnections" -}}
{{- range $part := list "addresses" "tls" "sasl" -}}
  {{- $new := get $.new $part -}}
  {{- $current := get $.found.current $part -}}
  {{- $earlier := list -}}
  {{- range $.found.earlier }}{{ $earlier = append $earlier (get . $part) }}{{ end -}}
  {{- $earlier = without (uniq $earlier) $current -}}
  {{- $rule := printf "zkd.refuseOther%s" (title $part) -}}
  {{- if not (has $new $earlier) -}}
    {{- with include $rule (dict "context" $.context "old" $current "new" $new "isCurrent" true) | trim }}
{{ splitList "\n" . | first }} Or {{ include "zkd.fullRestart" $.context }}.
    {{- end -}}
    {{- range $earlier -}}
      {{- if and (not (deepEqual $new $current)) (include $rule (dict "context" $.context "old" . "new" $new)) }}
the last change of the connections between the servers is not finished. Wait until all pods are replaced and ready, or return to the earlier values.
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* A name may get or lose the end of its domain. */}}
{{- define "zkd.refuseOtherAddresses" -}}
{{- range $id, $old := .old -}}
  {{- with get $.new $id -}}
    {{- $hosts := list (printf "%s." $old.host) (printf "%s." .host) -}}
    {{- if or (ne .ports $old.ports) (not (or (hasPrefix (first $hosts) (last $hosts)) (hasPrefix (last $hosts) (first $hosts)))) }}
server {{ $id }} would move from {{ $old.host }}:{{ $old.ports }} to {{ .host }}:{{ .ports }}, so restarted servers could not reach the others. Keep containerPorts.follower, containerPorts.election, clusterDomain and the addresses in zooServers.
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "zkd.refuseOtherTls" -}}
{{- if and (ne .old.sends .new.sends) (not (and .old.acceptsBoth .new.acceptsBoth)) -}}
TLS between the servers cannot be switched in one upgrade, because restarted servers could not reach the others. Follow the three steps with the setting portUnification in `helm show readme`.
{{- else if and (or .old.sends .new.sends) .old.secret .new.secret (ne .old.secret .new.secret) -}}
  {{- $authorities := list -}}
  {{- range list .old.secret .new.secret -}}
    {{- $pem := get (default (dict) (lookup "v1" "Secret" (include "zkd.namespace" $.context) .).data) "ca.crt" | b64dec | nospace -}}
    {{- $authorities = append $authorities (regexFindAll "[A-Za-z0-9+/]{100,}" $pem -1) -}}
  {{- end -}}
  {{- $both := concat (first $authorities) (last $authorities) -}}
  {{- $haveNoneInCommon := and (first $authorities) (last $authorities) (eq (len (uniq $both)) (len $both)) -}}
  {{- if or $haveNoneInCommon (and .context.Values.tls.quorum.enabled (not .context.Values.tls.quorum.existingSecret)) -}}
the secrets {{ .old.secret }} and {{ .new.secret }} have no CA in common, so restarted servers could not reach the others. First put both CAs into the ca.crt of both secrets.
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Only the `isCurrent` layout has its passwords in the cluster. Bitnami's chart mounts the secret instead of naming it. */}}
{{- define "zkd.refuseOtherSasl" -}}
{{- $old := deepCopy .old -}}
{{- $new := deepCopy .new -}}
{{- if and .isCurrent $old.user $new.user .context.Values.auth.quorum.enabled -}}
  {{- $stored := default (dict) (lookup "v1" "Secret" (include "zkd.namespace" .context) (default $new.secret $old.secret)).data -}}
  {{- $_ := set $old "passwords" (dict "quorum-learner-password" (get $stored "quorum-learner-password" | b64dec) "quorum-server-password" (get $stored "quorum-server-password" | b64dec)) -}}
  {{- $_ := set $new "passwords" (include "zkd.passwords" (dict "context" .context "side" "quorum") | fromJson) -}}
{{- end -}}
{{- range list (list $old $new) (list $new $old) -}}
  {{- $from := first . -}}
  {{- $to := last . -}}
  {{- if ternary (not $to.accepts) $to.requires $from.sends }}
auth.quorum cannot be switched in one upgrade, because restarted servers could not log in to the others. Follow the three steps in `helm show readme`.
  {{- else if and $from.sends (include "zkd.refusesLogin" (dict "from" $from "to" $to)) }}
servers with the old and the new auth.quorum would not accept each other's logins. Use three upgrades: add a user to serverUsers and serverPasswords, make it the learnerUser, and remove the old user.
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Not empty if the `users` and `passwords` of one server (`to`) are known to lack the login of another one (`from`). */}}
{{- define "zkd.refusesLogin" -}}
{{- $password := get (default (dict) .from.passwords) "quorum-learner-password" | trim -}}
{{- $accepted := get (default (dict) .to.passwords) "quorum-server-password" | include "zkd.items" | fromJsonArray -}}
{{- if and .from.user .to.users (not (has .from.user .to.users)) }}true{{ end -}}
{{- range $index, $user := .to.users -}}
  {{- if and (eq $user $.from.user) $password (lt $index (len $accepted)) (ne $password (index $accepted $index)) }}true{{ end -}}
{{- end -}}
{{- end -}}
