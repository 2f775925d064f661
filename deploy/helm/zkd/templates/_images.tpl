{{/* The reference of an `image`. `tag` applies if it has none. */}}
{{- define "zkd.imageReference" -}}
{{- with default .image.registry (.context.Values.global).imageRegistry }}{{ . }}/{{ end -}}
{{- .image.repository -}}
{{- if .image.digest }}@{{ .image.digest }}{{ else }}:{{ include "zkd.text" (default .tag .image.tag) | trimAll "\"" }}{{ end -}}
{{- end -}}

{{/* zkd's image. By default, it is the variant with a shell if a probe, a hook or the command runs another program than zkd. */}}
{{- define "zkd.image" -}}
{{- $tag := .Chart.AppVersion -}}
{{- $actions := list (dict "exec" (dict "command" (include "zkd.render" (dict "value" .Values.command "context" .) | fromYamlArray))) -}}
{{- range list .Values.customLivenessProbe .Values.customReadinessProbe .Values.customStartupProbe -}}
  {{- $actions = append $actions (include "zkd.render" (dict "value" . "context" $) | fromYaml) -}}
{{- end -}}
{{- range concat $actions (include "zkd.render" (dict "value" .Values.lifecycleHooks "context" .) | fromYaml | values) -}}
  {{- with ((.).exec).command -}}
    {{- if not (regexMatch "^(zkd|zk[A-Za-z-]+\\.sh|docker-entrypoint\\.sh)$" (base (toString (first .)))) -}}
      {{- $tag = printf "%s-shell" $.Chart.AppVersion -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- include "zkd.imageReference" (dict "context" . "image" .Values.image "tag" $tag) -}}
{{- end -}}

{{/* The image with chown: the variant of zkd's image with a shell, unless the values name another one. */}}
{{- define "zkd.volumePermissionsImage" -}}
{{- $image := deepCopy .Values.volumePermissions.image -}}
{{- $own := .Values.image -}}
{{- $tag := .Chart.AppVersion -}}
{{- $isExact := or $image.tag $image.digest -}}
{{- /* Bitnami's chart supplies the tag of its own image. */ -}}
{{- if and (not $isExact) (regexMatch "(^|/)(os|bitnami)-shell$" (toString $image.repository)) -}}
  {{- $image = omit $image "registry" "repository" -}}
{{- end -}}
{{- /* Version 0.1.0 of this chart had the default zkd. */ -}}
{{- if or (not $image.repository) (and (eq $image.repository "zkd") (not $image.registry)) -}}
  {{- $_ := set $image "repository" $own.repository -}}
{{- end -}}
{{- if has (base $image.repository) (list "zkd" (base $own.repository)) -}}
  {{- $_ := set $image "registry" (default $own.registry $image.registry) -}}
  {{- $tag = printf "%s-shell" (include "zkd.text" (default $tag $own.tag) | trimAll "\"" | trimSuffix "-shell") -}}
{{- else if not $isExact -}}
  {{- fail (printf "volumePermissions.image.repository is %s, so it needs volumePermissions.image.tag" $image.repository) -}}
{{- end -}}
{{- include "zkd.imageReference" (dict "context" . "image" $image "tag" $tag) -}}
{{- end -}}

{{- define "zkd.imagePullSecrets" -}}
{{- $secrets := list -}}
{{- range list (.Values.global).imagePullSecrets .Values.image.pullSecrets .Values.volumePermissions.image.pullSecrets -}}
  {{- range include "zkd.render" (dict "value" . "context" $) | fromYamlArray -}}
    {{- $secrets = append $secrets (ternary . (dict "name" .) (kindIs "map" .)) -}}
  {{- end -}}
{{- end -}}
{{- with uniq $secrets -}}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end -}}
{{- end -}}
