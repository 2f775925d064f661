{{/*
Makes .Values what the other templates expect, also if they come from another chart or an earlier version of this one. Every
template calls it first.
*/}}
{{- define "zkd.completeValues" -}}
{{- $values := .Values -}}
{{- include "zkd.addDefaults" (dict "values" $values "defaults" (.Files.Get "defaults.yaml" | fromYaml)) -}}
{{- /* The names that Bitnami's chart had before version 10 and before version 13.2. */ -}}
{{- if $values.auth.enabled -}}
  {{- $_ := set $values.auth "client" (omit $values.auth "client" "quorum") -}}
{{- end -}}
{{- with $values.metrics.containerPort }}{{ $_ := set $values.containerPorts "metrics" . }}{{ end -}}
{{- /* Defaults of Bitnami's chart and of SigNoz's copy that start Apache ZooKeeper. Here they select the defaults of this chart. */ -}}
{{- if eq (join " " $values.command) "/scripts/setup.sh" }}{{ $_ := unset $values "command" }}{{ end -}}
{{- $image := $values.image -}}
{{- if regexMatch "(^|/)(bitnami|bitnamilegacy|signoz)/zookeeper$" $image.repository -}}
  {{- $tag := toString (default "" $image.tag) -}}
  {{- if regexMatch "^[03]\\.|^latest$|^$" $tag -}}
    {{- $_ := set $image "repository" "zkd" -}}
    {{- $_ := unset $image "digest" -}}
    {{- if or (eq $tag .Chart.AppVersion) (not (hasPrefix "0." $tag)) }}{{ $_ := unset $image "tag" }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- if and (eq (base $image.repository) "zkd") (regexMatch "^3\\.[5-9]\\.[0-9]" (toString $image.tag)) -}}
  {{- $_ := unset $image "tag" -}}
{{- end -}}
{{- end -}}

{{/* Adds the `defaults` that are missing in `values`. Users remove single fields of a security context, so it is added only whole. */}}
{{- define "zkd.addDefaults" -}}
{{- range $key, $default := .defaults -}}
  {{- $value := index $.values $key -}}
  {{- if kindIs "invalid" $value -}}
    {{- $_ := set $.values $key $default -}}
  {{- else if and (kindIs "map" $default) (not (hasSuffix "SecurityContext" $key)) -}}
    {{- include "zkd.addDefaults" (dict "values" $value "defaults" $default) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* A `value` that may contain template expressions. As in Bitnami's chart, a list or a map may also be given as text. */}}
{{- define "zkd.render" -}}
{{- with .value -}}
  {{- $text := ternary . (toYaml .) (kindIs "string" .) -}}
  {{- if contains "{{" $text }}{{ tpl $text $.context }}{{ else }}{{ $text }}{{ end -}}
{{- end -}}
{{- end -}}

{{/* The maps in `values` as one. An earlier map takes precedence. */}}
{{- define "zkd.mergeMaps" -}}
{{- $merged := dict -}}
{{- range $value := reverse .values -}}
  {{- range $key, $one := include "zkd.render" (dict "value" $value "context" $.context) | fromYaml -}}
    {{- $_ := set $merged $key $one -}}
  {{- end -}}
{{- end -}}
{{- with $merged }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{/*
The chart's `own` list (YAML), followed by the user's `extra` items. Of the items with the same `key`, only the last one stays:
server-side apply refuses duplicates.
*/}}
{{- define "zkd.mergeLists" -}}
{{- $all := concat (fromYamlArray .own) (include "zkd.render" (dict "value" .extra "context" .context) | fromYamlArray) -}}
{{- $merged := list -}}
{{- $seen := dict -}}
{{- range reverse $all -}}
  {{- if not (kindIs "map" .) }}{{ fail (printf "expected a list of items that each have a %s, found: %v" $.key .) }}{{ end -}}
  {{- $key := toString (index . $.key) -}}
  {{- if not (hasKey $seen $key) }}{{ $merged = prepend $merged . }}{{ end -}}
  {{- $_ := set $seen $key true -}}
{{- end -}}
{{- toYaml $merged -}}
{{- end -}}

{{/* A number or a text, in quotes. Without this, some numbers would be written as 1e+06. */}}
{{- define "zkd.text" -}}
{{- if and (kindIs "float64" .) (eq (floor .) .) -}}
{{- int64 . | toString | quote -}}
{{- else -}}
{{- toString . | quote -}}
{{- end -}}
{{- end -}}
