{{/*
Adds to `found` what the cluster has of this ensemble. Under `helm template`, that is nothing.

  set        its StatefulSet
  pods       its pods, by ordinal
  record     the data of the ConfigMap with the layouts
  current    the layout that its servers have, or are changing to; missing if there are no servers and no data
  earlier    other layouts that servers may still have, because the last rollout is not finished
  isRunning  whether servers may be running
  strangers  StatefulSets and claims of this release that the values do not describe, if it has no servers

`new` is the layout that the values ask for. It supplies what claims do not tell.
*/}}
{{- define "zkd.findInstalled" -}}
{{- $context := .context -}}
{{- $found := .found -}}
{{- $name := include "zkd.fullname" $context -}}
{{- $namespace := include "zkd.namespace" $context -}}
{{- $set := lookup "apps/v1" "StatefulSet" $namespace $name -}}
{{- $record := default (dict) (lookup "v1" "ConfigMap" $namespace (include "zkd.recordName" $context)).data -}}
{{- $recorded := default "[]" $record.layouts | fromJsonArray -}}
{{- $pods := dict -}}
{{- range (lookup "v1" "Pod" $namespace "").items -}}
  {{- if and (regexMatch (printf "^%s-[0-9]+$" $name) .metadata.name) (or $set (not .metadata.deletionTimestamp)) -}}
    {{- $_ := set $pods (splitList "-" .metadata.name | last) . -}}
  {{- end -}}
{{- end -}}
{{- $replicas := int ($set.spec).replicas -}}
{{- $_ := set $found "set" $set -}}
{{- $_ := set $found "pods" $pods -}}
{{- $_ := set $found "record" $record -}}
{{- $_ := set $found "isRunning" (or (gt $replicas 0) (gt (len $pods) 0)) -}}

{{- $layouts := list -}}
{{- $status := default (dict) $set.status -}}
{{- $counts := list (int $status.replicas) (int $status.updatedReplicas) (int $status.readyReplicas) -}}
{{- $isFinished := and $set (eq (int $status.observedGeneration) (int $set.metadata.generation)) (not (without $counts $replicas)) -}}
{{- if and $found.isRunning (not $isFinished) -}}
  {{- range $pods -}}
    {{- $server := include "zkd.server" (dict "context" $context "pod" .spec) | fromJson -}}
    {{- $layouts = append $layouts (include "zkd.layout" (dict "context" $context "server" $server "replicas" (max $replicas (len $pods)) "claimTemplates" (list)) | fromJson) -}}
  {{- end -}}
  {{- if $set }}{{ $layouts = concat $recorded $layouts }}{{ end -}}
{{- end -}}

{{- if $set -}}
  {{- $server := include "zkd.server" (dict "context" $context "pod" $set.spec.template.spec) | fromJson -}}
  {{- /* A StatefulSet that was scaled to 0 has not lost its members. */ -}}
  {{- $count := default $context.Values.replicaCount $replicas -}}
  {{- $_ := set $found "current" (include "zkd.setLayout" (dict "context" $context "set" $set "server" $server "replicas" $count) | fromJson) -}}
{{- else if $layouts -}}
  {{- $_ := set $found "current" (last $layouts) -}}
{{- else -}}
  {{- include "zkd.findKeptData" (dict "context" $context "found" $found "recorded" (last $recorded) "new" .new) -}}
{{- end -}}
{{- $_ := set $found "earlier" (without (uniq $layouts) $found.current) -}}
{{- end -}}

{{/* Without servers: adds the `current` layout of claims that were kept, and the `strangers`, to `found`. */}}
{{- define "zkd.findKeptData" -}}
{{- $context := .context -}}
{{- $name := include "zkd.fullname" $context -}}
{{- $namespace := include "zkd.namespace" $context -}}
{{- $claims := dict -}}
{{- $count := 0 -}}
{{- $strangers := list -}}
{{- range (lookup "v1" "PersistentVolumeClaim" $namespace "").items -}}
  {{- if not .metadata.deletionTimestamp -}}
    {{- $labels := default (dict) .metadata.labels -}}
    {{- $_ := set $claims (printf "the claim %s" .metadata.name) true -}}
    {{- if regexMatch (printf "^data-%s-[0-9]+$" $name) .metadata.name -}}
      {{- $count = max $count (splitList "-" .metadata.name | last | add1) -}}
    {{- else if and (regexMatch "^data-.*-0$" .metadata.name) (not (hasPrefix "data-log-" .metadata.name)) -}}
      {{- if and (eq (get $labels "app.kubernetes.io/instance") $context.Release.Name) (eq (get $labels "app.kubernetes.io/component") "zookeeper") -}}
        {{- $strangers = append $strangers (dict "claim" .metadata.name "name" (trimPrefix "data-" .metadata.name | trimSuffix "-0") "namespace" $namespace "labels" $labels) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{- if and .recorded (hasKey $claims .recorded.storage.data) -}}
  {{- $_ := set .found "current" .recorded -}}
{{- else if $count -}}
  {{- /* Bitnami's chart and version 0.1.0 of this one leave no record. */ -}}
  {{- $guess := deepCopy .new -}}
  {{- $logs := printf "the claim data-log-%s-0" $name -}}
  {{- $_ := set $guess.storage "data-log" (ternary $logs "" (hasKey $claims $logs)) -}}
  {{- if not $context.Values.persistence.existingClaim }}{{ $_ := set $guess.storage "data" (printf "the claim data-%s-0" $name) }}{{ end -}}
  {{- if not (or $context.Values.zooServers $context.Values.configuration $context.Values.existingConfigmap) -}}
    {{- $voters := default $count $context.Values.voters -}}
    {{- $_ := set $guess "members" (include "zkd.numberedMembers" (dict "context" $context "pods" $count "voters" $voters) | fromJson) -}}
  {{- end -}}
  {{- $_ := set .found "current" $guess -}}
{{- else -}}
  {{- $_ := set .found "strangers" $strangers -}}
{{- end -}}

{{- /* Claims without a record may be older than a StatefulSet of another name. */ -}}
{{- $sets := list -}}
{{- if and $context.Release.IsUpgrade (not (and .recorded .found.current)) -}}
  {{- $sets = include "zkd.setsOfRelease" (dict "context" $context "namespace" $namespace) | fromJsonArray -}}
  {{- /* A user may have rights in only one namespace, so the others are searched only if this one has no trace. */ -}}
  {{- if not (or $sets $count .found.record) -}}
    {{- $sets = include "zkd.setsOfRelease" (dict "context" $context "namespace" "") | fromJsonArray -}}
  {{- end -}}
{{- end -}}
{{- $_ := set .found "strangers" (concat $sets (default (list) .found.strangers)) -}}
{{- end -}}

{{/* This release's StatefulSets for ZooKeeper in `namespace`, or in all namespaces if that is empty, as JSON. */}}
{{- define "zkd.setsOfRelease" -}}
{{- $release := .context.Release -}}
{{- $sets := list -}}
{{- range (lookup "apps/v1" "StatefulSet" .namespace "").items -}}
  {{- $notes := default (dict) .metadata.annotations -}}
  {{- $labels := default (dict) .spec.selector.matchLabels -}}
  {{- $isOwn := and (eq (get $notes "meta.helm.sh/release-name") $release.Name) (eq (get $notes "meta.helm.sh/release-namespace") $release.Namespace) -}}
  {{- if and $isOwn (has "zookeeper" (values $labels)) -}}
    {{- $sets = append $sets (dict "name" .metadata.name "namespace" .metadata.namespace "labels" $labels) -}}
  {{- end -}}
{{- end -}}
{{- toJson $sets -}}
{{- end -}}
