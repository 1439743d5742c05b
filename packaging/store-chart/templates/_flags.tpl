{{/* The text of a flag's value, from the flag's name and the value as Helm has parsed it. */}}
{{- define "store.text" -}}
{{- $flag := index . 0 }}
{{- $value := index . 1 }}
{{- if kindIs "string" $value }}
  {{- $value }}
{{- else if kindIs "slice" $value }}
  {{- range $position, $item := $value }}
    {{- if $position }},{{ end }}{{ include "store.text" (list $flag $item) }}
  {{- end }}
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
{{- define "store.flag" -}}
{{ printf "--%s=%s" (index . 0) (include "store.text" . | replace "$" "$$") | toJson }}
{{- end }}
