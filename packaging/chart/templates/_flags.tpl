{{/* The text of a flag's value, from the flag's name and the value as Helm has parsed it. */}}
{{- define "kontiki.text" -}}
{{- $flag := index . 0 }}
{{- $value := index . 1 }}
{{- if kindIs "string" $value }}
  {{- $value }}
{{- else if kindIs "slice" $value }}
  {{- range $position, $item := $value }}
    {{- if $position }},{{ end }}{{ include "kontiki.text" (list $flag $item) }}
  {{- end }}
{{- else if and (eq $flag "console") (eq (toJson $value) "false") }}
  {{- /* Helm reads an unquoted `off` as false. */}}
  {{- "off" }}
{{- else }}
  {{- if kindIs "float64" $value }}
    {{- if ge $value 9007199254740992.0 }}
      {{- fail (printf "Helm rounds numbers as large as the value of %s. Put the value in quotes." $flag) }}
    {{- end }}
  {{- end }}
  {{- /* Without toJson, Helm would write a large number as 1e+09. */}}
  {{- toJson $value }}
{{- end }}
{{- end }}

{{/* A container argument from a flag's name and value. Kubernetes would expand an unescaped $(NAME). */}}
{{- define "kontiki.flag" -}}
{{ printf "--%s=%s" (index . 0) (include "kontiki.text" . | replace "$" "$$") | toJson }}
{{- end }}

{{/* Items of a YAML list from a map of flags, for commands other than `kontiki server`. Their switches take no value. */}}
{{- define "kontiki.toolFlags" -}}
{{- range $flag, $value := . }}
  {{- if eq (toString $value) "true" }}
- --{{ $flag }}
  {{- else if not (or (kindIs "invalid" $value) (eq (toString $value) "false")) }}
- {{ include "kontiki.flag" (list $flag $value) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The arguments of `kontiki backup restore` that depend on the user's values, as items of a YAML list. */}}
{{- define "kontiki.restoreFlags" -}}
{{- /* The restore takes these flags from the members, unless restore.flags overrides them. */}}
{{- $shared := "^(backup-s3-.*|backup-age-key-file|initial-cluster-token)$" }}
{{- $flags := dict "from" (.Values.backup.to | default "/var/backups/kontiki") "repeatable" true }}
{{- if .Values.backup.keySecretName }}
  {{- $_ := set $flags "age-key-file" "/etc/kontiki/backup/age.key" }}
{{- end }}
{{- range $flag, $value := .Values.settings }}
  {{- if and (regexMatch $shared $flag) (not (kindIs "invalid" $value)) }}
    {{- $_ := set $flags (trimPrefix "backup-" $flag) (include "kontiki.text" (list $flag $value)) }}
  {{- end }}
{{- end }}
{{- range $flag, $value := .Values.restore.flags }}
  {{- if not (kindIs "invalid" $value) }}
    {{- $_ := set $flags (trimPrefix "backup-" $flag) $value }}
  {{- end }}
{{- end }}
{{- range .Values.env }}
  {{- $flag := .name | trimPrefix "ETCD_" | lower | replace "_" "-" }}
  {{- if and (hasPrefix "ETCD_" .name) (regexMatch $shared $flag) (not (hasKey $flags (trimPrefix "backup-" $flag))) }}
- --{{ trimPrefix "backup-" $flag }}=$({{ .name }})
  {{- end }}
{{- end }}
{{- include "kontiki.toolFlags" $flags }}
{{- end }}
