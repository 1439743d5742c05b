{{/* The name of the service for clients. The StatefulSet of a zone has the zone after it. */}}
{{- define "store.name" -}}
{{ .Release.Name }}{{ if not (contains "kontiki" .Release.Name) }}-kontiki-store{{ end }}
{{- end }}

{{- define "store.selector" -}}
app.kubernetes.io/name: kontiki-store
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The metadata of an object, from the context and its name. */}}
{{- define "store.metadata" -}}
{{- $ := index . 0 -}}
name: {{ index . 1 }}
namespace: {{ $.Release.Namespace | quote }}
labels: {{- include "store.selector" $ | nindent 2 }}
  app.kubernetes.io/version: {{ $.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ $.Release.Service | quote }}
{{- end }}

{{/* The domain that contains the host names of the stores. */}}
{{- define "store.domain" -}}
{{ include "store.name" . }}-stores.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* A flag from a name and a user's value. Kubernetes would expand $(NAME), and Helm would write large numbers as 1e+09. */}}
{{- define "store.flag" -}}
{{- $value := index . 1 -}}
{{- $text := ternary $value (toJson $value) (kindIs "string" $value) -}}
{{ ternary (printf "--%s" (index . 0)) (printf "--%s=%s" (index . 0) (replace "$" "$$" $text)) (kindIs "bool" $value) | toJson }}
{{- end }}
